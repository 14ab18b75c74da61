// Every exported identifier of github.com/tidepool-oci/tidepool/cache/content, used as another program may.
package compattest

import (
	context "context"
	json "encoding/json"
	fmt "fmt"
	content "github.com/tidepool-oci/tidepool/cache/content"
	hash "hash"
	io "io"
	time "time"
)

var _ content.Answer

func _(v content.Desc) content.Desc       { return content.Answer{Desc: v}.Desc }
func _(v int64) int64                     { return content.Answer{Off: v}.Off }
func _(v time.Time) time.Time             { return content.Answer{AsOf: v}.AsOf }
func _(v bool) bool                       { return content.Answer{Stale: v}.Stale }
func _(v io.ReadCloser) io.ReadCloser     { return content.Answer{Body: v}.Body }
func _(v string) string                   { return content.Answer{Via: v}.Via }
func _(v bool) bool                       { return content.Answer{Fetched: v}.Fetched }
func _(v bool) bool                       { return content.Answer{Checked: v}.Checked }
func _(v bool) bool                       { return content.Answer{Delta: v}.Delta }
func _(v *content.Reason) *content.Reason { return content.Answer{Reason: v}.Reason }
func _(v bool) bool                       { return content.Answer{Anonymous: v}.Anonymous }
func _(v content.Ranges) content.Ranges   { return content.Answer{More: v}.More }

var _ func(r content.Ref) (tag string, userAgent string) = content.AsAsked

const _ = content.AsLastSeen

var _ func(ctx context.Context) bool = content.AskingOf
var _ func(image content.Digest) (tags []string) = content.AttachedTags
var _ func(tag string) (image content.Digest, ok bool) = content.AttachedTo
var _ content.Caller
var _ = string(content.Caller(""))
var _ func(ctx context.Context) content.Caller = content.CallerOf
var _ content.Cause
var _ = string(content.Cause(""))
var _ func(ctx context.Context) string = content.ClientOf
var _ func(ref content.Ref, format string, args ...any) error = content.Corrupt
var _ func(s string) (d content.Digest, rest string, ok bool) = content.CutDigest
var _ content.Delta

func _(v content.Ref) content.Ref                             { return content.Delta{Layer: v}.Layer }
func _(v []content.Digest) []content.Digest                   { return content.Delta{From: v}.From }
func _(v map[content.Digest]string) map[content.Digest]string { return content.Delta{Homes: v}.Homes }
func _(v bool) bool                                           { return content.Delta{Unpacked: v}.Unpacked }
func _(v *content.Delta) func(old content.Digest) content.Ref { return v.Base }
func _(v *content.Delta) func() string                        { return v.FromText }

var _ content.DeltaSource

type implcontentDeltaSource struct{}

func (implcontentDeltaSource) FindDelta(ctx context.Context, d content.Delta, wait bool) (content.Desc, error) {
	panic(0)
}
func (implcontentDeltaSource) OpenDelta(ctx context.Context, d content.Delta, want content.Want) (content.Answer, error) {
	panic(0)
}

var _ content.DeltaSource = implcontentDeltaSource{}
var _ func(r content.Ref) bool = content.DependsOnAgent
var _ content.Desc

func _(v string) string                 { return content.Desc{MediaType: v}.MediaType }
func _(v content.Digest) content.Digest { return content.Desc{Digest: v}.Digest }
func _(v int64) int64                   { return content.Desc{Size: v}.Size }

var _ content.Descriptor

func _(v string) string                               { return content.Descriptor{MediaType: v}.MediaType }
func _(v content.Digest) content.Digest               { return content.Descriptor{Digest: v}.Digest }
func _(v int64) int64                                 { return content.Descriptor{Size: v}.Size }
func _(v []string) []string                           { return content.Descriptor{URLs: v}.URLs }
func _(v string) string                               { return content.Descriptor{ArtifactType: v}.ArtifactType }
func _(v map[string]string) map[string]string         { return content.Descriptor{Annotations: v}.Annotations }
func _(v *content.Platform) *content.Platform         { return content.Descriptor{Platform: v}.Platform }
func _(v string) string                               { return content.Descriptor{DigestText: v}.DigestText }
func _(v *content.Descriptor) func() bool             { return v.IsForeign }
func _(v *content.Descriptor) func() bool             { return v.IsZero }
func _(v *content.Descriptor) func(data []byte) error { return v.UnmarshalJSON }

