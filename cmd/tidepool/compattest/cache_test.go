// Every exported identifier of github.com/tidepool-oci/tidepool/cache, used as another program may.
package compattest

import (
	context "context"
	fmt "fmt"
	cache "github.com/tidepool-oci/tidepool/cache"
	content "github.com/tidepool-oci/tidepool/cache/content"
	signature "github.com/tidepool-oci/tidepool/cache/signature"
	zap "go.uber.org/zap"
	hash "hash"
	io "io"
	fs "io/fs"
	time "time"
)

var _ cache.AdmissionException

func _(v time.Time) time.Time { return cache.AdmissionException{At: v}.At }
func _(v string) string       { return cache.AdmissionException{Because: v}.Because }
func _(v string) string       { return cache.AdmissionException{By: v}.By }
func _(v string) string       { return cache.AdmissionException{Extra: v}.Extra }

var _ cache.AdmissionRecord

func _(v string) string                             { return cache.AdmissionRecord{Registry: v}.Registry }
func _(v string) string                             { return cache.AdmissionRecord{Repo: v}.Repo }
func _(v string) string                             { return cache.AdmissionRecord{Tag: v}.Tag }
func _(v content.Digest) content.Digest             { return cache.AdmissionRecord{Digest: v}.Digest }
func _(v bool) bool                                 { return cache.AdmissionRecord{Given: v}.Given }
func _(v *cache.AdmissionRecord) func() error       { return v.Check }
func _(v *cache.AdmissionRecord) func() string      { return v.Key }
func _(v *cache.AdmissionRecord)                    { _ = v.Merge }
func _(v *cache.AdmissionRecord) func() content.Ref { return v.Ref }

var _ cache.AdmissionVisit

func _(v content.Digest) content.Digest { return cache.AdmissionVisit{Digest: v}.Digest }
func _(v time.Time) time.Time           { return cache.AdmissionVisit{First: v}.First }
func _(v time.Time) time.Time           { return cache.AdmissionVisit{Last: v}.Last }

var _ cache.AdmitRule

func _(v []signature.Signer) []signature.Signer { return cache.AdmitRule{SignedBy: v}.SignedBy }
func _(v cache.Ref) cache.Ref                   { return cache.AdmitRule{SignaturesIn: v}.SignaturesIn }
func _(v bool) bool                             { return cache.AdmitRule{HasExceptions: v}.HasExceptions }

var _ cache.Aged
var _ = uint8(cache.Aged(0))
var _ cache.Aging

func _(v time.Duration) time.Duration { return cache.Aging{Fresh: v}.Fresh }
func _(v time.Duration) time.Duration { return cache.Aging{Grace: v}.Grace }
func _(v time.Duration) time.Duration { return cache.Aging{Stale: v}.Stale }
func _(v bool) bool                   { return cache.Aging{Keep: v}.Keep }
func _(v bool) bool                   { return cache.Aging{BuildCache: v}.BuildCache }
func _(v bool) bool                   { return cache.Aging{NoFallback: v}.NoFallback }

var _ cache.Answer

func _(v content.Desc) content.Desc       { return cache.Answer{Desc: v}.Desc }
func _(v int64) int64                     { return cache.Answer{Off: v}.Off }
func _(v time.Time) time.Time             { return cache.Answer{AsOf: v}.AsOf }
func _(v bool) bool                       { return cache.Answer{Stale: v}.Stale }
func _(v io.ReadCloser) io.ReadCloser     { return cache.Answer{Body: v}.Body }
func _(v string) string                   { return cache.Answer{Via: v}.Via }
func _(v bool) bool                       { return cache.Answer{Fetched: v}.Fetched }
func _(v bool) bool                       { return cache.Answer{Checked: v}.Checked }
func _(v bool) bool                       { return cache.Answer{Delta: v}.Delta }
func _(v *content.Reason) *content.Reason { return cache.Answer{Reason: v}.Reason }
func _(v bool) bool                       { return cache.Answer{Anonymous: v}.Anonymous }
func _(v content.Ranges) content.Ranges   { return cache.Answer{More: v}.More }

var _ func(ctx context.Context, w io.Writer, d io.Reader, target cache.DeltaTarget, old []cache.DeltaLayer) error = cache.ApplyDelta
var _ cache.Blob

func _(v cache.Found) cache.Found                     { return cache.Blob{Found: v}.Found }
func _(v *cache.Blob) func() int64                    { return v.Arrived }
func _(v *cache.Blob) func() []byte                   { return v.Bytes }
func _(v *cache.Blob) func() error                    { return v.Close }
func _(v *cache.Blob) func() bool                     { return v.FromDelta }
func _(v *cache.Blob) func(ctx context.Context) error { return v.Prove }
func _(v *cache.Blob) func(ctx context.Context, w io.Writer, off int64, n int64) error {
	return v.SendRange
}
func _(v *cache.Blob) func() bool { return v.Stale }

var _ cache.Bucket
var _ cache.Cache

