// Every exported identifier of github.com/tidepool-oci/tidepool/cache/bucket, used as another program may.
package compattest

import (
	context "context"
	bucket "github.com/tidepool-oci/tidepool/cache/bucket"
	content "github.com/tidepool-oci/tidepool/cache/content"
	zap "go.uber.org/zap"
	io "io"
	http "net/http"
	url "net/url"
	time "time"
)

var _ bucket.Access
var _ = uint8(bucket.Access(0))
var _ bucket.Bucket

func _(v bucket.Options) bucket.Options                                              { return bucket.Bucket{Options: v}.Options }
func _(v func()) func()                                                              { return bucket.Bucket{Pushed: v}.Pushed }
func _(v *bucket.Bucket) func() *bucket.Texts                                        { return v.Admissions }
func _(v *bucket.Bucket)                                                             { _ = v.CleanUp }
func _(v *bucket.Bucket) func()                                                      { return v.Close }
func _(v *bucket.Bucket)                                                             { _ = v.Delete }
func _(v *bucket.Bucket) func(ctx context.Context, blob content.Ref) (string, error) { return v.Direct }
func _(v *bucket.Bucket) func(ref content.Ref)                                       { return v.Forget }
func _(v *bucket.Bucket) func(d content.Digest) []content.Ref                        { return v.Having }
func _(v *bucket.Bucket) func(ctx context.Context, name content.Ref) ([]bucket.Version, error) {
	return v.History
}
func _(v *bucket.Bucket) func(ctx context.Context, registry string, match func(tag content.Ref) bool, n int) ([]bucket.Image, error) {
	return v.Images
}
func _(v *bucket.Bucket) { _ = v.Keep }
func _(v *bucket.Bucket) { _ = v.KeepPulled }
func _(v *bucket.Bucket) func(ctx context.Context, name content.Ref) (there bool, deleted bool, at time.Time, err error) {
	return v.Known
}
func _(v *bucket.Bucket) func(ctx context.Context, from content.Ref, to content.Ref) error {
	return v.Mount
}
func _(v *bucket.Bucket) func(ctx context.Context, ref content.Ref, want content.Want) (content.Answer, error) {
	return v.Open
}
func _(v *bucket.Bucket)                      { _ = v.Push }
func _(v *bucket.Bucket)                      { _ = v.Pushes }
func _(v *bucket.Bucket) func() *bucket.Texts { return v.Recalls }
func _(v *bucket.Bucket)                      { _ = v.ReplacedByImports }
func _(v *bucket.Bucket) func(ctx context.Context, registry string, last string, n int) (names []string, err error) {
	return v.Repositories
}
func _(v *bucket.Bucket) func(ctx context.Context, ref content.Ref, want content.Want) (content.Answer, error) {
	return v.Resolve
}
func _(v *bucket.Bucket)                                   { _ = v.Send }
func _(v *bucket.Bucket) func() bucket.State               { return v.State }
func _(v *bucket.Bucket) func(folder string) *bucket.Texts { return v.Texts }
func _(v *bucket.Bucket) func(ctx context.Context)         { return v.Watch }
func _(v *bucket.Bucket) func() any                        { return v.Wiring }

var _ bucket.Cached

func _(v bucket.CachedOptions) bucket.CachedOptions {
	return bucket.Cached{CachedOptions: v}.CachedOptions
}
func _(v *bucket.Cached) func()                                                      { return v.Close }
func _(v *bucket.Cached) func(ctx context.Context, blob content.Ref) (string, error) { return v.Direct }
func _(v *bucket.Cached) func(ctx context.Context, ref content.Ref) error            { return v.Keep }
func _(v *bucket.Cached) func(ctx context.Context, tag content.Ref, d content.Digest, asOf time.Time) error {
	return v.KeepTag
}
func _(v *bucket.Cached) func(ctx context.Context, ref content.Ref, want content.Want) (content.Answer, error) {
	return v.Open
}
func _(v *bucket.Cached) func(ctx context.Context, blob content.Ref, want content.Want) (content.Answer, error) {
	return v.OpenStored
}
func _(v *bucket.Cached) func(ctx context.Context, ref content.Ref, want content.Want) (content.Answer, error) {
	return v.Resolve
}
func _(v *bucket.Cached) func() bucket.CachedStats { return v.Stats }
func _(v *bucket.Cached) func(ref content.Ref)     { return v.Upload }