var _ content.Digest

func _(v *content.Digest) func() string              { return v.Algorithm }
func _(v *content.Digest) func() hash.Hash           { return v.Hash }
func _(v *content.Digest) func() [32]byte            { return v.Head }
func _(v *content.Digest) func() string              { return v.Hex }
func _(v *content.Digest) func() bool                { return v.IsZero }
func _(v *content.Digest) func() string              { return v.Key }
func _(v *content.Digest) func() ([]byte, error)     { return v.MarshalText }
func _(v *content.Digest) func(h hash.Hash) bool     { return v.Matches }
func _(v *content.Digest) func(b []byte) bool        { return v.Names }
func _(v *content.Digest) func() content.Short       { return v.Short }
func _(v *content.Digest) func() string              { return v.String }
func _(v *content.Digest) func(b []byte) (err error) { return v.UnmarshalText }

var _ func(ctx context.Context) bool = content.DirectOf
var _ func(ctx context.Context) int = content.DoubtsOf
var _ content.DryRun
var _ = uint8(content.DryRun(0))
var _ content.Earlier

func _(v int64) int64                                         { return content.Earlier{Size: v}.Size }
func _(v [][]content.Digest) [][]content.Digest               { return content.Earlier{Offers: v}.Offers }
func _(v map[content.Digest]string) map[content.Digest]string { return content.Earlier{Homes: v}.Homes }
func _(v string) string                                       { return content.Earlier{MediaType: v}.MediaType }
func _(v *content.Earlier) func(layer content.Ref, offer []content.Digest) content.Delta {
	return v.Delta
}

var _ error = content.ErrBarred
var _ error = content.ErrChanged
var _ error = content.ErrClosed
var _ error = content.ErrCorrupt
var _ error = content.ErrDenied
var _ error = content.ErrDigest
var _ error = content.ErrLimited
var _ error = content.ErrLooped
var _ error = content.ErrMembersMissing
var _ error = content.ErrNew
var _ error = content.ErrNoRoom
var _ error = content.ErrNotFound
var _ error = content.ErrNotHeld
var _ error = content.ErrOffline
var _ error = content.ErrPending
var _ error = content.ErrRecalled
var _ error = content.ErrRefusing
var _ error = content.ErrTimedOut
var _ error = content.ErrUnavailable
var _ error = content.ErrUnchanged
var _ error = content.ErrUnsigned
var _ error = content.ErrUnsupported
var _ error = content.ErrWithheld
var _ content.Evidence

type implcontentEvidence struct{}

func (implcontentEvidence) Contradicts(ref content.Ref, refusal error) bool { panic(0) }
func (implcontentEvidence) Controls(ref content.Ref) []content.Ref          { panic(0) }

var _ content.Evidence = implcontentEvidence{}
var _ content.Follower

type implcontentFollower struct{}

func (implcontentFollower) Close() error                                  { panic(0) }
func (implcontentFollower) ReadAt(p []byte, off int64) (n int, err error) { panic(0) }
func (implcontentFollower) Wait(ctx context.Context, n int64) (there []content.Part, sum int64, err error) {
	panic(0)
}

var _ content.Follower = implcontentFollower{}
var _ func(r content.Ref, userAgent string) content.Ref = content.ForAgent
var _ func(ctx context.Context) string = content.HopsOf

const _ = content.ImportHeader
const _ = content.InOutage
const _ = content.InspectHeader
const _ = content.Interactive

var _ func(err error) bool = content.IsAbsent
var _ func(err error) bool = content.IsFinal
var _ func(registry string) bool = content.IsHuggingFace
var _ func(mediaType string) bool = content.IsIndex
var _ func(err error) bool = content.IsPersonal
var _ func(err error) bool = content.IsUnreachable
var _ func(ctx context.Context) bool = content.KeepOf
var _ content.Kind
var _ = uint8(content.Kind(0))

func _(v *content.Kind) func() string { return v.String }

const _ = content.KindBlob
const _ = content.KindManifest
const _ = content.KindReferrers
const _ = content.KindTags
const _ = content.LimitOnPulls
const _ = content.LimitOnRequests

var _ content.LimitedError