func _(v *cache.Cache) func(records ...cache.AdmissionRecord)                  { return v.AddAdmissions }
func _(v *cache.Cache) func(records ...cache.Recall) (changed bool, err error) { return v.AddRecalls }
func _(v *cache.Cache) func() *cache.KeyedList[cache.AdmissionRecord]          { return v.AdmissionList }
func _(v *cache.Cache) func(ref cache.Ref) (r cache.AdmissionRecord)           { return v.AdmissionOf }
func _(v *cache.Cache) func(change uint64) ([]cache.AdmissionRecord, uint64) {
	return v.AdmissionsSince
}
func _(v *cache.Cache) func(ref cache.Ref, x cache.AdmissionException) error { return v.Admit }
func _(v *cache.Cache) func(records ...cache.AdmissionRecord) error          { return v.AdmitOrdered }
func _(v *cache.Cache) func(ref cache.Ref) bool                              { return v.Admits }
func _(v *cache.Cache) func(ref cache.Ref) time.Time                         { return v.AsOf }
func _(v *cache.Cache) func(names string, rules func(repo cache.Ref) *cache.AdmitRule) {
	return v.BeginRules
}
func _(v *cache.Cache) func() error                                     { return v.Close }
func _(v *cache.Cache) func(name cache.Ref, at time.Time) (bool, error) { return v.DeleteCopy }
func _(v *cache.Cache) func(ctx context.Context, ref cache.Ref) error   { return v.DeletePushed }
func _(v *cache.Cache) func(name cache.Ref) time.Time                   { return v.DeletedAt }
func _(v *cache.Cache) func(ctx context.Context, repo cache.Ref, digests []cache.Digest, upTo time.Time) (cache.Purged, error) {
	return v.Drop
}
func _(v *cache.Cache) func(fn func(cache.Image)) { return v.EachTag }
func _(v *cache.Cache) func(ctx context.Context, layer cache.Ref) content.Earlier {
	return v.EarlierLayers
}
func _(v *cache.Cache) func(ctx context.Context, ref cache.Ref) (x cache.Explanation, err error) {
	return v.Explain
}
func _(v *cache.Cache) func(owner string, name cache.Ref) (cache.Pin, bool) { return v.FindPin }
func _(v *cache.Cache) func(ctx context.Context, ref cache.Ref) (content.Follower, error) {
	return v.Follow
}
func _(v *cache.Cache) func(p cache.Pin)                      { return v.Forget }
func _(v *cache.Cache) func(p cache.Pin) bool                 { return v.HasPin }
func _(v *cache.Cache) func(repo cache.Ref) (has bool)        { return v.HasServed }
func _(v *cache.Cache) func(d cache.Digest) []cache.Ref       { return v.Having }
func _(v *cache.Cache) func() error                           { return v.Health }
func _(v *cache.Cache) func(x cache.PushChange) (bool, error) { return v.HearPushChange }
func _(v *cache.Cache) func() (all []cache.HeldBackTag)       { return v.HeldBack }
func _(v *cache.Cache) func(tag cache.Ref) cache.HeldTag      { return v.HeldTag }
func _(v *cache.Cache) func() []cache.HeldTag                 { return v.HeldTags }
func _(v *cache.Cache) func(key string) string                { return v.Hint }
func _(v *cache.Cache) func(ref cache.Ref) []cache.TagVersion { return v.History }
func _(v *cache.Cache) func(d cache.Digest) bool              { return v.Holds }
func _(v *cache.Cache) func(ctx context.Context, match func(cache.Ref) bool, fn func(cache.Image) bool) {
	return v.Images
}
func _(v *cache.Cache) { _ = v.InUse }
func _(v *cache.Cache) func(skip int, n int) (objects []cache.StoredObject, more bool) {
	return v.Inventory
}
func _(v *cache.Cache) func(ctx context.Context, blob cache.Ref) error               { return v.KeepForPush }
func _(v *cache.Cache) func(ref cache.Ref) bool                                      { return v.Keeps }
func _(v *cache.Cache) func(ref cache.Ref) bool                                      { return v.Knows }
func _(v *cache.Cache) func(ref cache.Ref, d cache.Desc, asOf time.Time)             { return v.Learn }
func _(v *cache.Cache) func(ctx context.Context, ref cache.Ref)                      { return v.LearnRecalled }
func _(v *cache.Cache) func(key string, word string)                                 { return v.LeaveHint }
func _(v *cache.Cache) func(tag cache.Ref)                                           { return v.MarkPulled }
func _(v *cache.Cache) func(ctx context.Context, from cache.Ref, to cache.Ref) error { return v.Mount }
func _(v *cache.Cache) func() *cache.Moving                                          { return v.Moving }
func _(v *cache.Cache) func(fn func(ref cache.Ref, d cache.Desc, asOf time.Time))    { return v.Names }
func _(v *cache.Cache) func(o cache.DeltaReceiverOptions) *cache.DeltaReceiver {
	return v.NewDeltaReceiver
}
func _(v *cache.Cache) func(processors int) *cache.DeltaSender { return v.NewDeltaSender }
func _(v *cache.Cache) func(ctx context.Context, ref cache.Ref, want cache.Want) (*cache.Blob, error) {
	return v.Open
}
func _(v *cache.Cache) func(ref cache.Ref, d cache.Digest, asOf time.Time) bool     { return v.Outdate }
func _(v *cache.Cache) func(d cache.Digest) (all []cache.Digest)                    { return v.ParentsOf }
func _(v *cache.Cache) func(ref cache.Ref, limit int64) (cache.Desc, []byte, error) { return v.Peek }
func _(v *cache.Cache) any                                                          { return v.PermissionList }
func _(v *cache.Cache) func(ctx context.Context, p cache.Pin) error                 { return v.Pin }
func _(v *cache.Cache) func() []cache.Pin                                           { return v.Pins }
func _(v *cache.Cache) func(scope cache.Ref) []cache.Pin                            { return v.PinsIn }
func _(v *cache.Cache) func(owner string) []cache.Pin                               { return v.PinsOf }
func _(v *cache.Cache) func(t time.Time) (pins []cache.Pin)                         { return v.PinsSince }
func _(v *cache.Cache) func(tag cache.Ref) time.Time                                { return v.Pulled }
func _(v *cache.Cache) func(ctx context.Context, scope cache.Ref, upTo time.Time, dry bool) (cache.Purged, error) {
	return v.Purge
}
func _(v *cache.Cache) func(ctx context.Context, in func(repo cache.Ref) bool, dry bool) (cache.Purged, error) {
	return v.PurgeDeleted
}
func _(v *cache.Cache) func(ctx context.Context, p cache.Push) (cache.Pushed, error) { return v.Push }
func _(v *cache.Cache) func(since time.Time, n int) []cache.PushChange               { return v.PushChanges }
func _(v *cache.Cache) func(name cache.Ref) (pins []cache.Pin)                       { return v.PushedAs }
func _(v *cache.Cache) func() []string                                               { return v.PushedRegistries }
func _(v *cache.Cache) func(ctx context.Context, registry string, last string, n int) ([]string, error) {
	return v.PushedRepositories
}
func _(v *cache.Cache) func(d cache.Digest, hotCopy bool)    { return v.Rank }
func _(v *cache.Cache) func() *cache.KeyedList[cache.Recall] { return v.RecallList }
func _(v *cache.Cache) func(ref cache.Ref) error             { return v.Recalled }
func _(v *cache.Cache) func(records ...cache.Recall) (tags []cache.RecalledTag) {
	return v.RecalledTags
}
func _(v *cache.Cache) func() []cache.Recall                              { return v.Recalls }
func _(v *cache.Cache) func(ref cache.Ref, p cache.Pull)                  { return v.RecordPull }
func _(v *cache.Cache) func() *cache.KeyedList[cache.Refusal]             { return v.RefusalList }
func _(v *cache.Cache) func(tag cache.Ref) error                          { return v.Release }
func _(v *cache.Cache) func(ctx context.Context, tag cache.Ref) error     { return v.ReleaseContext }
func _(v *cache.Cache) func() *cache.Replica                              { return v.Replica }
func _(v *cache.Cache) func(registry string) []string                     { return v.Repositories }
func _(v *cache.Cache) func(registry string, last string, n int) []string { return v.RepositoriesAfter }
func _(v *cache.Cache) func(ref cache.Ref) bool                           { return v.Restricts }
func _(v *cache.Cache) func(ctx context.Context, tag cache.Ref, d cache.Digest) (cache.Desc, error) {
	return v.Retag
}
func _(v *cache.Cache) func() float64                                              { return v.Room }
func _(v *cache.Cache) func(ctx context.Context, places []cache.Ref) content.Route { return v.Route }
func _(v *cache.Cache) any                                                         { return v.RouteList }
func _(v *cache.Cache) func() (n uint64)                                           { return v.Served }
func _(v *cache.Cache) func(blob cache.Ref) (size int64, ok bool)                  { return v.SizeInManifest }
func _(v *cache.Cache) func(repo cache.Ref, alg string) (*cache.Upload, error)     { return v.StartUpload }
func _(v *cache.Cache) func(client string, repo cache.Ref, alg string) (*cache.Upload, error) {
	return v.StartUploadOf
}
func _(v *cache.Cache) func(ctx context.Context, ref cache.Ref) (cache.Found, error) { return v.Stat }
func _(v *cache.Cache) func() cache.Stats                                            { return v.Stats }
func _(v *cache.Cache)                                                               { _ = v.Stored }
func _(v *cache.Cache) func(ctx context.Context, ref cache.Ref) bool                 { return v.Sure }
func _(v *cache.Cache) func(repo cache.Ref, last string, n int) (tags []string, known bool) {
	return v.TagsAfter
}
func _(v *cache.Cache) func() (all []cache.Transfer)                   { return v.Transfers }
func _(v *cache.Cache) func(owner string, ref cache.Ref) (bool, error) { return v.Unpin }
func _(v *cache.Cache) func(owner string, ref cache.Ref, at time.Time) (bool, error) {
	return v.UnpinOlder
}
func _(v *cache.Cache) func(owner string, ref cache.Ref) time.Time    { return v.Unpinned }
func _(v *cache.Cache) func() map[cache.Unused]int64                  { return v.UnusedBytes }
func _(v *cache.Cache) func(id string) *cache.Upload                  { return v.Upload }
func _(v *cache.Cache) func() *cache.KeyedList[cache.UpstreamRecall]  { return v.UpstreamRecallList }
func _(v *cache.Cache) func(tag cache.Ref, asOf time.Time) bool       { return v.Usable }
func _(v *cache.Cache) func(blob cache.Digest) (image cache.Digest)   { return v.UserOf }
func _(v *cache.Cache) func() (all []cache.VanishedTag)               { return v.Vanished }
func _(v *cache.Cache) func() *cache.KeyedList[cache.VanishedRecord]  { return v.VanishedList }
func _(v *cache.Cache) func() (all []cache.HeldTag)                   { return v.WaitingTags }
func _(v *cache.Cache) func() error                                   { return v.Warning }
func _(v *cache.Cache) func() any                                     { return v.Wiring }
func _(v *cache.Cache) func(records []cache.Recall) []cache.Recall    { return v.WithParts }
func _(v *cache.Cache) func(ctx context.Context, blob cache.Ref) bool { return v.Withholds }