var _ bucket.CachedOptions

func _(v bucket.Objects) bucket.Objects               { return bucket.CachedOptions{Objects: v}.Objects }
func _(v string) string                               { return bucket.CachedOptions{Prefix: v}.Prefix }
func _(v func() content.Source) func() content.Source { return bucket.CachedOptions{Next: v}.Next }
func _(v func(registry string) bucket.Access) func(registry string) bucket.Access {
	return bucket.CachedOptions{Access: v}.Access
}
func _(v func(tag content.Ref, asOf time.Time) bool) func(tag content.Ref, asOf time.Time) bool {
	return bucket.CachedOptions{Usable: v}.Usable
}
func _(v func(ref content.Ref) (f bucket.LocalFile, size int64, err error)) func(ref content.Ref) (f bucket.LocalFile, size int64, err error) {
	return bucket.CachedOptions{Stored: v}.Stored
}

var _ bucket.CachedStats

func _(v uint64) uint64 { return bucket.CachedStats{Found: v}.Found }
func _(v uint64) uint64 { return bucket.CachedStats{Missing: v}.Missing }
func _(v uint64) uint64 { return bucket.CachedStats{Uploaded: v}.Uploaded }
func _(v uint64) uint64 { return bucket.CachedStats{Dropped: v}.Dropped }

var _ bucket.Client

func _(v *bucket.Client) func(ctx context.Context, key string) error { return v.Delete }
func _(v *bucket.Client) func(ctx context.Context, prefix string, before time.Time) error {
	return v.DropUnfinished
}
func _(v *bucket.Client) func(ctx context.Context, key string, off int64, n int64) (bucket.Object, error) {
	return v.Get
}
func _(v *bucket.Client) func(ctx context.Context, prefix string, after string, n int) (list []bucket.Object, more bool, err error) {
	return v.List
}
func _(v *bucket.Client) func(ctx context.Context, key string, body io.ReaderAt, size int64, how bucket.Writing) error {
	return v.Put
}
func _(v *bucket.Client) func(ctx context.Context, key string, valid time.Duration) (string, error) {
	return v.Sign
}
func _(v *bucket.Client) func(ctx context.Context, key string) (bucket.Object, error) { return v.Stat }

var _ bucket.ClientOptions

func _(v url.URL) url.URL                     { return bucket.ClientOptions{Endpoint: v}.Endpoint }
func _(v string) string                       { return bucket.ClientOptions{Region: v}.Region }
func _(v string) string                       { return bucket.ClientOptions{Bucket: v}.Bucket }
func _(v string) string                       { return bucket.ClientOptions{Style: v}.Style }
func _(v http.RoundTripper) http.RoundTripper { return bucket.ClientOptions{Transport: v}.Transport }
func _(v func(ctx context.Context) (bucket.Login, error)) func(ctx context.Context) (bucket.Login, error) {
	return bucket.ClientOptions{Login: v}.Login
}
func _(v func(ctx context.Context) (token string, until time.Time, err error)) func(ctx context.Context) (token string, until time.Time, err error) {
	return bucket.ClientOptions{Google: v}.Google
}
func _(v url.URL) url.URL { return bucket.ClientOptions{Public: v}.Public }
func _(v string) string   { return bucket.ClientOptions{StorageClass: v}.StorageClass }
func _(v string) string   { return bucket.ClientOptions{KMSKey: v}.KMSKey }

var _ error = bucket.ErrRefused
var _ error = bucket.ErrSlowDown
var _ bucket.Image

func _(v content.Ref) content.Ref       { return bucket.Image{Ref: v}.Ref }
func _(v content.Digest) content.Digest { return bucket.Image{Digest: v}.Digest }
func _(v int64) int64                   { return bucket.Image{Bytes: v}.Bytes }
func _(v []string) []string             { return bucket.Image{Platforms: v}.Platforms }
func _(v bool) bool                     { return bucket.Image{Whole: v}.Whole }

var _ bucket.LocalFile

