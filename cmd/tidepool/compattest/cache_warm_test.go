// Every exported identifier of github.com/tidepool-oci/tidepool/cache/warm, used as another program may.
package compattest

import (
	context "context"
	cache "github.com/tidepool-oci/tidepool/cache"
	content "github.com/tidepool-oci/tidepool/cache/content"
	warm "github.com/tidepool-oci/tidepool/cache/warm"
	zap "go.uber.org/zap"
	time "time"
)

var _ warm.Blob

func _(v content.Desc) content.Desc { return warm.Blob{Desc: v}.Desc }
func _(v bool) bool                 { return warm.Blob{Foreign: v}.Foreign }

var _ func(text string) string = warm.Clean
var _ func(a string, b string) int = warm.CompareTags
var _ warm.Contents

func _(v content.Desc) content.Desc       { return warm.Contents{Image: v}.Image }
func _(v []warm.Manifest) []warm.Manifest { return warm.Contents{Manifests: v}.Manifests }
func _(v []warm.Blob) []warm.Blob         { return warm.Contents{Blobs: v}.Blobs }
func _(v []warm.Tag) []warm.Tag           { return warm.Contents{Tags: v}.Tags }
func _(v []string) []string               { return warm.Contents{Missing: v}.Missing }

var _ func(ctx context.Context, src content.Source, name content.Ref, platforms []warm.Platform) (warm.Contents, error) = warm.ContentsOf
var _ warm.Event

func _(v string) string         { return warm.Event{Image: v}.Image }
func _(v string) string         { return warm.Event{Digest: v}.Digest }
func _(v warm.State) warm.State { return warm.Event{State: v}.State }
func _(v int64) int64           { return warm.Event{Have: v}.Have }
func _(v int64) int64           { return warm.Event{Total: v}.Total }
func _(v int64) int64           { return warm.Event{Bytes: v}.Bytes }
func _(v bool) bool             { return warm.Event{Pinned: v}.Pinned }
func _(v error) error           { return warm.Event{Err: v}.Err }
func _(v []string) []string     { return warm.Event{Missing: v}.Missing }

const _ = warm.Failed
const _ = warm.Fetched

var _ warm.Item

func _(v string) string                                       { return warm.Item{Name: v}.Name }
func _(v string) string                                       { return warm.Item{Tag: v}.Tag }
func _(v content.Digest) content.Digest                       { return warm.Item{Digest: v}.Digest }
func _(v string) string                                       { return warm.Item{DigestTag: v}.DigestTag }
func _(v *warm.Item) func(tags []string, newest int) []string { return v.Choose }
func _(v *warm.Item) func() bool                              { return v.One }

var _ warm.Manifest

func _(v content.Desc) content.Desc { return warm.Manifest{Desc: v}.Desc }
func _(v []byte) []byte             { return warm.Manifest{Body: v}.Body }

const _ = warm.Moving

var _ warm.Order

func _(v []string) []string               { return warm.Order{Images: v}.Images }
func _(v []warm.Platform) []warm.Platform { return warm.Order{Platforms: v}.Platforms }
func _(v warm.Referrers) warm.Referrers   { return warm.Order{Referrers: v}.Referrers }
func _(v int) int                         { return warm.Order{Newest: v}.Newest }
func _(v string) string                   { return warm.Order{Owner: v}.Owner }
func _(v bool) bool                       { return warm.Order{Ask: v}.Ask }

var _ func(text string) (i warm.Item, err error) = warm.Parse
var _ func(s string) (p warm.Platform, err error) = warm.ParsePlatform
var _ warm.Platform

func _(v string) string                                                        { return warm.Platform{OS: v}.OS }
func _(v string) string                                                        { return warm.Platform{Architecture: v}.Architecture }
func _(v string) string                                                        { return warm.Platform{Variant: v}.Variant }
func _(v *warm.Platform) func(index []content.Descriptor) []content.Descriptor { return v.Select }
func _(v *warm.Platform) func() string                                         { return v.String }

var _ warm.Referrers
var _ = uint8(warm.Referrers(0))

