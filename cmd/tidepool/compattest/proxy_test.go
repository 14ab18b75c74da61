// Every exported identifier of github.com/tidepool-oci/tidepool/proxy, used as another program may.
package compattest

import (
	context "context"
	tls "crypto/tls"
	cache "github.com/tidepool-oci/tidepool/cache"
	content "github.com/tidepool-oci/tidepool/cache/content"
	proxy "github.com/tidepool-oci/tidepool/proxy"
	access "github.com/tidepool-oci/tidepool/proxy/access"
	zap "go.uber.org/zap"
	net "net"
	http "net/http"
	netip "net/netip"
	time "time"
)

var _ proxy.Exchange

func _(v time.Time) time.Time               { return proxy.Exchange{Began: v}.Began }
func _(v time.Duration) time.Duration       { return proxy.Exchange{Took: v}.Took }
func _(v time.Duration) time.Duration       { return proxy.Exchange{First: v}.First }
func _(v string) string                     { return proxy.Exchange{Method: v}.Method }
func _(v content.Ref) content.Ref           { return proxy.Exchange{Ref: v}.Ref }
func _(v string) string                     { return proxy.Exchange{Asked: v}.Asked }
func _(v string) string                     { return proxy.Exchange{Digest: v}.Digest }
func _(v string) string                     { return proxy.Exchange{MediaType: v}.MediaType }
func _(v int) int                           { return proxy.Exchange{Status: v}.Status }
func _(v int64) int64                       { return proxy.Exchange{Sent: v}.Sent }
func _(v string) string                     { return proxy.Exchange{Tier: v}.Tier }
func _(v string) string                     { return proxy.Exchange{Client: v}.Client }
func _(v string) string                     { return proxy.Exchange{UserAgent: v}.UserAgent }
func _(v string) string                     { return proxy.Exchange{ID: v}.ID }
func _(v error) error                       { return proxy.Exchange{Err: v}.Err }
func _(v *proxy.Refused) *proxy.Refused     { return proxy.Exchange{Limited: v}.Limited }
func _(v time.Duration) time.Duration       { return proxy.Exchange{Held: v}.Held }
func _(v bool) bool                         { return proxy.Exchange{Torn: v}.Torn }
func _(v bool) bool                         { return proxy.Exchange{Panicked: v}.Panicked }
func _(v *http.Request) *http.Request       { return proxy.Exchange{Request: v}.Request }
func _(v bool) bool                         { return proxy.Exchange{OwnLogin: v}.OwnLogin }
func _(v *access.Identity) *access.Identity { return proxy.Exchange{Identity: v}.Identity }
func _(v bool) bool                         { return proxy.Exchange{Login: v}.Login }

var _ proxy.Fallback
var _ = string(proxy.Fallback(""))

const _ = proxy.FallbackMaybe
const _ = proxy.FallbackNo
const _ = proxy.FallbackYes

var _ func(h http.Handler) http.Handler = proxy.FromMembers
var _ proxy.Handler

