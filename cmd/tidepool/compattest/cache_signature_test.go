// Every exported identifier of github.com/tidepool-oci/tidepool/cache/signature, used as another program may.
package compattest

import (
	content "github.com/tidepool-oci/tidepool/cache/content"
	signature "github.com/tidepool-oci/tidepool/cache/signature"
)

const _ = signature.AnnotationValue

var _ func(payload []byte, image content.Digest) error = signature.CheckSimple
var _ func(payloadType string, payload []byte, image content.Digest) error = signature.CheckStatement
var _ error = signature.ErrNoSigstore

const _ = signature.HasSigstore

var _ signature.Identity

func _(v *signature.Identity) func(image content.Digest, s signature.Signature) error { return v.Check }
func _(v *signature.Identity) func() string                                           { return v.ID }
func _(v *signature.Identity) func() string                                           { return v.String }

var _ func(mediaType string) bool = signature.IsSignature
var _ signature.Key

func _(v *signature.Key) func(image content.Digest, s signature.Signature) error { return v.Check }
func _(v *signature.Key) func() string                                           { return v.ID }
func _(v *signature.Key) func() string                                           { return v.String }

var _ func(annotations map[string]string) bool = signature.MayHaveSignature
var _ func(issuer string, subject string, roots *signature.Roots) (*signature.Identity, error) = signature.NewIdentity
var _ func(w signature.Who, roots *signature.Roots) (i *signature.Identity, err error) = signature.NewIdentityOf
var _ func(name string, text []byte) (*signature.Key, error) = signature.ParseKey
var _ func([]byte) (*signature.Roots, error) = signature.ParseRoots
var _ signature.Roots
var _ signature.Signature

func _(v string) string                       { return signature.Signature{MediaType: v}.MediaType }
func _(v []byte) []byte                       { return signature.Signature{Data: v}.Data }
func _(v map[string]string) map[string]string { return signature.Signature{Annotations: v}.Annotations }
func _(v *signature.Signature) func() bool    { return v.IsBundle }

var _ signature.Signer

type implsignatureSigner struct{}

func (implsignatureSigner) Check(image content.Digest, s signature.Signature) error { panic(0) }
func (implsignatureSigner) ID() string                                              { panic(0) }
func (implsignatureSigner) String() string                                          { panic(0) }

var _ signature.Signer = implsignatureSigner{}

const _ = signature.TypeBundlePrefix
const _ = signature.TypeSimple

var _ signature.Who

func _(v string) string { return signature.Who{Issuer: v}.Issuer }
func _(v string) string { return signature.Who{Subject: v}.Subject }
func _(v string) string { return signature.Who{Repository: v}.Repository }
func _(v string) string { return signature.Who{Owner: v}.Owner }