const _ = warm.ReferrersAlways
const _ = warm.ReferrersNever
const _ = warm.ReferrersOnce

var _ warm.Rule

func _(v warm.Order) warm.Order { return warm.Rule{Order: v}.Order }
func _(v func(last time.Time) time.Time) func(last time.Time) time.Time {
	return warm.Rule{Next: v}.Next
}
func _(v func(now time.Time) (open bool, until time.Time)) func(now time.Time) (open bool, until time.Time) {
	return warm.Rule{Open: v}.Open
}

const _ = warm.RulesOwner
const _ = warm.Started

var _ warm.State
var _ = uint8(warm.State(0))

func _(v *warm.State) func() bool   { return v.Over }
func _(v *warm.State) func() string { return v.String }

var _ warm.Stats

func _(v uint64) uint64       { return warm.Stats{Fetched: v}.Fetched }
func _(v uint64) uint64       { return warm.Stats{Unchanged: v}.Unchanged }
func _(v uint64) uint64       { return warm.Stats{Failed: v}.Failed }
func _(v time.Time) time.Time { return warm.Stats{Last: v}.Last }

var _ warm.Store

type implwarmStore struct{}

func (implwarmStore) Holds(d content.Digest) bool { panic(0) }
func (implwarmStore) Keeps(ref content.Ref) bool  { panic(0) }
func (implwarmStore) Knows(ref content.Ref) bool  { panic(0) }
func (implwarmStore) Open(ctx context.Context, ref content.Ref, want content.Want) (*cache.Blob, error) {
	panic(0)
}
func (implwarmStore) Pin(ctx context.Context, p cache.Pin) error                     { panic(0) }
func (implwarmStore) Pins() []cache.Pin                                              { panic(0) }
func (implwarmStore) Stat(ctx context.Context, ref content.Ref) (cache.Found, error) { panic(0) }
func (implwarmStore) Unpin(owner string, ref content.Ref) (bool, error)              { panic(0) }

var _ warm.Store = implwarmStore{}
var _ warm.Summary

func _(v int) int                     { return warm.Summary{Images: v}.Images }
func _(v int) int                     { return warm.Summary{Fetched: v}.Fetched }
func _(v int) int                     { return warm.Summary{Unchanged: v}.Unchanged }
func _(v int) int                     { return warm.Summary{Failed: v}.Failed }
func _(v int) int                     { return warm.Summary{Partly: v}.Partly }
func _(v int64) int64                 { return warm.Summary{Bytes: v}.Bytes }
func _(v []content.Ref) []content.Ref { return warm.Summary{Refs: v}.Refs }
func _(v bool) bool                   { return warm.Summary{Complete: v}.Complete }

var _ warm.Tag

func _(v string) string                 { return warm.Tag{Name: v}.Name }
func _(v content.Digest) content.Digest { return warm.Tag{Digest: v}.Digest }

const _ = warm.Unchanged

var _ warm.Warmer

func _(v warm.Store) warm.Store { return warm.Warmer{Store: v}.Store }
func _(v func(name string) (registry string, repo string, err error)) func(name string) (registry string, repo string, err error) {
	return warm.Warmer{Name: v}.Name
}
func _(v func(ref content.Ref) ([]content.Ref, error)) func(ref content.Ref) ([]content.Ref, error) {
	return warm.Warmer{Places: v}.Places
}
func _(v func(registry string) bool) func(registry string) bool {
	return warm.Warmer{Offline: v}.Offline
}
func _(v *zap.Logger) *zap.Logger { return warm.Warmer{Log: v}.Log }
func _(v *warm.Warmer) func(ctx context.Context, o warm.Order, mayLimit func(registry string) bool) map[string]int {
	return v.Cost
}
func _(v *warm.Warmer) func(text string) (ref content.Ref, places []content.Ref, err error) {
	return v.Find
}
func _(v *warm.Warmer) func(ctx context.Context, rules []warm.Rule) { return v.Keep }
func _(v *warm.Warmer) func(ctx context.Context, o warm.Order, onEvent func(warm.Event)) warm.Summary {
	return v.Run
}
func _(v *warm.Warmer) func() warm.Stats { return v.Stats }