func _(v proxy.Store) proxy.Store { return proxy.Handler{Store: v}.Store }
func _(v proxy.Names) proxy.Names { return proxy.Handler{Names: v}.Names }
func _(v func(asked content.Ref) ([]content.Ref, error)) func(asked content.Ref) ([]content.Ref, error) {
	return proxy.Handler{Candidates: v}.Candidates
}
func _(v func(registry string) bool) func(registry string) bool {
	return proxy.Handler{DeniedIsMissing: v}.DeniedIsMissing
}
func _(v proxy.Memory) proxy.Memory           { return proxy.Handler{Memory: v}.Memory }
func _(v *proxy.Tunnels) *proxy.Tunnels       { return proxy.Handler{Tunnels: v}.Tunnels }
func _(v proxy.LoginMapper) proxy.LoginMapper { return proxy.Handler{Stead: v}.Stead }
func _(v func(tag content.Ref) bool) func(tag content.Ref) bool {
	return proxy.Handler{Frozen: v}.Frozen
}
func _(v func(client *access.Identity, repo content.Ref) bool) func(client *access.Identity, repo content.Ref) bool {
	return proxy.Handler{Exempt: v}.Exempt
}
func _(v func(client *access.Identity, registry string) string) func(client *access.Identity, registry string) string {
	return proxy.Handler{ShareOf: v}.ShareOf
}
func _(v func(tag content.Ref) (endpoint string)) func(tag content.Ref) (endpoint string) {
	return proxy.Handler{AnsweredBy: v}.AnsweredBy
}
func _(v func(registry string, site content.Requester) (left int, limit int, window time.Duration)) func(registry string, site content.Requester) (left int, limit int, window time.Duration) {
	return proxy.Handler{PullsLeft: v}.PullsLeft
}
func _(v *access.Guard) *access.Guard { return proxy.Handler{Guard: v}.Guard }
func _(v *proxy.Pushes) *proxy.Pushes { return proxy.Handler{Pushes: v}.Pushes }
func _(v func(ctx context.Context, r *http.Request, blob content.Ref) string) func(ctx context.Context, r *http.Request, blob content.Ref) string {
	return proxy.Handler{Direct: v}.Direct
}
func _(v content.DeltaSource) content.DeltaSource { return proxy.Handler{Deltas: v}.Deltas }
func _(v func(ctx context.Context, registry string) error) func(ctx context.Context, registry string) error {
	return proxy.Handler{CheckLogin: v}.CheckLogin
}
func _(v string) string                                               { return proxy.Handler{ID: v}.ID }
func _(v time.Duration) time.Duration                                 { return proxy.Handler{Hold: v}.Hold }
func _(v *zap.Logger) *zap.Logger                                     { return proxy.Handler{Log: v}.Log }
func _(v func(proxy.Exchange)) func(proxy.Exchange)                   { return proxy.Handler{Observe: v}.Observe }
func _(v *proxy.Handler) func(w http.ResponseWriter, r *http.Request) { return v.ServeHTTP }

var _ func(l net.Listener, perClient int, log *zap.Logger) net.Listener = proxy.Limit
var _ func(l net.Listener, perClient int, isExempt func(netip.Addr) bool, log *zap.Logger) net.Listener = proxy.LimitExcept
var _ func(ctx context.Context, network string, addr string) (net.Listener, error) = proxy.Listen
var _ proxy.LoginMapper

type implproxyLoginMapper struct{}

func (implproxyLoginMapper) Advice(r *http.Request, registry string, client string) string { panic(0) }
func (implproxyLoginMapper) Login(r *http.Request, registry string) (l content.Login, ok bool, err error) {
	panic(0)
}

var _ proxy.LoginMapper = implproxyLoginMapper{}
var _ proxy.Members

type implproxyMembers struct{}

func (implproxyMembers) Deleted(ctx context.Context, repo content.Ref, path string) { panic(0) }
func (implproxyMembers) Forward(member string, w http.ResponseWriter, r *http.Request) error {
	panic(0)
}
func (implproxyMembers) Order(repo content.Ref) []string                            { panic(0) }
func (implproxyMembers) Repositories(ctx context.Context, registry string) []string { panic(0) }
func (implproxyMembers) Self() string                                               { panic(0) }
func (implproxyMembers) Stored(ctx context.Context, name content.Ref) error         { panic(0) }
func (implproxyMembers) Storing(name content.Ref)                                   { panic(0) }

var _ proxy.Members = implproxyMembers{}
var _ proxy.Memory

type implproxyMemory struct{}

func (implproxyMemory) Hint(key string) string                         { panic(0) }
func (implproxyMemory) LeaveHint(key string, word string)              { panic(0) }
func (implproxyMemory) Sure(ctx context.Context, ref content.Ref) bool { panic(0) }

var _ proxy.Memory = implproxyMemory{}
var _ proxy.Names