var _ cache.Caller
var _ = string(cache.Caller(""))
var _ func(ctx context.Context) cache.Caller = cache.CallerOf
var _ cache.Change

func _(v time.Time) time.Time { return cache.Change{After: v}.After }

const _ = cache.Changed

var _ cache.Claims

const _ = cache.Deleted

var _ cache.DeltaCodec

func _(v int) int           { return cache.DeltaCodec{Format: v}.Format }
func _(v bool) bool         { return cache.DeltaCodec{GivesUp: v}.GivesUp }
func _(v *cache.DeltaCodec) { _ = v.Apply }
func _(v *cache.DeltaCodec) { _ = v.Make }

var _ cache.DeltaImage

func _(v string) string                       { return cache.DeltaImage{Home: v}.Home }
func _(v bool) bool                           { return cache.DeltaImage{IsPredecessor: v}.IsPredecessor }
func _(v string) string                       { return cache.DeltaImage{Platform: v}.Platform }
func _(v []content.Desc) []content.Desc       { return cache.DeltaImage{Layers: v}.Layers }
func _(v *cache.DeltaImage) func(blob []byte) { return v.ReadConfig }

var _ cache.DeltaLayer

func _(v io.ReaderAt) io.ReaderAt                                        { return cache.DeltaLayer{ReaderAt: v}.ReaderAt }
func _(v int64) int64                                                    { return cache.DeltaLayer{Size: v}.Size }
func _(v *cache.DeltaLayer) func(p []byte, off int64) (n int, err error) { return v.ReadAt }

var _ cache.DeltaMode
var _ = uint8(cache.DeltaMode(0))
var _ cache.DeltaPlace

type implcacheDeltaPlace struct{}

func (implcacheDeltaPlace) OpenStored(ctx context.Context, layer content.Ref, want content.Want) (content.Answer, error) {
	panic(0)
}

var _ cache.DeltaPlace = implcacheDeltaPlace{}
var _ cache.DeltaReceiver

func _(v *cache.DeltaReceiver) func() { return v.Close }
func _(v *cache.DeltaReceiver) func(ctx context.Context, ref content.Ref, want content.Want) (content.Answer, error) {
	return v.Open
}
func _(v *cache.DeltaReceiver) func(ctx context.Context, ref content.Ref, want content.Want) (content.Answer, error) {
	return v.Resolve
}
func _(v *cache.DeltaReceiver) { _ = v.Stats }

var _ cache.DeltaReceiverOptions

func _(v func(ctx context.Context, layer content.Ref) content.Earlier) func(ctx context.Context, layer content.Ref) content.Earlier {
	return cache.DeltaReceiverOptions{Earlier: v}.Earlier
}
func _(v func(bytes uint64)) func(bytes uint64) { return cache.DeltaReceiverOptions{Saved: v}.Saved }

var _ cache.DeltaSender

func _(v *cache.DeltaSender) func() { return v.Close }
func _(v *cache.DeltaSender) func(ctx context.Context, d content.Delta, wait bool) (content.Desc, error) {
	return v.FindDelta
}
func _(v *cache.DeltaSender) func(ctx context.Context, d content.Delta, want content.Want) (content.Answer, error) {
	return v.OpenDelta
}
func _(v *cache.DeltaSender) { _ = v.Stats }
func _(v *cache.DeltaSender) func(earlier func(context.Context, content.Ref) content.Earlier, subscribe func(stored func(content.Ref))) {
	return v.WorkAhead
}

var _ cache.DeltaTarget

func _(v content.Digest) content.Digest { return cache.DeltaTarget{Digest: v}.Digest }
func _(v int64) int64                   { return cache.DeltaTarget{Size: v}.Size }

var _ cache.DeltaTempFile

type implcacheDeltaTempFile struct{}

func (implcacheDeltaTempFile) Close() error                                   { panic(0) }
func (implcacheDeltaTempFile) ReadAt(p []byte, off int64) (n int, err error)  { panic(0) }
func (implcacheDeltaTempFile) WriteAt(p []byte, off int64) (n int, err error) { panic(0) }

var _ cache.DeltaTempFile = implcacheDeltaTempFile{}
var _ cache.DeltaUpstream

type implcacheDeltaUpstream struct{}

func (implcacheDeltaUpstream) FindDelta(ctx context.Context, d content.Delta, wait bool) (content.Desc, error) {
	panic(0)
}
func (implcacheDeltaUpstream) Line(registry string) (isTidepool bool, rate int64) { panic(0) }
func (implcacheDeltaUpstream) Open(ctx context.Context, ref content.Ref, want content.Want) (content.Answer, error) {
	panic(0)
}
func (implcacheDeltaUpstream) OpenDelta(ctx context.Context, d content.Delta, want content.Want) (content.Answer, error) {
	panic(0)
}
func (implcacheDeltaUpstream) Resolve(ctx context.Context, ref content.Ref, want content.Want) (content.Answer, error) {
	panic(0)
}

var _ cache.DeltaUpstream = implcacheDeltaUpstream{}

const _ = cache.DeltasAlways
const _ = cache.DeltasAuto
const _ = cache.DeltasNever
const _ = cache.DeltasWait

var _ cache.Desc

func _(v string) string                 { return cache.Desc{MediaType: v}.MediaType }
func _(v content.Digest) content.Digest { return cache.Desc{Digest: v}.Digest }
func _(v int64) int64                   { return cache.Desc{Size: v}.Size }

var _ cache.Digest

func _(v *cache.Digest) func() string              { return v.Algorithm }
func _(v *cache.Digest) func() hash.Hash           { return v.Hash }
func _(v *cache.Digest) func() [32]byte            { return v.Head }
func _(v *cache.Digest) func() string              { return v.Hex }
func _(v *cache.Digest) func() bool                { return v.IsZero }
func _(v *cache.Digest) func() string              { return v.Key }
func _(v *cache.Digest) func() ([]byte, error)     { return v.MarshalText }
func _(v *cache.Digest) func(h hash.Hash) bool     { return v.Matches }
func _(v *cache.Digest) func(b []byte) bool        { return v.Names }
func _(v *cache.Digest) func() content.Short       { return v.Short }
func _(v *cache.Digest) func() string              { return v.String }
func _(v *cache.Digest) func(b []byte) (err error) { return v.UnmarshalText }

var _ func(ctx context.Context) bool = cache.DirectOf
var _ func(ctx context.Context) int = cache.DoubtsOf
var _ cache.Entries

func _(v map[content.Digest][]byte) map[content.Digest][]byte {
	return cache.Entries{Manifests: v}.Manifests
}

var _ error = cache.ErrBarred
var _ error = cache.ErrClosed
var _ error = cache.ErrCorrupt
var _ error = cache.ErrDeltaDamaged
var _ error = cache.ErrDeltaUnfit
var _ error = cache.ErrDenied
var _ error = cache.ErrDigest
var _ error = cache.ErrLimited
var _ error = cache.ErrLooped
var _ error = cache.ErrNoRoom
var _ error = cache.ErrNotFound
var _ error = cache.ErrNotHeld
var _ error = cache.ErrOffline
var _ error = cache.ErrPinned
var _ error = cache.ErrRemoved
var _ error = cache.ErrUnavailable
var _ error = cache.ErrUnchanged
var _ error = cache.ErrUnsupported
var _ cache.Explanation