func _(v string) string                                 { return content.LimitedError{Registry: v}.Registry }
func _(v string) string                                 { return content.LimitedError{Of: v}.Of }
func _(v string) string                                 { return content.LimitedError{Whose: v}.Whose }
func _(v time.Time) time.Time                           { return content.LimitedError{Until: v}.Until }
func _(v string) string                                 { return content.LimitedError{Detail: v}.Detail }
func _(v bool) bool                                     { return content.LimitedError{Personal: v}.Personal }
func _(v *content.LimitedError) func() string           { return v.Error }
func _(v *content.LimitedError) func(target error) bool { return v.Is }

const _ = content.ListsRegistry
const _ = content.LlamaAgent

var _ content.Login

func _(v string) string                            { return content.Login{Username: v}.Username }
func _(v string) string                            { return content.Login{Password: v}.Password }
func _(v *content.Login) func(f fmt.State, _ rune) { return v.Format }
func _(v *content.Login) func() ([]byte, error)    { return v.MarshalText }

var _ func(ctx context.Context) content.Login = content.LoginOf
var _ content.Manifest

func _(v int) int                                                   { return content.Manifest{SchemaVersion: v}.SchemaVersion }
func _(v string) string                                             { return content.Manifest{MediaType: v}.MediaType }
func _(v string) string                                             { return content.Manifest{ArtifactType: v}.ArtifactType }
func _(v content.Descriptor) content.Descriptor                     { return content.Manifest{Config: v}.Config }
func _(v []content.Descriptor) []content.Descriptor                 { return content.Manifest{Layers: v}.Layers }
func _(v []content.Descriptor) []content.Descriptor                 { return content.Manifest{Blobs: v}.Blobs }
func _(v []content.Descriptor) []content.Descriptor                 { return content.Manifest{Manifests: v}.Manifests }
func _(v content.Descriptor) content.Descriptor                     { return content.Manifest{Subject: v}.Subject }
func _(v map[string]string) map[string]string                       { return content.Manifest{Annotations: v}.Annotations }
func _(v *content.Manifest) func() []content.Descriptor             { return v.AllBlobs }
func _(v *content.Manifest) func(d content.Desc) content.Descriptor { return v.AsReferrer }

const _ = content.MaxDeltaFrom
const _ = content.MaxList
const _ = content.MaxManifest
const _ = content.MaxRepo

var _ func(ctx context.Context, member string) bool = content.MayWait
var _ func(ctx context.Context) func(size int64) []content.Part = content.MissingOf
var _ content.NewError

func _(v time.Time) time.Time                       { return content.NewError{From: v}.From }
func _(v *content.NewError) func() string           { return v.Error }
func _(v *content.NewError) func(target error) bool { return v.Is }

var _ func(entries []content.Descriptor) content.Manifest = content.NewIndex
var _ func() *content.ReferrerList = content.NewReferrerList

const _ = content.NewerRecalled
const _ = content.NewerUnavailable
const _ = content.NewerUnsigned
const _ = content.NewerWaits

var _ func(layer content.Ref) error = content.NoDelta
var _ func(s string) string = content.OneLine
var _ content.OutageError

func _(v string) string                                { return content.OutageError{Registry: v}.Registry }
func _(v time.Time) time.Time                          { return content.OutageError{Until: v}.Until }
func _(v string) string                                { return content.OutageError{Why: v}.Why }
func _(v *content.OutageError) func() string           { return v.Error }
func _(v *content.OutageError) func(target error) bool { return v.Is }

var _ func(layer content.Ref, from string) (content.Delta, error) = content.ParseDelta
var _ func(s string) (content.Digest, error) = content.ParseDigest
var _ func(s string) (content.Kind, error) = content.ParseKind
var _ content.Part

func _(v int64) int64 { return content.Part{Off: v}.Off }
func _(v int64) int64 { return content.Part{N: v}.N }

var _ content.Parts

type implcontentParts struct{}

func (implcontentParts) Close() error                           { panic(0) }
func (implcontentParts) Next() (content.Part, io.Reader, error) { panic(0) }

var _ content.Parts = implcontentParts{}
var _ func(ctx context.Context) []content.Part = content.PartsOf
var _ content.Pieces

type implcontentPieces struct{}

func (implcontentPieces) Close() error                           { panic(0) }
func (implcontentPieces) Next() (off int64, p []byte, err error) { panic(0) }
func (implcontentPieces) Read(p []byte) (n int, err error)       { panic(0) }

