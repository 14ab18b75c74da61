package config

import (
	"fmt"
	"slices"
	"strings"

	"github.com/tidepool-oci/tidepool/proxy/upstream/cloud"
)

// Values that are one of a few words.
type (
	BucketStyle string // where requests name a bucket
	Access      string // whose login counts at an upstream
	Event       string // kind of events
	FetchDeltas string // when an upstream is asked for deltas
	Fill        string // when a blob of which only ranges were requested is fetched whole
	Identity    string // kind of Azure identity
	IfNone      string // what a tag gives that has no old image
	LogFormat   string // of log lines
	LogLevel    string // the lowest that is logged
	OnDelete    string // what happens to a tag that is deleted upstream
	Ranges      string // when a range of a blob that is being downloaded is sent
	Referrers   string // when referrers of an image are requested
	Type        string // kind of an upstream
	When        string // when an Alias is used
)

// Refuse is the IfNone with which such a tag gives nothing.
const Refuse IfNone = "refuse"

// Words returns the allowed values, the usual one first.
func (Access) Words() []string      { return []string{string(Shared), string(Caller)} }
func (BucketStyle) Words() []string { return []string{"auto", "path", "host"} }
func (FetchDeltas) Words() []string { return []string{"auto", "always", "wait", "never"} }
func (Fill) Words() []string        { return []string{"auto", "whole", "asked"} }
func (IfNone) Words() []string      { return []string{"serve", string(Refuse)} }
func (LogFormat) Words() []string   { return []string{"console", "json"} }
func (LogLevel) Words() []string    { return []string{"info", "debug", "warn", "error"} }
func (OnDelete) Words() []string    { return []string{"follow", "keep"} }
func (Ranges) Words() []string      { return []string{"arrived", "proven"} }
func (Referrers) Words() []string   { return []string{"once", "always", "never"} }
func (Type) Words() []string        { return []string{string(Registry), string(Virtual), string(Hosted)} }
func (When) Words() []string        { return []string{string(Always), string(Missing)} }
func (Event) Words() []string {
	return []string{"tag.moved", "image.pushed", "pull.refused", "limit.low", "disk.failed", "member.lost", "image.held"}
}
func (Identity) Words() []string {
	return []string{cloud.AzureDefault, cloud.AzureManaged, cloud.AzureWorkload, cloud.AzureSecret, cloud.AzureCertificate}
}

// UnmarshalText takes one of Words.
func (a *Access) UnmarshalText(b []byte) error      { return choose(a, b) }
func (s *BucketStyle) UnmarshalText(b []byte) error { return choose(s, b) }
func (e *Event) UnmarshalText(b []byte) error       { return choose(e, b) }
func (f *FetchDeltas) UnmarshalText(b []byte) error { return choose(f, b) }
func (f *Fill) UnmarshalText(b []byte) error        { return choose(f, b) }
func (i *Identity) UnmarshalText(b []byte) error    { return choose(i, b) }
func (i *IfNone) UnmarshalText(b []byte) error      { return choose(i, b) }
func (f *LogFormat) UnmarshalText(b []byte) error   { return choose(f, b) }
func (o *OnDelete) UnmarshalText(b []byte) error    { return choose(o, b) }
func (r *Ranges) UnmarshalText(b []byte) error      { return choose(r, b) }
func (r *Referrers) UnmarshalText(b []byte) error   { return choose(r, b) }
func (t *Type) UnmarshalText(b []byte) error        { return choose(t, b) }
func (w *When) UnmarshalText(b []byte) error        { return choose(w, b) }

// UnmarshalText takes one of Words, or warning, which other programs use.
func (l *LogLevel) UnmarshalText(b []byte) error {
	if strings.EqualFold(string(b), "warning") {
		b = []byte("warn")
	}
	return choose(l, b)
}

func choose[W interface {
	~string
	enumeration
}](w *W, b []byte) error {
	text := strings.ToLower(string(b))
	if all := (*w).Words(); !slices.Contains(all, text) {
		return fmt.Errorf("%q is not one of %s", b, strings.Join(all, ", "))
	}
	*w = W(text)
	return nil
}