func _(v map[string]proxy.Upstream) map[string]proxy.Upstream {
	return proxy.Names{Upstreams: v}.Upstreams
}
func _(v string) string                                                            { return proxy.Names{Default: v}.Default }
func _(v map[string]string) map[string]string                                      { return proxy.Names{Hosts: v}.Hosts }
func _(v map[string]string) map[string]string                                      { return proxy.Names{Forward: v}.Forward }
func _(v bool) bool                                                                { return proxy.Names{Any: v}.Any }
func _(v bool) bool                                                                { return proxy.Names{Imported: v}.Imported }
func _(v *proxy.Names) func(name string) (registry string, repo string, err error) { return v.Image }

var _ func() *proxy.RecentPushes = proxy.NewRecentPushes
var _ func(certificate func(host string) (*tls.Certificate, error)) *proxy.Tunnels = proxy.NewTunnels
var _ proxy.PushStore

type implproxyPushStore struct{}

func (implproxyPushStore) DeletePushed(ctx context.Context, ref content.Ref) error { panic(0) }
func (implproxyPushStore) Having(blob content.Digest) []content.Ref                { panic(0) }
func (implproxyPushStore) KeepForPush(ctx context.Context, blob content.Ref) error { panic(0) }
func (implproxyPushStore) Mount(ctx context.Context, from content.Ref, to content.Ref) error {
	panic(0)
}
func (implproxyPushStore) Push(ctx context.Context, p cache.Push) (cache.Pushed, error) { panic(0) }
func (implproxyPushStore) Repositories(registry string) []string                        { panic(0) }
func (implproxyPushStore) StartUpload(repo content.Ref, algorithm string) (*cache.Upload, error) {
	panic(0)
}
func (implproxyPushStore) Upload(id string) *cache.Upload { panic(0) }

var _ proxy.PushStore = implproxyPushStore{}
var _ proxy.Pushes

func _(v proxy.PushStore) proxy.PushStore { return proxy.Pushes{Store: v}.Store }
func _(v []string) []string               { return proxy.Pushes{Hosted: v}.Hosted }
func _(v func(registry string) error) func(registry string) error {
	return proxy.Pushes{Takes: v}.Takes
}
func _(v func(registry string) bool) func(registry string) bool { return proxy.Pushes{Gaps: v}.Gaps }
func _(v bool) bool                                             { return proxy.Pushes{Sparse: v}.Sparse }
func _(v *proxy.RecentPushes) *proxy.RecentPushes               { return proxy.Pushes{Recent: v}.Recent }
func _(v proxy.Members) proxy.Members                           { return proxy.Pushes{Members: v}.Members }
func _(v bool) bool                                             { return proxy.Pushes{Shared: v}.Shared }

var _ proxy.RecentPushes
var _ func() (all []proxy.Refused) = proxy.Refusals
var _ proxy.Refused

func _(v string) string                 { return proxy.Refused{Client: v}.Client }
func _(v proxy.Fallback) proxy.Fallback { return proxy.Refused{Fallback: v}.Fallback }

var _ func(h http.Handler, log *zap.Logger) *http.Server = proxy.Server
var _ proxy.Stead

type implproxyStead struct{}

func (implproxyStead) Advice(r *http.Request, registry string, client string) string { panic(0) }
func (implproxyStead) Login(r *http.Request, registry string) (l content.Login, ok bool, err error) {
	panic(0)
}

var _ proxy.Stead = implproxyStead{}
var _ proxy.Store

type implproxyStore struct{}

func (implproxyStore) Open(ctx context.Context, ref content.Ref, want content.Want) (*cache.Blob, error) {
	panic(0)
}
func (implproxyStore) Stat(ctx context.Context, ref content.Ref) (cache.Found, error) { panic(0) }

var _ proxy.Store = implproxyStore{}
var _ proxy.Tunnels

func _(v *proxy.Tunnels) func() net.Listener { return v.Listener }

var _ proxy.Upstream

func _(v bool) bool { return proxy.Upstream{Library: v}.Library }
func _(v bool) bool { return proxy.Upstream{Prefix: v}.Prefix }
func _(v bool) bool { return proxy.Upstream{Callers: v}.Callers }
func _(v bool) bool { return proxy.Upstream{Virtual: v}.Virtual }
func _(v bool) bool { return proxy.Upstream{CallersIfDown: v}.CallersIfDown }