var _ content.Pieces = implcontentPieces{}
var _ content.Platform

func _(v string) string                   { return content.Platform{OS: v}.OS }
func _(v string) string                   { return content.Platform{Architecture: v}.Architecture }
func _(v string) string                   { return content.Platform{Variant: v}.Variant }
func _(v *content.Platform) func() string { return v.String }

var _ func(s string, instead rune) string = content.Printable

const _ = content.Probing

var _ content.Purpose
var _ = uint8(content.Purpose(0))
var _ content.Ranges

type implcontentRanges struct{}

func (implcontentRanges) Connections() int { panic(0) }
func (implcontentRanges) Open(ctx context.Context, want content.Want, optional bool) (content.Answer, error) {
	panic(0)
}
func (implcontentRanges) OpenParts(ctx context.Context, parts []content.Part) (content.Parts, error) {
	panic(0)
}

var _ content.Ranges = implcontentRanges{}
var _ func(ctx context.Context, src content.Source, ref content.Ref, most int64) (content.Answer, []byte, error) = content.ReadAll
var _ func(data []byte) (m content.Manifest, err error) = content.ReadManifest
var _ func(ctx context.Context, src content.Source, repo content.Ref) (tags []string, err error) = content.ReadTags
var _ content.Reason

func _(v content.Cause) content.Cause                { return content.Reason{Cause: v}.Cause }
func _(v content.Digest) content.Digest              { return content.Reason{Newest: v}.Newest }
func _(v time.Time) time.Time                        { return content.Reason{Time: v}.Time }
func _(v string) string                              { return content.Reason{Detail: v}.Detail }
func _(v string) string                              { return content.Reason{Rejected: v}.Rejected }
func _(v bool) bool                                  { return content.Reason{Early: v}.Early }
func _(v *content.Reason) func(c content.Cause) bool { return v.Is }
func _(v *content.Reason) func() bool                { return v.IsVanished }

var _ content.RecalledError

func _(v string) string                                  { return content.RecalledError{Reason: v}.Reason }
func _(v *content.RecalledError) func() string           { return v.Error }
func _(v *content.RecalledError) func(target error) bool { return v.Is }

var _ content.Ref

func _(v string) string                                   { return content.Ref{Registry: v}.Registry }
func _(v string) string                                   { return content.Ref{Repo: v}.Repo }
func _(v content.Kind) content.Kind                       { return content.Ref{Kind: v}.Kind }
func _(v string) string                                   { return content.Ref{Tag: v}.Tag }
func _(v content.Digest) content.Digest                   { return content.Ref{Digest: v}.Digest }
func _(v *content.Ref) func(d content.Digest) content.Ref { return v.At }
func _(v *content.Ref) func(d content.Digest) content.Ref { return v.Blob }
func _(v *content.Ref) func() error                       { return v.Check }
func _(v *content.Ref) func() error                       { return v.CheckPath }
func _(v *content.Ref) func() bool                        { return v.Mutable }
func _(v *content.Ref) func(d content.Digest) content.Ref { return v.Referrers }
func _(v *content.Ref) func() content.Ref                 { return v.Repository }
func _(v *content.Ref) func() string                      { return v.String }
func _(v *content.Ref) func() content.Ref                 { return v.TagList }
func _(v *content.Ref) func(tag string) content.Ref       { return v.Tagged }

var _ content.ReferrerList

func _(v int) int                                               { return content.ReferrerList{SchemaVersion: v}.SchemaVersion }
func _(v string) string                                         { return content.ReferrerList{MediaType: v}.MediaType }
func _(v []json.RawMessage) []json.RawMessage                   { return content.ReferrerList{Manifests: v}.Manifests }
func _(v *content.ReferrerList) func(d content.Descriptor) bool { return v.Add }
func _(v *content.ReferrerList) func(index []byte) error        { return v.Join }

const _ = content.Repair

var _ content.Request