func _(v cache.Digest) cache.Digest { return cache.Explanation{Newest: v}.Newest }
func _(v string) string             { return cache.Explanation{Rule: v}.Rule }
func _(v cache.Digest) cache.Digest { return cache.Explanation{Served: v}.Served }
func _(v error) error               { return cache.Explanation{Refused: v}.Refused }
func _(v time.Time) time.Time       { return cache.Explanation{From: v}.From }

var _ cache.FS
var _ cache.File

type implcacheFile struct{}

func (implcacheFile) Close() error                                   { panic(0) }
func (implcacheFile) Read(p []byte) (n int, err error)               { panic(0) }
func (implcacheFile) ReadAt(p []byte, off int64) (n int, err error)  { panic(0) }
func (implcacheFile) Seek(offset int64, whence int) (int64, error)   { panic(0) }
func (implcacheFile) Stat() (fs.FileInfo, error)                     { panic(0) }
func (implcacheFile) Sync() error                                    { panic(0) }
func (implcacheFile) WriteAt(p []byte, off int64) (n int, err error) { panic(0) }

var _ cache.File = implcacheFile{}
var _ cache.Fill
var _ = uint8(cache.Fill(0))

const _ = cache.FillAsked
const _ = cache.FillAuto
const _ = cache.FillWhole
const _ = cache.Forever

var _ cache.Found

func _(v cache.Desc) cache.Desc           { return cache.Found{Desc: v}.Desc }
func _(v cache.Tier) cache.Tier           { return cache.Found{From: v}.From }
func _(v time.Time) time.Time             { return cache.Found{AsOf: v}.AsOf }
func _(v cache.Aged) cache.Aged           { return cache.Found{Aged: v}.Aged }
func _(v time.Duration) time.Duration     { return cache.Found{Over: v}.Over }
func _(v *content.Reason) *content.Reason { return cache.Found{Reason: v}.Reason }
func _(v *cache.Found) func() bool        { return v.Stale }

const _ = cache.FromDisk
const _ = cache.FromFlight
const _ = cache.FromMemory
const _ = cache.FromPeer
const _ = cache.FromUpstream

var _ func(records []cache.AdmissionRecord, others []cache.AdmissionRecord) bool = cache.HasAdmissions
var _ cache.HeldBackTag

func _(v string) string       { return cache.HeldBackTag{Image: v}.Image }
func _(v time.Time) time.Time { return cache.HeldBackTag{Since: v}.Since }
func _(v string) string       { return cache.HeldBackTag{Reason: v}.Reason }

const _ = cache.HeldOwner

var _ cache.HeldTag

func _(v cache.Ref) cache.Ref       { return cache.HeldTag{Ref: v}.Ref }
func _(v cache.Digest) cache.Digest { return cache.HeldTag{Newest: v}.Newest }
func _(v cache.Digest) cache.Digest { return cache.HeldTag{Served: v}.Served }
func _(v time.Time) time.Time       { return cache.HeldTag{From: v}.From }
func _(v string) string             { return cache.HeldTag{Rule: v}.Rule }
func _(v bool) bool                 { return cache.HeldTag{DryRun: v}.DryRun }

var _ func(ctx context.Context) string = cache.HopsOf

const _ = cache.HotCopy

var _ cache.Image

func _(v cache.Ref) cache.Ref             { return cache.Image{Ref: v}.Ref }
func _(v cache.Digest) cache.Digest       { return cache.Image{Digest: v}.Digest }
func _(v bool) bool                       { return cache.Image{Whole: v}.Whole }
func _(v []string) []string               { return cache.Image{Platforms: v}.Platforms }
func _(v int64) int64                     { return cache.Image{Bytes: v}.Bytes }
func _(v bool) bool                       { return cache.Image{Pinned: v}.Pinned }
func _(v bool) bool                       { return cache.Image{Pushed: v}.Pushed }
func _(v time.Time) time.Time             { return cache.Image{Pulled: v}.Pulled }
func _(v []cache.Missing) []cache.Missing { return cache.Image{Missing: v}.Missing }
func _(v *content.Reason) *content.Reason { return cache.Image{Reason: v}.Reason }
func _(v error) error                     { return cache.Image{Err: v}.Err }

var _ cache.ImmutableError

func _(v content.Ref) content.Ref             { return cache.ImmutableError{Tag: v}.Tag }
func _(v string) string                       { return cache.ImmutableError{Rule: v}.Rule }
func _(v *cache.ImmutableError) func() string { return v.Error }

var _ cache.InUseError

func _(v content.Digest) content.Digest   { return cache.InUseError{Digest: v}.Digest }
func _(v content.Ref) content.Ref         { return cache.InUseError{By: v}.By }
func _(v *cache.InUseError) func() string { return v.Error }

var _ cache.InUseOptions

func _(v func() bool) func() bool { return cache.InUseOptions{Complete: v}.Complete }
func _(v func() bool) func() bool { return cache.InUseOptions{Prefetch: v}.Prefetch }
func _(v func(registry string) bool) func(registry string) bool {
	return cache.InUseOptions{HasPulls: v}.HasPulls
}

var _ cache.InUseOrder

func _(v cache.Ref) cache.Ref { return cache.InUseOrder{Part: v}.Part }
func _(v int64) int64         { return cache.InUseOrder{Size: v}.Size }
func _(v bool) bool           { return cache.InUseOrder{WasEvicted: v}.WasEvicted }

var _ cache.InUseProblem

func _(v string) string { return cache.InUseProblem{Detail: v}.Detail }

var _ cache.InUseQuestion

func _(v []cache.Ref) []cache.Ref { return cache.InUseQuestion{Parts: v}.Parts }
func _(v bool) bool               { return cache.InUseQuestion{Contents: v}.Contents }
func _(v bool) bool               { return cache.InUseQuestion{Handed: v}.Handed }

var _ cache.InUseReply
var _ cache.InUseReport

func _(v int) int            { return cache.InUseReport{InUse: v}.InUse }
func _(v int) int            { return cache.InUseReport{Safe: v}.Safe }
func _(v []string) []string  { return cache.InUseReport{Silent: v}.Silent }
func _(v int) int            { return cache.InUseReport{Important: v}.Important }
func _(v int) int            { return cache.InUseReport{Redundant: v}.Redundant }
func _(v *cache.InUseReport) { _ = v.Add }

const _ = cache.Interactive

var _ func(mediaType string) bool = cache.IsManifest
var _ func(owner string) bool = cache.IsPushOwner
var _ func(dir string) bool = cache.IsStore
var _ func(ctx context.Context) bool = cache.KeepOf
var _ cache.Keeping
var _ = uint8(cache.Keeping(0))

const _ = cache.Kept

var _ cache.Kind
var _ = uint8(cache.Kind(0))

func _(v *cache.Kind) func() string { return v.String }

const _ = cache.KindBlob
const _ = cache.KindManifest
const _ = cache.KindReferrers
const _ = cache.KindTags
const _ = cache.LimitOnPulls
const _ = cache.LimitOnRequests

var _ cache.LimitedError

func _(v string) string                               { return cache.LimitedError{Registry: v}.Registry }
func _(v string) string                               { return cache.LimitedError{Of: v}.Of }
func _(v string) string                               { return cache.LimitedError{Whose: v}.Whose }
func _(v time.Time) time.Time                         { return cache.LimitedError{Until: v}.Until }
func _(v string) string                               { return cache.LimitedError{Detail: v}.Detail }
func _(v bool) bool                                   { return cache.LimitedError{Personal: v}.Personal }
func _(v *cache.LimitedError) func() string           { return v.Error }
func _(v *cache.LimitedError) func(target error) bool { return v.Is }

var _ cache.Login

