// Every exported identifier of github.com/tidepool-oci/tidepool/deploy, used as another program may.
package compattest

import (
	deploy "github.com/tidepool-oci/tidepool/deploy"
)

const _ = deploy.BuildPolicy

var _ func(name string, s deploy.Server) string = deploy.CAFile
var _ func(name string) string = deploy.CertsDir
var _ func(name string, s deploy.Server) (hints string, snippet string) = deploy.Client
var _ func() []string = deploy.Clients
var _ []byte = deploy.Config
var _ deploy.File

func _(v string) string { return deploy.File{Path: v}.Path }
func _(v string) string { return deploy.File{Text: v}.Text }

var _ func(name string, s deploy.Server) (all []deploy.File) = deploy.Files
var _ func(registry string) string = deploy.PathName
var _ deploy.Server

func _(v string) string                  { return deploy.Server{Address: v}.Address }
func _(v string) string                  { return deploy.Server{Second: v}.Second }
func _(v bool) bool                      { return deploy.Server{Fallback: v}.Fallback }
func _(v bool) bool                      { return deploy.Server{NoFallback: v}.NoFallback }
func _(v []string) []string              { return deploy.Server{Registries: v}.Registries }
func _(v []string) []string              { return deploy.Server{Hosted: v}.Hosted }
func _(v bool) bool                      { return deploy.Server{AnyUpstream: v}.AnyUpstream }
func _(v bool) bool                      { return deploy.Server{Referrers: v}.Referrers }
func _(v string) string                  { return deploy.Server{CA: v}.CA }
func _(v string) string                  { return deploy.Server{Node: v}.Node }
func _(v *deploy.Server) func() string   { return v.HostPort }
func _(v *deploy.Server) func() []string { return v.Names }
func _(v *deploy.Server) func() bool     { return v.Plain }
func _(v *deploy.Server) func() string   { return v.URL }

var _ []deploy.File = deploy.Site
var _ func() string = deploy.Version