func _(v content.Ref) content.Ref           { return content.Request{Ref: v}.Ref }
func _(v content.Caller) content.Caller     { return content.Request{Caller: v}.Caller }
func _(v content.Login) content.Login       { return content.Request{Login: v}.Login }
func _(v string) string                     { return content.Request{Client: v}.Client }
func _(v string) string                     { return content.Request{Node: v}.Node }
func _(v string) string                     { return content.Request{Hops: v}.Hops }
func _(v []content.Part) []content.Part     { return content.Request{Parts: v}.Parts }
func _(v int) int                           { return content.Request{Doubts: v}.Doubts }
func _(v bool) bool                         { return content.Request{Spare: v}.Spare }
func _(v bool) bool                         { return content.Request{Asking: v}.Asking }
func _(v bool) bool                         { return content.Request{Keep: v}.Keep }
func _(v bool) bool                         { return content.Request{Exempt: v}.Exempt }
func _(v bool) bool                         { return content.Request{Runtime: v}.Runtime }
func _(v bool) bool                         { return content.Request{Builder: v}.Builder }
func _(v bool) bool                         { return content.Request{Attests: v}.Attests }
func _(v bool) bool                         { return content.Request{Reads: v}.Reads }
func _(v bool) bool                         { return content.Request{HeldOnly: v}.HeldOnly }
func _(v bool) bool                         { return content.Request{IsDown: v}.IsDown }
func _(v content.DryRun) content.DryRun     { return content.Request{DryRun: v}.DryRun }
func _(v string) string                     { return content.Request{Platform: v}.Platform }
func _(v bool) bool                         { return content.Request{Anonymous: v}.Anonymous }
func _(v content.Evidence) content.Evidence { return content.Request{Evidence: v}.Evidence }
func _(v func() content.Urgency) func() content.Urgency {
	return content.Request{LiveUrgency: v}.LiveUrgency
}
func _(v func() bool) func() bool                           { return content.Request{LiveDirect: v}.LiveDirect }
func _(v func(member string) bool) func(member string) bool { return content.Request{Wait: v}.Wait }
func _(v func(size int64) []content.Part) func(size int64) []content.Part {
	return content.Request{Missing: v}.Missing
}
func _(v *content.Request) func(d content.Digest) content.Request    { return v.At }
func _(v *content.Request) func(ctx context.Context) context.Context { return v.Context }
func _(v *content.Request) func() bool                               { return v.Direct }
func _(v *content.Request) func(ref content.Ref) content.Request     { return v.For }
func _(v *content.Request) func() content.RequestKey                 { return v.Key }
func _(v *content.Request) func(member string) bool                  { return v.MayWait }
func _(v *content.Request) func() content.Urgency                    { return v.Urgency }
func _(v *content.Request) func() content.Request                    { return v.WithDirect }
func _(v *content.Request) func(u content.Urgency) content.Request   { return v.WithUrgency }

var _ content.RequestKey

func _(v content.Ref) content.Ref       { return content.RequestKey{Ref: v}.Ref }
func _(v content.Caller) content.Caller { return content.RequestKey{Caller: v}.Caller }

var _ func(ctx context.Context, ref content.Ref) content.Request = content.RequestOf
var _ content.Requester

func _(v string) string                   { return content.Requester{Who: v}.Who }
func _(v string) string                   { return content.Requester{User: v}.User }
func _(v string) string                   { return content.Requester{Address: v}.Address }
func _(v string) string                   { return content.Requester{Agent: v}.Agent }
func _(v string) string                   { return content.Requester{Share: v}.Share }
func _(v bool) bool                       { return content.Requester{Bulk: v}.Bulk }
func _(v bool) bool                       { return content.Requester{Runs: v}.Runs }
func _(v content.Purpose) content.Purpose { return content.Requester{Purpose: v}.Purpose }
func _(v bool) bool                       { return content.Requester{Prefetches: v}.Prefetches }

var _ func(ctx context.Context) content.Requester = content.RequesterOf

const _ = content.RevalidateHeader
const _ = content.Revalidation

var _ content.Route

func _(v []content.Ref) []content.Ref { return content.Route{Places: v}.Places }
func _(v interface {
	Hint(key string) string
	LeaveHint(key string, text string)
}) interface {
	Hint(key string) string
	LeaveHint(key string, text string)
} {
	return content.Route{Hints: v}.Hints
}
func _(v func(registry string) bool) func(registry string) bool {
	return content.Route{DeniedIsMissing: v}.DeniedIsMissing
}
func _(v func(registry string) bool) func(registry string) bool {
	return content.Route{IsHosted: v}.IsHosted
}
func _(v func(content.Ref) bool) func(content.Ref) bool {
	return content.Route{IsPersonal: v}.IsPersonal
}
func _(v func(content.Ref) bool) func(content.Ref) bool { return content.Route{IsSure: v}.IsSure }
func _(v *content.Route) func(tag content.Ref) bool     { return v.DependsOnCaller }
func _(v *content.Route) func(ctx context.Context, try func(content.Ref) error) (content.Ref, error) {
	return v.First
}
func _(v *content.Route) func(place content.Ref, err error) bool { return v.IsMissing }
func _(v *content.Route) func() content.Ref                      { return v.Last }