func _(v string) string                          { return cache.Login{Username: v}.Username }
func _(v string) string                          { return cache.Login{Password: v}.Password }
func _(v *cache.Login) func(f fmt.State, _ rune) { return v.Format }
func _(v *cache.Login) func() ([]byte, error)    { return v.MarshalText }

var _ func(ctx context.Context) cache.Login = cache.LoginOf
var _ func(ctx context.Context, w io.Writer, layer io.ReaderAt, target cache.DeltaTarget, old []cache.DeltaLayer) error = cache.MakeDelta

const _ = cache.MaxRepo

var _ func(ctx context.Context, member string) bool = cache.MayWait

const _ = cache.Member

var _ cache.Missing

func _(v cache.Digest) cache.Digest { return cache.Missing{Digest: v}.Digest }
func _(v int64) int64               { return cache.Missing{Size: v}.Size }
func _(v string) string             { return cache.Missing{Platform: v}.Platform }
func _(v bool) bool                 { return cache.Missing{Manifest: v}.Manifest }

var _ cache.MissingError

func _(v content.Ref) content.Ref           { return cache.MissingError{Ref: v}.Ref }
func _(v []content.Digest) []content.Digest { return cache.MissingError{Digests: v}.Digests }
func _(v *cache.MissingError) func() string { return v.Error }

var _ cache.Moving

func _(v int) int     { return cache.Moving{Images: v}.Images }
func _(v int) int     { return cache.Moving{Moved: v}.Moved }
func _(v int64) int64 { return cache.Moving{Bytes: v}.Bytes }
func _(v int64) int64 { return cache.Moving{MovedBytes: v}.MovedBytes }
func _(v error) error { return cache.Moving{Err: v}.Err }

var _ func(ctx context.Context, src cache.Source, o cache.Options) (*cache.Cache, error) = cache.New

const _ = cache.NotAged

var _ func(layer cache.Digest, image cache.DeltaImage, candidates []cache.DeltaImage) content.Earlier = cache.OfferOldLayers
var _ func(layer cache.Digest, image []cache.Desc, earlierImage []cache.Desc) []cache.Digest = cache.OldLayers
var _ cache.Options

func _(v string) string { return cache.Options{Dir: v}.Dir }
func _(v int64) int64   { return cache.Options{Disk: v}.Disk }
func _(v int64) int64   { return cache.Options{Memory: v}.Memory }
func _(v func(cache.Ref) cache.Aging) func(cache.Ref) cache.Aging {
	return cache.Options{Aging: v}.Aging
}
func _(v time.Duration) time.Duration { return cache.Options{Absence: v}.Absence }
func _(v func(registry string) bool) func(registry string) bool {
	return cache.Options{DeniedIsMissing: v}.DeniedIsMissing
}
func _(v func(registry string) bool) func(registry string) bool {
	return cache.Options{LimitsPulls: v}.LimitsPulls
}
func _(v func(cache.Ref) bool) func(cache.Ref) bool { return cache.Options{Owns: v}.Owns }
func _(v func(ref cache.Ref, member string)) func(ref cache.Ref, member string) {
	return cache.Options{ReportCorrupt: v}.ReportCorrupt
}
func _(v func(ref cache.Ref, member string)) func(ref cache.Ref, member string) {
	return cache.Options{Lied: v}.Lied
}
func _(v func(cache.Ref, cache.Desc, time.Time)) func(cache.Ref, cache.Desc, time.Time) {
	return cache.Options{Named: v}.Named
}
func _(v func(cache.Ref, cache.Digest, time.Time)) func(cache.Ref, cache.Digest, time.Time) {
	return cache.Options{Moved: v}.Moved
}
func _(v func(cache.Ref, cache.Digest)) func(cache.Ref, cache.Digest) {
	return cache.Options{Replaced: v}.Replaced
}
func _(v func(registry string) bool) func(registry string) bool {
	return cache.Options{Private: v}.Private
}
func _(v func(registry string) time.Duration) func(registry string) time.Duration {
	return cache.Options{Callers: v}.Callers
}
func _(v func(registry string) time.Duration) func(registry string) time.Duration {
	return cache.Options{CallersIfDown: v}.CallersIfDown
}
func _(v func(registry string) bool) func(registry string) bool {
	return cache.Options{Offline: v}.Offline
}
func _(v bool) bool             { return cache.Options{ProvenRanges: v}.ProvenRanges }
func _(v cache.Fill) cache.Fill { return cache.Options{Fill: v}.Fill }
func _(v func(registry string) bool) func(registry string) bool {
	return cache.Options{Hosted: v}.Hosted
}
func _(v func(registry string) bool) func(registry string) bool {
	return cache.Options{Imported: v}.Imported
}
func _(v cache.Claims) cache.Claims { return cache.Options{Claims: v}.Claims }
func _(v cache.Bucket) cache.Bucket { return cache.Options{Bucket: v}.Bucket }
func _(v func(registry string) bool) func(registry string) bool {
	return cache.Options{InBucket: v}.InBucket
}
func _(v func(repo cache.Ref) cache.PushRule) func(repo cache.Ref) cache.PushRule {
	return cache.Options{PushRule: v}.PushRule
}
func _(v func(tag cache.Ref) cache.PushRule) func(tag cache.Ref) cache.PushRule {
	return cache.Options{TagRule: v}.TagRule
}
func _(v func(ctx context.Context, tags []cache.Ref) ([]time.Time, error)) func(ctx context.Context, tags []cache.Ref) ([]time.Time, error) {
	return cache.Options{PulledElsewhere: v}.PulledElsewhere
}
func _(v func(cache.Pin)) func(cache.Pin) { return cache.Options{Unpushed: v}.Unpushed }
func _(v time.Duration) time.Duration     { return cache.Options{Unused: v}.Unused }
func _(v func(cache.Unused) time.Duration) func(cache.Unused) time.Duration {
	return cache.Options{UnusedFor: v}.UnusedFor
}
func _(v func(ctx context.Context, blob cache.Digest) cache.Digest) func(ctx context.Context, blob cache.Digest) cache.Digest {
	return cache.Options{UserElsewhere: v}.UserElsewhere
}
func _(v func(repo cache.Ref) *cache.AdmitRule) func(repo cache.Ref) *cache.AdmitRule {
	return cache.Options{Admit: v}.Admit
}
func _(v func(ctx context.Context, content cache.Ref) bool) func(ctx context.Context, content cache.Ref) bool {
	return cache.Options{AdmittedElsewhere: v}.AdmittedElsewhere
}
func _(v func(ctx context.Context, blob cache.Ref) bool) func(ctx context.Context, blob cache.Ref) bool {
	return cache.Options{WithheldElsewhere: v}.WithheldElsewhere
}
func _(v func(cache.HeldTag)) func(cache.HeldTag) { return cache.Options{Held: v}.Held }
func _(v func() time.Duration) func() time.Duration {
	return cache.Options{KeepVanished: v}.KeepVanished
}
func _(v *cache.InUseOptions) *cache.InUseOptions             { return cache.Options{InUse: v}.InUse }
func _(v func(name cache.Ref) bool) func(name cache.Ref) bool { return cache.Options{Listed: v}.Listed }
func _(v int64) int64                                         { return cache.Options{ScrubRate: v}.ScrubRate }
func _(v func() time.Time) func() time.Time                   { return cache.Options{Now: v}.Now }
func _(v *zap.Logger) *zap.Logger                             { return cache.Options{Log: v}.Log }

var _ cache.OutageError

func _(v string) string                              { return cache.OutageError{Registry: v}.Registry }
func _(v time.Time) time.Time                        { return cache.OutageError{Until: v}.Until }
func _(v string) string                              { return cache.OutageError{Why: v}.Why }
func _(v *cache.OutageError) func() string           { return v.Error }
func _(v *cache.OutageError) func(target error) bool { return v.Is }

var _ func(s string) (cache.Digest, error) = cache.ParseDigest
var _ func(s string) (cache.Kind, error) = cache.ParseKind
var _ cache.Part