type implbucketLocalFile struct{}

func (implbucketLocalFile) Close() error                                  { panic(0) }
func (implbucketLocalFile) ReadAt(p []byte, off int64) (n int, err error) { panic(0) }

var _ bucket.LocalFile = implbucketLocalFile{}
var _ bucket.Login

func _(v string) string       { return bucket.Login{AccessKey: v}.AccessKey }
func _(v string) string       { return bucket.Login{SecretKey: v}.SecretKey }
func _(v string) string       { return bucket.Login{Session: v}.Session }
func _(v time.Time) time.Time { return bucket.Login{Until: v}.Until }
func _(v time.Time) time.Time { return bucket.Login{Ends: v}.Ends }

const _ = bucket.MinDirect

var _ func(o bucket.Options) *bucket.Bucket = bucket.New
var _ func(o bucket.CachedOptions) *bucket.Cached = bucket.NewCached
var _ func(o bucket.ClientOptions) (*bucket.Client, error) = bucket.NewClient
var _ bucket.Object

func _(v string) string               { return bucket.Object{Key: v}.Key }
func _(v string) string               { return bucket.Object{ETag: v}.ETag }
func _(v int64) int64                 { return bucket.Object{Size: v}.Size }
func _(v time.Time) time.Time         { return bucket.Object{Since: v}.Since }
func _(v io.ReadCloser) io.ReadCloser { return bucket.Object{Body: v}.Body }

var _ bucket.Objects

type implbucketObjects struct{}

func (implbucketObjects) Delete(ctx context.Context, key string) error { panic(0) }
func (implbucketObjects) DropUnfinished(ctx context.Context, prefix string, before time.Time) error {
	panic(0)
}
func (implbucketObjects) Get(ctx context.Context, key string, off int64, n int64) (bucket.Object, error) {
	panic(0)
}
func (implbucketObjects) List(ctx context.Context, prefix string, after string, n int) (list []bucket.Object, more bool, err error) {
	panic(0)
}
func (implbucketObjects) Put(ctx context.Context, key string, body io.ReaderAt, size int64, how bucket.Writing) error {
	panic(0)
}
func (implbucketObjects) Stat(ctx context.Context, key string) (bucket.Object, error) { panic(0) }

var _ bucket.Objects = implbucketObjects{}
var _ bucket.Options

func _(v bucket.Objects) bucket.Objects { return bucket.Options{Objects: v}.Objects }
func _(v string) string                 { return bucket.Options{Prefix: v}.Prefix }
func _(v time.Duration) time.Duration   { return bucket.Options{Patience: v}.Patience }
func _(v *zap.Logger) *zap.Logger       { return bucket.Options{Log: v}.Log }

var _ func(d content.Digest, at time.Time) string = bucket.RecallName
var _ bucket.State

func _(v error) error         { return bucket.State{Err: v}.Err }
func _(v time.Time) time.Time { return bucket.State{Since: v}.Since }
func _(v bool) bool           { return bucket.State{IgnoresConditions: v}.IgnoresConditions }

var _ bucket.Texts

func _(v *bucket.Texts) func() (texts []string)                                   { return v.All }
func _(v *bucket.Texts) func(name string) string                                  { return v.Known }
func _(v *bucket.Texts) func(ctx context.Context) (texts []string, err error)     { return v.Read }
func _(v *bucket.Texts) func(ctx context.Context, name string, text string) error { return v.Write }

var _ bucket.Version

func _(v content.Digest) content.Digest { return bucket.Version{Digest: v}.Digest }
func _(v time.Time) time.Time           { return bucket.Version{Since: v}.Since }

const _ = bucket.WithClientsLogin
const _ = bucket.WithLogin
const _ = bucket.WithoutLogin

var _ bucket.Writing

func _(v content.Digest) content.Digest { return bucket.Writing{SHA256: v}.SHA256 }
func _(v string) string                 { return bucket.Writing{Type: v}.Type }
func _(v string) string                 { return bucket.Writing{Over: v}.Over }
func _(v bool) bool                     { return bucket.Writing{New: v}.New }
func _(v bool) bool                     { return bucket.Writing{Unquoted: v}.Unquoted }