const _ = content.RouteHint

var _ func(sum [32]byte) content.Digest = content.SHA256
var _ content.Short
var _ content.Source

type implcontentSource struct{}

func (implcontentSource) Open(ctx context.Context, ref content.Ref, want content.Want) (content.Answer, error) {
	panic(0)
}
func (implcontentSource) Resolve(ctx context.Context, ref content.Ref, want content.Want) (content.Answer, error) {
	panic(0)
}

var _ content.Source = implcontentSource{}
var _ func(ctx context.Context) bool = content.SpareOf
var _ func(b []byte) content.Digest = content.Sum

const _ = content.TagDeleted

var _ content.TagList

func _(v string) string     { return content.TagList{Name: v}.Name }
func _(v []string) []string { return content.TagList{Tags: v}.Tags }
func _(v string) string     { return content.TagList{Next: v}.Next }

const _ = content.TagRefused
const _ = content.TagSetHere
const _ = content.ToInspect
const _ = content.ToPoll
const _ = content.ToPull
const _ = content.TypeArtifact
const _ = content.TypeConfig
const _ = content.TypeImage
const _ = content.TypeIndex
const _ = content.TypeList
const _ = content.TypeSchema1
const _ = content.TypeSchema2
const _ = content.TypeSigned1

var _ content.UnsignedError

func _(v string) string                                  { return content.UnsignedError{By: v}.By }
func _(v *content.UnsignedError) func() string           { return v.Error }
func _(v *content.UnsignedError) func(target error) bool { return v.Is }

var _ content.Urgency
var _ = uint8(content.Urgency(0))
var _ func(ctx context.Context) content.Urgency = content.UrgencyOf
var _ func(s string) bool = content.ValidRepo
var _ func(s string) bool = content.ValidTag
var _ func(repo content.Ref, read func(content.Want) ([]byte, error), add func(tags []string)) error = content.WalkTags
var _ content.Want

func _(v int64) int64                   { return content.Want{Off: v}.Off }
func _(v int64) int64                   { return content.Want{N: v}.N }
func _(v content.Digest) content.Digest { return content.Want{Known: v}.Known }
func _(v bool) bool                     { return content.Want{HeldOnly: v}.HeldOnly }
func _(v int) int                       { return content.Want{Page: v}.Page }
func _(v string) string                 { return content.Want{After: v}.After }

const _ = content.Warming

var _ content.Want = content.Whole
var _ func(ctx context.Context) context.Context = content.WithAsking
var _ func(ctx context.Context, c content.Caller) context.Context = content.WithCaller
var _ func(ctx context.Context, address string) context.Context = content.WithClient
var _ func(ctx context.Context) context.Context = content.WithDirect
var _ func(ctx context.Context, times int) context.Context = content.WithDoubts
var _ func(ctx context.Context, mode content.DryRun, platform string) context.Context = content.WithDryRun
var _ func(ctx context.Context) context.Context = content.WithExempt
var _ func(ctx context.Context, via string) context.Context = content.WithHops
var _ func(ctx context.Context) context.Context = content.WithKeep
var _ func(ctx context.Context, direct func() bool) context.Context = content.WithLiveDirect
var _ func(ctx context.Context, urgency func() content.Urgency) context.Context = content.WithLiveUrgency
var _ func(ctx context.Context, l content.Login) context.Context = content.WithLogin
var _ func(ctx context.Context, parts []content.Part) context.Context = content.WithParts
var _ func(ctx context.Context, r *content.Requester) context.Context = content.WithRequester
var _ func(ctx context.Context) context.Context = content.WithRuntime
var _ func(ctx context.Context) context.Context = content.WithSpare
var _ func(ctx context.Context, u content.Urgency) context.Context = content.WithUrgency
var _ func(ctx context.Context, tell func(member string) bool) context.Context = content.WithWait