func _(v content.Ref) content.Ref        { return cache.Part{Ref: v}.Ref }
func _(v content.Desc) content.Desc      { return cache.Part{Desc: v}.Desc }
func _(v time.Time) time.Time            { return cache.Part{AsOf: v}.AsOf }
func _(v *cache.Part) func() content.Ref { return v.Content }

const _ = cache.Passing

var _ cache.Pin

func _(v content.Ref) content.Ref            { return cache.Pin{Ref: v}.Ref }
func _(v string) string                      { return cache.Pin{Owner: v}.Owner }
func _(v time.Time) time.Time                { return cache.Pin{At: v}.At }
func _(v content.Digest) content.Digest      { return cache.Pin{Subject: v}.Subject }
func _(v *cache.Pin) func() (n int64)        { return v.Bytes }
func _(v *cache.Pin) func() error            { return v.Check }
func _(v *cache.Pin)                         { _ = v.Contents }
func _(v *cache.Pin) func() []content.Digest { return v.Digests }
func _(v *cache.Pin) func() bool             { return v.IsPushed }
func _(v *cache.Pin) func() bool             { return v.IsUnused }
func _(v *cache.Pin) func() content.Digest   { return v.Manifest }

var _ func(p cache.Pin) error = cache.PinnedError
var _ cache.Pull

func _(v time.Time) time.Time { return cache.Pull{At: v}.At }
func _(v string) string       { return cache.Pull{Login: v}.Login }
func _(v string) string       { return cache.Pull{Address: v}.Address }
func _(v *cache.Pull)         { _ = v.Later }

var _ cache.Purged

func _(v int) int                       { return cache.Purged{Names: v}.Names }
func _(v int) int                       { return cache.Purged{Things: v}.Things }
func _(v int64) int64                   { return cache.Purged{Bytes: v}.Bytes }
func _(v []cache.Digest) []cache.Digest { return cache.Purged{Digests: v}.Digests }

var _ cache.Push

func _(v content.Ref) content.Ref                                  { return cache.Push{Ref: v}.Ref }
func _(v []string) []string                                        { return cache.Push{Tags: v}.Tags }
func _(v string) string                                            { return cache.Push{MediaType: v}.MediaType }
func _(v []byte) []byte                                            { return cache.Push{Data: v}.Data }
func _(v bool) bool                                                { return cache.Push{Gaps: v}.Gaps }
func _(v bool) bool                                                { return cache.Push{Sparse: v}.Sparse }
func _(v bool) bool                                                { return cache.Push{Import: v}.Import }
func _(v *content.Digest) *content.Digest                          { return cache.Push{Over: v}.Over }
func _(v time.Time) time.Time                                      { return cache.Push{At: v}.At }
func _(v *cache.Push)                                              { _ = v.CheckSize }
func _(v *cache.Push)                                              { _ = v.MayLack }
func _(v *cache.Push) func(d content.Digest) (names []content.Ref) { return v.Names }
func _(v *cache.Push)                                              { _ = v.Parse }

var _ cache.PushChange

func _(v bool) bool { return cache.PushChange{Deleted: v}.Deleted }

const _ = cache.PushOwner

var _ cache.PushRule

func _(v string) string               { return cache.PushRule{Name: v}.Name }
func _(v bool) bool                   { return cache.PushRule{Immutable: v}.Immutable }
func _(v bool) bool                   { return cache.PushRule{Wins: v}.Wins }
func _(v int) int                     { return cache.PushRule{Newest: v}.Newest }
func _(v time.Duration) time.Duration { return cache.PushRule{Keep: v}.Keep }
func _(v bool) bool                   { return cache.PushRule{DryRun: v}.DryRun }
func _(v *cache.PushRule) func(tag content.Ref, was content.Digest, now content.Digest, has func(image content.Ref) bool) error {
	return v.CheckMove
}
func _(v *cache.PushRule) func() bool                              { return v.DeletesTags }
func _(v *cache.PushRule)                                          { _ = v.Expired }
func _(v *cache.PushRule) func(tag content.Ref) bool               { return v.Fixes }
func _(v *cache.PushRule) func(unused time.Duration) time.Duration { return v.PulledFor }

var _ cache.Pushed

func _(v content.Desc) content.Desc     { return cache.Pushed{Desc: v}.Desc }
func _(v content.Digest) content.Digest { return cache.Pushed{Subject: v}.Subject }

var _ cache.PushedError

func _(v content.Ref) content.Ref          { return cache.PushedError{Image: v}.Image }
func _(v *cache.PushedError) func() string { return v.Error }

var _ cache.RangeError

func _(v int64) int64                     { return cache.RangeError{Size: v}.Size }
func _(v *cache.RangeError) func() string { return v.Error }

var _ cache.Recall

func _(v string) string                           { return cache.Recall{Digest: v}.Digest }
func _(v string) string                           { return cache.Recall{Image: v}.Image }
func _(v string) string                           { return cache.Recall{Reason: v}.Reason }
func _(v string) string                           { return cache.Recall{By: v}.By }
func _(v time.Time) time.Time                     { return cache.Recall{At: v}.At }
func _(v bool) bool                               { return cache.Recall{Undone: v}.Undone }
func _(v string) string                           { return cache.Recall{Extra: v}.Extra }
func _(v []string) []string                       { return cache.Recall{Manifests: v}.Manifests }
func _(v []string) []string                       { return cache.Recall{Shared: v}.Shared }
func _(v []string) []string                       { return cache.Recall{Blobs: v}.Blobs }
func _(v *cache.Recall) func() error              { return v.Check }
func _(v *cache.Recall) func() string             { return v.Key }
func _(v *cache.Recall)                           { _ = v.Merge }
func _(v *cache.Recall) func() (digests []string) { return v.Platforms }
func _(v *cache.Recall)                           { _ = v.With }

var _ cache.RecalledTag

func _(v string) string { return cache.RecalledTag{Image: v}.Image }
func _(v string) string { return cache.RecalledTag{Was: v}.Was }
func _(v string) string { return cache.RecalledTag{Now: v}.Now }

var _ cache.Ref

func _(v string) string                                 { return cache.Ref{Registry: v}.Registry }
func _(v string) string                                 { return cache.Ref{Repo: v}.Repo }
func _(v content.Kind) content.Kind                     { return cache.Ref{Kind: v}.Kind }
func _(v string) string                                 { return cache.Ref{Tag: v}.Tag }
func _(v content.Digest) content.Digest                 { return cache.Ref{Digest: v}.Digest }
func _(v *cache.Ref) func(d content.Digest) content.Ref { return v.At }
func _(v *cache.Ref) func(d content.Digest) content.Ref { return v.Blob }
func _(v *cache.Ref) func() error                       { return v.Check }
func _(v *cache.Ref) func() error                       { return v.CheckPath }
func _(v *cache.Ref) func() bool                        { return v.Mutable }
func _(v *cache.Ref) func(d content.Digest) content.Ref { return v.Referrers }
func _(v *cache.Ref) func() content.Ref                 { return v.Repository }
func _(v *cache.Ref) func() string                      { return v.String }
func _(v *cache.Ref) func() content.Ref                 { return v.TagList }
func _(v *cache.Ref) func(tag string) content.Ref       { return v.Tagged }

var _ cache.Refusal

func _(v string) string                { return cache.Refusal{Registry: v}.Registry }
func _(v string) string                { return cache.Refusal{Repo: v}.Repo }
func _(v string) string                { return cache.Refusal{Tag: v}.Tag }
func _(v time.Time) time.Time          { return cache.Refusal{Since: v}.Since }
func _(v *cache.Refusal) func() error  { return v.Check }
func _(v *cache.Refusal) func() string { return v.Key }
func _(v *cache.Refusal)               { _ = v.Merge }

var _ cache.Removal

func _(v string) string           { return cache.Removal{Owner: v}.Owner }
func _(v content.Ref) content.Ref { return cache.Removal{Ref: v}.Ref }
func _(v time.Time) time.Time     { return cache.Removal{At: v}.At }

const _ = cache.Repair
const _ = cache.Replaced
const _ = cache.ReplacedByImport

var _ cache.Replica

func _(v *cache.Replica) func() bool                                       { return v.Empty }
func _(v *cache.Replica)                                                   { _ = v.Entries }
func _(v *cache.Replica) func() error                                      { return v.Fault }
func _(v *cache.Replica)                                                   { _ = v.Forget }
func _(v *cache.Replica) func() bool                                       { return v.Full }
func _(v *cache.Replica) func(ref content.Ref) bool                        { return v.Has }
func _(v *cache.Replica) func(tag content.Ref) bool                        { return v.IsImmutable }
func _(v *cache.Replica)                                                   { _ = v.Manifests }
func _(v *cache.Replica)                                                   { _ = v.Merge }
func _(v *cache.Replica) func(name string) string                          { return v.Path }
func _(v *cache.Replica)                                                   { _ = v.Pins }
func _(v *cache.Replica) func() ([]byte, error)                            { return v.ReadMembers }
func _(v *cache.Replica)                                                   { _ = v.Receive }
func _(v *cache.Replica) func() []content.Ref                              { return v.Repositories }
func _(v *cache.Replica)                                                   { _ = v.Seal }
func _(v *cache.Replica)                                                   { _ = v.Sealed }
func _(v *cache.Replica) func(ctx context.Context, repo content.Ref) error { return v.Unseal }
func _(v *cache.Replica)                                                   { _ = v.Uploaded }
func _(v *cache.Replica)                                                   { _ = v.Versions }
func _(v *cache.Replica) func(data []byte) error                           { return v.WriteMembers }

var _ cache.Request

func _(v content.Ref) content.Ref           { return cache.Request{Ref: v}.Ref }
func _(v content.Caller) content.Caller     { return cache.Request{Caller: v}.Caller }
func _(v content.Login) content.Login       { return cache.Request{Login: v}.Login }
func _(v string) string                     { return cache.Request{Client: v}.Client }
func _(v string) string                     { return cache.Request{Node: v}.Node }
func _(v string) string                     { return cache.Request{Hops: v}.Hops }
func _(v []content.Part) []content.Part     { return cache.Request{Parts: v}.Parts }
func _(v int) int                           { return cache.Request{Doubts: v}.Doubts }
func _(v bool) bool                         { return cache.Request{Spare: v}.Spare }
func _(v bool) bool                         { return cache.Request{Asking: v}.Asking }
func _(v bool) bool                         { return cache.Request{Keep: v}.Keep }
func _(v bool) bool                         { return cache.Request{Exempt: v}.Exempt }
func _(v bool) bool                         { return cache.Request{Runtime: v}.Runtime }
func _(v bool) bool                         { return cache.Request{Builder: v}.Builder }
func _(v bool) bool                         { return cache.Request{Attests: v}.Attests }
func _(v bool) bool                         { return cache.Request{Reads: v}.Reads }
func _(v bool) bool                         { return cache.Request{HeldOnly: v}.HeldOnly }
func _(v bool) bool                         { return cache.Request{IsDown: v}.IsDown }
func _(v content.DryRun) content.DryRun     { return cache.Request{DryRun: v}.DryRun }
func _(v string) string                     { return cache.Request{Platform: v}.Platform }
func _(v bool) bool                         { return cache.Request{Anonymous: v}.Anonymous }
func _(v content.Evidence) content.Evidence { return cache.Request{Evidence: v}.Evidence }
func _(v func() content.Urgency) func() content.Urgency {
	return cache.Request{LiveUrgency: v}.LiveUrgency
}
func _(v func() bool) func() bool                           { return cache.Request{LiveDirect: v}.LiveDirect }
func _(v func(member string) bool) func(member string) bool { return cache.Request{Wait: v}.Wait }
func _(v func(size int64) []content.Part) func(size int64) []content.Part {
	return cache.Request{Missing: v}.Missing
}
func _(v *cache.Request) func(d content.Digest) content.Request    { return v.At }
func _(v *cache.Request) func(ctx context.Context) context.Context { return v.Context }
func _(v *cache.Request) func() bool                               { return v.Direct }
func _(v *cache.Request) func(ref content.Ref) content.Request     { return v.For }
func _(v *cache.Request) func() content.RequestKey                 { return v.Key }
func _(v *cache.Request) func(member string) bool                  { return v.MayWait }
func _(v *cache.Request) func() content.Urgency                    { return v.Urgency }
func _(v *cache.Request) func() content.Request                    { return v.WithDirect }
func _(v *cache.Request) func(u content.Urgency) content.Request   { return v.WithUrgency }

const _ = cache.Revalidation
const _ = cache.ServedAged

var _ cache.Source

type implcacheSource struct{}

func (implcacheSource) Open(ctx context.Context, ref content.Ref, want content.Want) (content.Answer, error) {
	panic(0)
}
func (implcacheSource) Resolve(ctx context.Context, ref content.Ref, want content.Want) (content.Answer, error) {
	panic(0)
}

var _ cache.Source = implcacheSource{}
var _ func(ctx context.Context) bool = cache.SpareOf
var _ cache.Stats

func _(v [5]uint64) [5]uint64 { return cache.Stats{Opened: v}.Opened }
func _(v uint64) uint64       { return cache.Stats{Sent: v}.Sent }
func _(v uint64) uint64       { return cache.Stats{Fetched: v}.Fetched }
func _(v uint64) uint64       { return cache.Stats{Landed: v}.Landed }
func _(v uint64) uint64       { return cache.Stats{Evicted: v}.Evicted }
func _(v uint64) uint64       { return cache.Stats{Refetched: v}.Refetched }
func _(v uint64) uint64       { return cache.Stats{Corrupt: v}.Corrupt }
func _(v uint64) uint64       { return cache.Stats{Revalidated: v}.Revalidated }
func _(v uint64) uint64       { return cache.Stats{Stale: v}.Stale }
func _(v int) int             { return cache.Stats{Flights: v}.Flights }
func _(v int64) int64         { return cache.Stats{DiskBytes: v}.DiskBytes }
func _(v int64) int64         { return cache.Stats{DiskBudget: v}.DiskBudget }
func _(v int) int             { return cache.Stats{DiskEntries: v}.DiskEntries }
func _(v int64) int64         { return cache.Stats{PinnedBytes: v}.PinnedBytes }
func _(v int64) int64         { return cache.Stats{HotCopyBytes: v}.HotCopyBytes }
func _(v bool) bool           { return cache.Stats{Scanned: v}.Scanned }
func _(v bool) bool           { return cache.Stats{DiskFailed: v}.DiskFailed }
func _(v int64) int64         { return cache.Stats{MemoryBytes: v}.MemoryBytes }
func _(v time.Time) time.Time { return cache.Stats{DiskFailedSince: v}.DiskFailedSince }
func _(v [2]uint64) [2]uint64 { return cache.Stats{RefusedNew: v}.RefusedNew }
func _(v [2]uint64) [2]uint64 { return cache.Stats{RefusedUnsigned: v}.RefusedUnsigned }
func _(v int) int             { return cache.Stats{HeldTags: v}.HeldTags }
func _(v int) int             { return cache.Stats{RefusedTags: v}.RefusedTags }

var _ cache.StoredObject

func _(v cache.Ref) cache.Ref { return cache.StoredObject{Ref: v}.Ref }
func _(v int64) int64         { return cache.StoredObject{Size: v}.Size }
func _(v bool) bool           { return cache.StoredObject{HotCopy: v}.HotCopy }
func _(v time.Time) time.Time { return cache.StoredObject{Confirmed: v}.Confirmed }

var _ func(b []byte) cache.Digest = cache.Sum
var _ cache.TagVersion

func _(v content.Digest) content.Digest { return cache.TagVersion{Digest: v}.Digest }
func _(v time.Time) time.Time           { return cache.TagVersion{Since: v}.Since }

var _ cache.Thing

func _(v cache.Ref) cache.Ref { return cache.Thing{Ref: v}.Ref }
func _(v int64) int64         { return cache.Thing{Size: v}.Size }
func _(v bool) bool           { return cache.Thing{HotCopy: v}.HotCopy }
func _(v time.Time) time.Time { return cache.Thing{Confirmed: v}.Confirmed }

var _ cache.Tier
var _ = uint8(cache.Tier(0))

func _(v *cache.Tier) func() string { return v.String }

var _ cache.Transfer

func _(v content.Ref) content.Ref { return cache.Transfer{Ref: v}.Ref }
func _(v int64) int64             { return cache.Transfer{Size: v}.Size }
func _(v int64) int64             { return cache.Transfer{Received: v}.Received }

const _ = cache.Unchanged
const _ = cache.Unconfirmed

var _ cache.Unused
var _ = string(cache.Unused(""))

const _ = cache.UnusedOwner

var _ cache.Upload

func _(v string) string { return cache.Upload{ID: v}.ID }
func _(v *cache.Upload) func(ctx context.Context, body io.Reader, at int64, stop func()) error {
	return v.Append
}
func _(v *cache.Upload) func(ctx context.Context) error { return v.Cancel }
func _(v *cache.Upload) func(ctx context.Context, body io.Reader, at int64, d content.Digest, stop func()) error {
	return v.Finish
}
func _(v *cache.Upload) func() bool        { return v.HasEnded }
func _(v *cache.Upload) func() content.Ref { return v.Repo }
func _(v *cache.Upload) func() int64       { return v.Size }

var _ cache.UploadsError

func _(v int) int                           { return cache.UploadsError{Max: v}.Max }
func _(v bool) bool                         { return cache.UploadsError{Own: v}.Own }
func _(v *cache.UploadsError) func() string { return v.Error }

var _ cache.UpstreamRecall

func _(v string) string                       { return cache.UpstreamRecall{Upstream: v}.Upstream }
func _(v int) int                             { return cache.UpstreamRecall{Hops: v}.Hops }
func _(v *cache.UpstreamRecall) func() error  { return v.Check }
func _(v *cache.UpstreamRecall) func() string { return v.Key }
func _(v *cache.UpstreamRecall)               { _ = v.Merge }

var _ cache.Urgency
var _ = uint8(cache.Urgency(0))
var _ func(ctx context.Context) cache.Urgency = cache.UrgencyOf

const _ = cache.VanishedEvictable
const _ = cache.VanishedKept
const _ = cache.VanishedPinned

var _ cache.VanishedRecord

func _(v string) string                                              { return cache.VanishedRecord{Registry: v}.Registry }
func _(v string) string                                              { return cache.VanishedRecord{Repo: v}.Repo }
func _(v string) string                                              { return cache.VanishedRecord{Tag: v}.Tag }
func _(v time.Time) time.Time                                        { return cache.VanishedRecord{Since: v}.Since }
func _(v bool) bool                                                  { return cache.VanishedRecord{Ended: v}.Ended }
func _(v content.Digest) content.Digest                              { return cache.VanishedRecord{Digest: v}.Digest }
func _(v time.Time) time.Time                                        { return cache.VanishedRecord{Confirmed: v}.Confirmed }
func _(v bool) bool                                                  { return cache.VanishedRecord{Refused: v}.Refused }
func _(v bool) bool                                                  { return cache.VanishedRecord{Regular: v}.Regular }
func _(v [][]content.Digest) [][]content.Digest                      { return cache.VanishedRecord{Platforms: v}.Platforms }
func _(v []content.Digest) []content.Digest                          { return cache.VanishedRecord{Stored: v}.Stored }
func _(v bool) bool                                                  { return cache.VanishedRecord{Pinned: v}.Pinned }
func _(v time.Time) time.Time                                        { return cache.VanishedRecord{PinnedAt: v}.PinnedAt }
func _(v *cache.VanishedRecord) func() error                         { return v.Check }
func _(v *cache.VanishedRecord)                                      { _ = v.End }
func _(v *cache.VanishedRecord) func() bool                          { return v.IsCopy }
func _(v *cache.VanishedRecord) func() string                        { return v.Key }
func _(v *cache.VanishedRecord)                                      { _ = v.Merge }
func _(v *cache.VanishedRecord) func() []content.Digest              { return v.Parts }
func _(v *cache.VanishedRecord) func() content.Ref                   { return v.Ref }
func _(v *cache.VanishedRecord) func(period time.Duration) time.Time { return v.Until }
func _(v *cache.VanishedRecord) func(period time.Duration) bool      { return v.WasInUse }

var _ cache.VanishedState
var _ = string(cache.VanishedState(""))
var _ cache.VanishedTag

func _(v cache.VanishedRecord) cache.VanishedRecord {
	return cache.VanishedTag{VanishedRecord: v}.VanishedRecord
}
func _(v time.Time) time.Time                                { return cache.VanishedTag{Until: v}.Until }
func _(v bool) bool                                          { return cache.VanishedTag{Served: v}.Served }
func _(v *cache.VanishedTag) func() error                    { return v.Check }
func _(v *cache.VanishedTag)                                 { _ = v.End }
func _(v *cache.VanishedTag) func() bool                     { return v.IsCopy }
func _(v *cache.VanishedTag) func() string                   { return v.Key }
func _(v *cache.VanishedTag)                                 { _ = v.Merge }
func _(v *cache.VanishedTag) func() []content.Digest         { return v.Parts }
func _(v *cache.VanishedTag) func() content.Ref              { return v.Ref }
func _(v *cache.VanishedTag) func(period time.Duration) bool { return v.WasInUse }

var _ cache.Version

func _(v string) string                                     { return cache.Version{Owner: v}.Owner }
func _(v string) string                                     { return cache.Version{Tag: v}.Tag }
func _(v content.Digest) content.Digest                     { return cache.Version{Digest: v}.Digest }
func _(v time.Time) time.Time                               { return cache.Version{At: v}.At }
func _(v bool) bool                                         { return cache.Version{Removed: v}.Removed }
func _(v *cache.Version) func(repo content.Ref) content.Ref { return v.Name }

const _ = cache.Waiting

var _ cache.Want

func _(v int64) int64                   { return cache.Want{Off: v}.Off }
func _(v int64) int64                   { return cache.Want{N: v}.N }
func _(v content.Digest) content.Digest { return cache.Want{Known: v}.Known }
func _(v bool) bool                     { return cache.Want{HeldOnly: v}.HeldOnly }
func _(v int) int                       { return cache.Want{Page: v}.Page }
func _(v string) string                 { return cache.Want{After: v}.After }

const _ = cache.Warming

var _ cache.Was

func _(v content.Digest) content.Digest { return cache.Was{Digest: v}.Digest }
func _(v time.Time) time.Time           { return cache.Was{Since: v}.Since }

var _ content.Want = cache.Whole
var _ func(ctx context.Context, c cache.Caller) context.Context = cache.WithCaller
var _ func(ctx context.Context) context.Context = cache.WithDirect
var _ func(ctx context.Context, times int) context.Context = cache.WithDoubts
var _ func(ctx context.Context, via string) context.Context = cache.WithHops
var _ func(ctx context.Context) context.Context = cache.WithKeep
var _ func(ctx context.Context, l cache.Login) context.Context = cache.WithLogin
var _ func(ctx context.Context) context.Context = cache.WithSpare
var _ func(ctx context.Context, u cache.Urgency) context.Context = cache.WithUrgency

func _(v bool) bool { return cache.InUseProblem{IsOfOnePart: v}.IsOfOnePart }
