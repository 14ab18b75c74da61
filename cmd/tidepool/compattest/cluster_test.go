// Every exported identifier of github.com/tidepool-oci/tidepool/cluster, used as another program may.
package compattest

import (
	context "context"
	tls "crypto/tls"
	memberlist "github.com/hashicorp/memberlist"
	cache "github.com/tidepool-oci/tidepool/cache"
	content "github.com/tidepool-oci/tidepool/cache/content"
	cluster "github.com/tidepool-oci/tidepool/cluster"
	membership "github.com/tidepool-oci/tidepool/cluster/membership"
	zap "go.uber.org/zap"
	net "net"
	http "net/http"
	netip "net/netip"
	atomic "sync/atomic"
	time "time"
)

var _ func(addr string) error = cluster.CheckAdvertise
var _ func(label string) error = cluster.CheckLabel
var _ func(name string) error = cluster.CheckName
var _ func(seed string) error = cluster.CheckSeed
var _ cluster.ClaimOptions

func _(v *cluster.Copies) *cluster.Copies { return cluster.ClaimOptions{Copies: v}.Copies }
func _(v int) int                         { return cluster.ClaimOptions{Count: v}.Count }
func _(v func(registry string) bool) func(registry string) bool {
	return cluster.ClaimOptions{Hosted: v}.Hosted
}
func _(v func(registry string) bool) func(registry string) bool {
	return cluster.ClaimOptions{Takes: v}.Takes
}
func _(v bool) bool     { return cluster.ClaimOptions{Expects: v}.Expects }
func _(v func()) func() { return cluster.ClaimOptions{Announce: v}.Announce }
func _(v func(registry string) bool) func(registry string) bool {
	return cluster.ClaimOptions{InBucket: v}.InBucket
}
func _(v func() bool) func() bool { return cluster.ClaimOptions{Seeking: v}.Seeking }
func _(v func() (addr string)) func() (addr string) {
	return cluster.ClaimOptions{Namesake: v}.Namesake
}
func _(v *zap.Logger) *zap.Logger { return cluster.ClaimOptions{Log: v}.Log }

var _ cluster.ClaimStatus

func _(v int) int     { return cluster.ClaimStatus{Copies: v}.Copies }
func _(v int) int     { return cluster.ClaimStatus{Least: v}.Least }
func _(v int) int     { return cluster.ClaimStatus{Degraded: v}.Degraded }
func _(v bool) bool   { return cluster.ClaimStatus{Older: v}.Older }
func _(v error) error { return cluster.ClaimStatus{Blocked: v}.Blocked }
func _(v []cluster.MissingMember) []cluster.MissingMember {
	return cluster.ClaimStatus{Missing: v}.Missing
}
func _(v []cluster.TagConflict) []cluster.TagConflict {
	return cluster.ClaimStatus{Conflicts: v}.Conflicts
}

var _ cluster.Claims

func _(v *cluster.Claims) func(ctx context.Context, repo content.Ref, path string) [][]byte {
	return v.Ask
}
func _(v *cluster.Claims) func(ctx context.Context, repo content.Ref) error { return v.Await }
func _(v *cluster.Claims) func(repo content.Ref) error                      { return v.Blocked }
func _(v *cluster.Claims) func(ctx context.Context, repo content.Ref, decide func(cache.Change) error) error {
	return v.Change
}
func _(v *cluster.Claims) func(ctx context.Context) error                          { return v.Compared }
func _(v *cluster.Claims) func() error                                             { return v.Complete }
func _(v *cluster.Claims) func(registry string) bool                               { return v.Decides }
func _(v *cluster.Claims) func(ctx context.Context, repo content.Ref, path string) { return v.Deleted }
func _(v *cluster.Claims) func(ctx context.Context, repo content.Ref, path string, at time.Time) bool {
	return v.DeletedUpTo
}
func _(v *cluster.Claims) func(name string, w http.ResponseWriter, req *http.Request) error {
	return v.Forward
}
func _(v *cluster.Claims) func(ctx context.Context, repo content.Ref)         { return v.Learn }
func _(v *cluster.Claims) func(name string, disk string, version uint64)      { return v.Lose }
func _(v *cluster.Claims) func(ctx context.Context, store *cache.Cache)       { return v.Open }
func _(v *cluster.Claims) func(repo content.Ref) (names []string)             { return v.Order }
func _(v *cluster.Claims) func(repo content.Ref) bool                         { return v.Owns }
func _(v *cluster.Claims) func() error                                        { return v.Ready }
func _(v *cluster.Claims) func(ctx context.Context)                           { return v.Refresh }
func _(v *cluster.Claims) func(ctx context.Context, registry string) []string { return v.Repositories }
func _(v *cluster.Claims) func(ctx context.Context, registry string, last string, n int) []string {
	return v.RepositoriesAfter
}
func _(v *cluster.Claims) func()                                            { return v.Run }
func _(v *cluster.Claims) func() string                                     { return v.Self }
func _(v *cluster.Claims) func() (s cluster.ClaimStatus, ok bool)           { return v.Status }
func _(v *cluster.Claims) func(ctx context.Context, blob content.Ref) error { return v.StoreBlob }
func _(v *cluster.Claims) func(ctx context.Context, name content.Ref) error { return v.Stored }
func _(v *cluster.Claims) func(name content.Ref)                            { return v.Storing }

var _ cluster.Comparison

func _(v *cluster.Router) *cluster.Router     { return cluster.Comparison{Router: v}.Router }
func _(v cluster.PushStore) cluster.PushStore { return cluster.Comparison{Store: v}.Store }
func _(v func() <-chan struct{}) func() <-chan struct{} {
	return cluster.Comparison{Changed: v}.Changed
}
func _(v func()) func()                                       { return cluster.Comparison{Announce: v}.Announce }
func _(v *zap.Logger) *zap.Logger                             { return cluster.Comparison{Log: v}.Log }
func _(v *cluster.Comparison) func() <-chan struct{}          { return v.Done }
func _(v *cluster.Comparison) func(ctx context.Context) error { return v.Run }

var _ cluster.Copies

func _(v *cluster.Router) *cluster.Router                                        { return cluster.Copies{Router: v}.Router }
func _(v cluster.Holder) cluster.Holder                                          { return cluster.Copies{Store: v}.Store }
func _(v func() <-chan struct{}) func() <-chan struct{}                          { return cluster.Copies{Changed: v}.Changed }
func _(v time.Duration) time.Duration                                            { return cluster.Copies{Settle: v}.Settle }
func _(v *zap.Logger) *zap.Logger                                                { return cluster.Copies{Log: v}.Log }
func _(v *cluster.Copies) func(ctx context.Context) (accepted int, all bool)     { return v.HandOver }
func _(v *cluster.Copies) func(ref content.Ref, d content.Desc, k cache.Keeping) { return v.Landed }
func _(v *cluster.Copies) func(ref content.Ref, d content.Desc, asOf time.Time)  { return v.Named }
func _(v *cluster.Copies) func(ctx context.Context) error                        { return v.Run }
func _(v *cluster.Copies) func() cluster.CopyStats                               { return v.Stats }
func _(v *cluster.Copies) func(ctx context.Context, name content.Ref) error      { return v.StorePushed }

const _ = cluster.CopyHeader

var _ cluster.CopyReceiver

func _(v cluster.Keeper) cluster.Keeper                 { return cluster.CopyReceiver{Store: v}.Store }
func _(v int64) int64                                   { return cluster.CopyReceiver{Rate: v}.Rate }
func _(v func(p cache.Pin) bool) func(p cache.Pin) bool { return cluster.CopyReceiver{Unpin: v}.Unpin }
func _(v *zap.Logger) *zap.Logger                       { return cluster.CopyReceiver{Log: v}.Log }
func _(v func() bool) func() bool                       { return cluster.CopyReceiver{Leaving: v}.Leaving }

var _ cluster.CopyStats

func _(v uint64) uint64 { return cluster.CopyStats{Behind: v}.Behind }
func _(v uint64) uint64 { return cluster.CopyStats{Repaired: v}.Repaired }
func _(v uint64) uint64 { return cluster.CopyStats{Handed: v}.Handed }
func _(v uint64) uint64 { return cluster.CopyStats{Pins: v}.Pins }
func _(v uint64) uint64 { return cluster.CopyStats{Bytes: v}.Bytes }
func _(v uint64) uint64 { return cluster.CopyStats{Failed: v}.Failed }
func _(v uint64) uint64 { return cluster.CopyStats{Rounds: v}.Rounds }

const _ = cluster.DefaultPort

var _ cluster.Deltas

func _(v *cluster.Router) *cluster.Router         { return cluster.Deltas{Router: v}.Router }
func _(v content.DeltaSource) content.DeltaSource { return cluster.Deltas{Sender: v}.Sender }
func _(v func(context.Context, content.Ref) content.Earlier) func(context.Context, content.Ref) content.Earlier {
	return cluster.Deltas{Earlier: v}.Earlier
}
func _(v func(registry string) bool) func(registry string) bool {
	return cluster.Deltas{Hosted: v}.Hosted
}
func _(v *cluster.Deltas) func(ctx context.Context, layer content.Ref) (e content.Earlier) {
	return v.EarlierLayers
}
func _(v *cluster.Deltas) func(ctx context.Context, delta content.Delta, wait bool) (content.Desc, error) {
	return v.FindDelta
}
func _(v *cluster.Deltas) func(ctx context.Context, delta content.Delta, want content.Want) (content.Answer, error) {
	return v.OpenDelta
}
func _(v *cluster.Deltas) func(ctx context.Context, layer content.Ref, want content.Want) (content.Answer, error) {
	return v.OpenStored
}

var _ cluster.Doing

func _(v int64) int64                         { return cluster.Doing{Busy: v}.Busy }
func _(v int64) int64                         { return cluster.Doing{Disk: v}.Disk }
func _(v int64) int64                         { return cluster.Doing{Budget: v}.Budget }
func _(v time.Time) time.Time                 { return cluster.Doing{Now: v}.Now }
func _(v string) string                       { return cluster.Doing{DiskError: v}.DiskError }
func _(v string) string                       { return cluster.Doing{Offline: v}.Offline }
func _(v []cluster.Rollout) []cluster.Rollout { return cluster.Doing{Rollouts: v}.Rollouts }

const _ = cluster.Draining
const _ = cluster.Dropped

var _ error = cluster.ErrEarlierVersion
var _ error = cluster.ErrStranger
var _ cluster.Event

func _(v membership.EventKind) membership.EventKind { return cluster.Event{Kind: v}.Kind }
func _(v string) string                             { return cluster.Event{From: v}.From }
func _(v time.Time) time.Time                       { return cluster.Event{At: v}.At }
func _(v content.Ref) content.Ref                   { return cluster.Event{Ref: v}.Ref }
func _(v []content.Digest) []content.Digest         { return cluster.Event{Digests: v}.Digests }
func _(v time.Time) time.Time                       { return cluster.Event{AsOf: v}.AsOf }
func _(v string) string                             { return cluster.Event{Of: v}.Of }
func _(v []byte) []byte                             { return cluster.Event{Body: v}.Body }

var _ cluster.EventKind
var _ = uint8(cluster.EventKind(0))
var _ cluster.EventStats

func _(v uint64) uint64 { return cluster.EventStats{Sent: v}.Sent }
func _(v uint64) uint64 { return cluster.EventStats{Received: v}.Received }
func _(v uint64) uint64 { return cluster.EventStats{Dropped: v}.Dropped }
func _(v uint64) uint64 { return cluster.EventStats{Refused: v}.Refused }

var _ func(ctx context.Context, file string, current [][]byte, onError func(error), apply ...func([][]byte) error) = cluster.FollowSecrets
var _ cluster.Heat

func _(v func() *cluster.View) func() *cluster.View     { return cluster.Heat{View: v}.View }
func _(v func() time.Time) func() time.Time             { return cluster.Heat{Now: v}.Now }
func _(v *cluster.Heat) func(served func() uint64)      { return v.Follow }
func _(v *cluster.Heat) func(member string, work int64) { return v.Hear }
func _(v *cluster.Heat) func() int64                    { return v.Work }
func _(v *cluster.Heat) func(d content.Digest) bool     { return v.Worth }

var _ func(member string, owner string) string = cluster.HeldFor
var _ cluster.Holder

type implclusterHolder struct{}

func (implclusterHolder) Inventory(skip int, n int) (objects []cache.StoredObject, more bool) {
	panic(0)
}
func (implclusterHolder) Names(fn func(ref content.Ref, d content.Desc, asOf time.Time)) { panic(0) }
func (implclusterHolder) Pins() []cache.Pin                                              { panic(0) }
func (implclusterHolder) Rank(d content.Digest, hotCopy bool)                            { panic(0) }
func (implclusterHolder) Unpin(owner string, ref content.Ref) (bool, error)              { panic(0) }

var _ cluster.Holder = implclusterHolder{}
var _ func(p cluster.PinnedAt) (member string, owner string) = cluster.HomeOf
var _ cluster.Hotspots

func _(v func() *cluster.View) func() *cluster.View         { return cluster.Hotspots{View: v}.View }
func _(v func() time.Time) func() time.Time                 { return cluster.Hotspots{Now: v}.Now }
func _(v *cluster.Hotspots) func(served func() uint64)      { return v.Follow }
func _(v *cluster.Hotspots) func(member string, work int64) { return v.Hear }
func _(v *cluster.Hotspots) func() int64                    { return v.Work }
func _(v *cluster.Hotspots) func(d content.Digest) bool     { return v.Worth }

var _ func(name string, secrets [][]byte) (*cluster.Identity, error) = cluster.Identify
var _ func(name string, p cluster.TLSFiles) (*cluster.Identity, error) = cluster.IdentifyBy
var _ func(label string, name string, secrets [][]byte) (*cluster.Identity, error) = cluster.IdentifyIn
var _ cluster.Identity

func _(v *cluster.Identity) func(member string) *tls.Config { return v.Client }
func _(v *cluster.Identity) func(secrets [][]byte) error    { return v.Follow }
func _(v *cluster.Identity) func(ctx context.Context, p membership.TLSFiles, onError func(error)) {
	return v.FollowPapers
}
func _(v *cluster.Identity) func(ctx context.Context, p membership.TLSFiles, onError func(error)) {
	return v.FollowTLSFiles
}
func _(v *cluster.Identity) func(cs *tls.ConnectionState) (string, error) { return v.Member }
func _(v *cluster.Identity) func() string                                 { return v.Name }
func _(v *cluster.Identity) func() *tls.Config                            { return v.Server }

var _ func(owner string) bool = cluster.IsPushed
var _ func(ctx context.Context, o cluster.Options) (*cluster.Members, error) = cluster.Join

const _ = cluster.Joining

var _ cluster.Keeper

type implclusterKeeper struct{}

func (implclusterKeeper) Holds(content.Digest) bool                             { panic(0) }
func (implclusterKeeper) Learn(ref content.Ref, d content.Desc, asOf time.Time) { panic(0) }
func (implclusterKeeper) Open(ctx context.Context, ref content.Ref, want content.Want) (*cache.Blob, error) {
	panic(0)
}
func (implclusterKeeper) Pin(ctx context.Context, p cache.Pin) error                     { panic(0) }
func (implclusterKeeper) Pins() []cache.Pin                                              { panic(0) }
func (implclusterKeeper) PinsIn(scope content.Ref) []cache.Pin                           { panic(0) }
func (implclusterKeeper) Rank(d content.Digest, hotCopy bool)                            { panic(0) }
func (implclusterKeeper) Room() float64                                                  { panic(0) }
func (implclusterKeeper) Stat(ctx context.Context, ref content.Ref) (cache.Found, error) { panic(0) }

var _ cluster.Keeper = implclusterKeeper{}
var _ func(ref content.Ref) uint64 = cluster.KeyOf

const _ = cluster.Limited
const _ = cluster.MaxWeight

var _ cluster.Member

func _(v string) string                     { return cluster.Member{Name: v}.Name }
func _(v string) string                     { return cluster.Member{Addr: v}.Addr }
func _(v string) string                     { return cluster.Member{Zone: v}.Zone }
func _(v int) int                           { return cluster.Member{Weight: v}.Weight }
func _(v membership.State) membership.State { return cluster.Member{State: v}.State }
func _(v string) string                     { return cluster.Member{Version: v}.Version }
func _(v bool) bool                         { return cluster.Member{Pushes: v}.Pushes }
func _(v bool) bool                         { return cluster.Member{Claims: v}.Claims }

var _ cluster.Members

func _(v *cluster.Members) func() <-chan struct{}          { return v.Changed }
func _(v *cluster.Members) func() error                    { return v.Close }
func _(v *cluster.Members) func(secrets [][]byte) error    { return v.Follow }
func _(v *cluster.Members) func(ctx context.Context) error { return v.Leave }
func _(v *cluster.Members) func() map[string]time.Time     { return v.Lost }
func _(v *cluster.Members) func() (addr string)            { return v.Namesake }
func _(v *cluster.Members) func(name string)               { return v.Refresh }
func _(v *cluster.Members) func() bool                     { return v.Seeking }
func _(v *cluster.Members) func()                          { return v.SetPushes }
func _(v *cluster.Members) func(s membership.State)        { return v.SetState }
func _(v *cluster.Members) func() membership.Stats         { return v.Stats }
func _(v *cluster.Members) func(e membership.Event)        { return v.Tell }
func _(v *cluster.Members) func() error                    { return v.Trouble }
func _(v *cluster.Members) func() *membership.View         { return v.View }

var _ cluster.MissingMember

func _(v string) string       { return cluster.MissingMember{Name: v}.Name }
func _(v string) string       { return cluster.MissingMember{Disk: v}.Disk }
func _(v uint64) uint64       { return cluster.MissingMember{Version: v}.Version }
func _(v time.Time) time.Time { return cluster.MissingMember{Since: v}.Since }
func _(v time.Time) time.Time { return cluster.MissingMember{Until: v}.Until }
func _(v bool) bool           { return cluster.MissingMember{Replaced: v}.Replaced }

const _ = cluster.Moved

var _ func(host string) string = cluster.NameOn
var _ func(o cluster.ClaimOptions) *cluster.Claims = cluster.NewClaims
var _ func(members []cluster.Member) *cluster.Ring = cluster.NewRing
var _ cluster.Options

func _(v string) string                 { return cluster.Options{Name: v}.Name }
func _(v string) string                 { return cluster.Options{Bind: v}.Bind }
func _(v string) string                 { return cluster.Options{Advertise: v}.Advertise }
func _(v [][]byte) [][]byte             { return cluster.Options{Secrets: v}.Secrets }
func _(v string) string                 { return cluster.Options{Cluster: v}.Cluster }
func _(v string) string                 { return cluster.Options{Label: v}.Label }
func _(v []netip.Prefix) []netip.Prefix { return cluster.Options{Networks: v}.Networks }
func _(v []string) []string             { return cluster.Options{Join: v}.Join }
func _(v string) string                 { return cluster.Options{PeerAddr: v}.PeerAddr }
func _(v string) string                 { return cluster.Options{Zone: v}.Zone }
func _(v int) int                       { return cluster.Options{Weight: v}.Weight }
func _(v string) string                 { return cluster.Options{Version: v}.Version }
func _(v bool) bool                     { return cluster.Options{Claims: v}.Claims }
func _(v func(ctx context.Context, e membership.Event)) func(ctx context.Context, e membership.Event) {
	return cluster.Options{Heard: v}.Heard
}
func _(v time.Duration) time.Duration               { return cluster.Options{Rejoin: v}.Rejoin }
func _(v memberlist.Transport) memberlist.Transport { return cluster.Options{Transport: v}.Transport }
func _(v func(ctx context.Context, host string) ([]netip.Addr, error)) func(ctx context.Context, host string) ([]netip.Addr, error) {
	return cluster.Options{Lookup: v}.Lookup
}
func _(v *zap.Logger) *zap.Logger { return cluster.Options{Log: v}.Log }

var _ func(p cache.Pin) string = cluster.OwnerOf
var _ cluster.Papers

func _(v string) string                          { return cluster.Papers{Cert: v}.Cert }
func _(v string) string                          { return cluster.Papers{Key: v}.Key }
func _(v string) string                          { return cluster.Papers{CA: v}.CA }
func _(v *cluster.Papers) func() (string, error) { return v.NameIn }

var _ cluster.Peer

func _(v cluster.Store) cluster.Store                                { return cluster.Peer{Store: v}.Store }
func _(v *cluster.Identity) *cluster.Identity                        { return cluster.Peer{Identity: v}.Identity }
func _(v *cluster.Traffic) *cluster.Traffic                          { return cluster.Peer{Traffic: v}.Traffic }
func _(v *cluster.Hotspots) *cluster.Hotspots                        { return cluster.Peer{Heat: v}.Heat }
func _(v *cluster.Sharing) *cluster.Sharing                          { return cluster.Peer{Sharing: v}.Sharing }
func _(v *cluster.CopyReceiver) *cluster.CopyReceiver                { return cluster.Peer{Taker: v}.Taker }
func _(v *cluster.Claims) *cluster.Claims                            { return cluster.Peer{Claims: v}.Claims }
func _(v *cluster.Deltas) *cluster.Deltas                            { return cluster.Peer{Deltas: v}.Deltas }
func _(v http.Handler) http.Handler                                  { return cluster.Peer{Clients: v}.Clients }
func _(v http.Handler) http.Handler                                  { return cluster.Peer{Operators: v}.Operators }
func _(v func() cluster.Doing) func() cluster.Doing                  { return cluster.Peer{Doing: v}.Doing }
func _(v *zap.Logger) *zap.Logger                                    { return cluster.Peer{Log: v}.Log }
func _(v *cluster.Peer) func(w http.ResponseWriter, r *http.Request) { return v.ServeHTTP }
func _(v *cluster.Peer) func() *http.Server                          { return v.Server }

var _ cluster.PinnedAt

func _(v cache.Pin) cache.Pin                       { return cluster.PinnedAt{Pin: v}.Pin }
func _(v string) string                             { return cluster.PinnedAt{Member: v}.Member }
func _(v int) int                                   { return cluster.PinnedAt{Scope: v}.Scope }
func _(v *cluster.PinnedAt) func() (n int64)        { return v.Bytes }
func _(v *cluster.PinnedAt) func() error            { return v.Check }
func _(v *cluster.PinnedAt)                         { _ = v.Contents }
func _(v *cluster.PinnedAt) func() []content.Digest { return v.Digests }
func _(v *cluster.PinnedAt) func() bool             { return v.IsPushed }
func _(v *cluster.PinnedAt) func() bool             { return v.IsUnused }
func _(v *cluster.PinnedAt) func() content.Digest   { return v.Manifest }

var _ func() string = cluster.ProcessName

const _ = cluster.Purged

var _ cluster.PushStore

type implclusterPushStore struct{}

func (implclusterPushStore) HearPushChange(cache.PushChange) (removed bool, err error) { panic(0) }
func (implclusterPushStore) Hint(key string) string                                    { panic(0) }
func (implclusterPushStore) LeaveHint(key string, word string)                         { panic(0) }
func (implclusterPushStore) PushChanges(since time.Time, n int) []cache.PushChange     { panic(0) }

var _ cluster.PushStore = implclusterPushStore{}
var _ func(file string) ([][]byte, error) = cluster.ReadSecrets

const _ = cluster.Ready

var _ cluster.Remotes

func _(v *cluster.Identity) *cluster.Identity { return cluster.Remotes{Identity: v}.Identity }
func _(v func(ctx context.Context, network string, addr string) (net.Conn, error)) func(ctx context.Context, network string, addr string) (net.Conn, error) {
	return cluster.Remotes{Dial: v}.Dial
}
func _(v *cluster.Traffic) *cluster.Traffic       { return cluster.Remotes{Traffic: v}.Traffic }
func _(v *cluster.Hotspots) *cluster.Hotspots     { return cluster.Remotes{Heat: v}.Heat }
func _(v func(member string)) func(member string) { return cluster.Remotes{Refused: v}.Refused }
func _(v time.Duration) time.Duration             { return cluster.Remotes{MinTimeout: v}.MinTimeout }
func _(v string) string                           { return cluster.Remotes{Zone: v}.Zone }
func _(v *cluster.Remotes) func(ctx context.Context, m cluster.Member, method string, path string, body []byte) (status int, answer []byte, err error) {
	return v.AskOperator
}
func _(v *cluster.Remotes) func() error { return v.Close }
func _(v *cluster.Remotes) func(ctx context.Context, v *cluster.View) map[string]cluster.Doing {
	return v.Doing
}
func _(v *cluster.Remotes) func() map[string]uint64                { return v.Exclusions }
func _(v *cluster.Remotes) func(members map[string]cluster.Member) { return v.Keep }
func _(v *cluster.Remotes) func() map[string]uint64                { return v.LeftAlone }
func _(v *cluster.Remotes) func(ctx context.Context, m cluster.Member, method string, path string, body []byte) (*http.Response, error) {
	return v.OrderOperator
}
func _(v *cluster.Remotes) func(ctx context.Context, v *cluster.View, scopes []content.Ref) (pins []cluster.PinnedAt, silent []string) {
	return v.Pinned
}

var _ cluster.Ring

func _(v *cluster.Ring) func() []membership.Member { return v.All }
func _(v *cluster.Ring) func(key uint64, n int, allowed func(membership.Member) bool) []membership.Member {
	return v.Among
}
func _(v *cluster.Ring) func() []membership.Member                  { return v.Members }
func _(v *cluster.Ring) func(key uint64, n int) []membership.Member { return v.Owners }
func _(v *cluster.Ring) func() map[string]float64                   { return v.Shares }

var _ cluster.Rollout

func _(v string) string { return cluster.Rollout{Registry: v}.Registry }
func _(v string) string { return cluster.Rollout{Repo: v}.Repo }
func _(v string) string { return cluster.Rollout{Digest: v}.Digest }
func _(v int64) int64   { return cluster.Rollout{Size: v}.Size }
func _(v int) int       { return cluster.Rollout{Complete: v}.Complete }
func _(v int) int       { return cluster.Rollout{Receiving: v}.Receiving }

var _ cluster.Router

func _(v func() *cluster.View) func() *cluster.View { return cluster.Router{View: v}.View }
func _(v *cluster.Remotes) *cluster.Remotes         { return cluster.Router{Remotes: v}.Remotes }
func _(v content.Source) content.Source             { return cluster.Router{Next: v}.Next }
func _(v *cluster.Sharing) *cluster.Sharing         { return cluster.Router{Sharing: v}.Sharing }
func _(v func(registry string) bool) func(registry string) bool {
	return cluster.Router{Alone: v}.Alone
}
func _(v int) int                                                         { return cluster.Router{Replicas: v}.Replicas }
func _(v int64) int64                                                     { return cluster.Router{RepairRate: v}.RepairRate }
func _(v *zap.Logger) *zap.Logger                                         { return cluster.Router{Log: v}.Log }
func _(v func(content.Ref) bool) func(content.Ref) bool                   { return cluster.Router{IsPinned: v}.IsPinned }
func _(v *cluster.Router) func(ctx context.Context, path string) [][]byte { return v.AskAll }
func _(v *cluster.Router) func(ctx context.Context, repo content.Ref, path string) [][]byte {
	return v.AskHolders
}
func _(v *cluster.Router) func(ctx context.Context, repo content.Ref, path string) {
	return v.DeleteCopies
}
func _(v *cluster.Router) func(ctx context.Context, repo content.Ref, path string, at time.Time) (had bool) {
	return v.DeleteCopiesUpTo
}
func _(v *cluster.Router) func(name string, w http.ResponseWriter, req *http.Request) (err error) {
	return v.Forward
}
func _(v *cluster.Router) func(ref content.Ref) cache.Keeping  { return v.Keep }
func _(v *cluster.Router) func(ref content.Ref, member string) { return v.Lied }
func _(v *cluster.Router) func(ctx context.Context, ref content.Ref, want content.Want) (content.Answer, error) {
	return v.Open
}
func _(v *cluster.Router) func(repo content.Ref) (names []string) { return v.Order }
func _(v *cluster.Router) func(ref content.Ref) bool              { return v.Owns }
func _(v *cluster.Router) func(ref content.Ref, member string)    { return v.ReportCorrupt }
func _(v *cluster.Router) func(ctx context.Context, ref content.Ref, want content.Want) (content.Answer, error) {
	return v.Resolve
}
func _(v *cluster.Router) func() cluster.RouterStats { return v.Stats }

var _ cluster.RouterStats

func _(v uint64) uint64 { return cluster.RouterStats{Asked: v}.Asked }
func _(v uint64) uint64 { return cluster.RouterStats{Told: v}.Told }
func _(v uint64) uint64 { return cluster.RouterStats{Silent: v}.Silent }
func _(v uint64) uint64 { return cluster.RouterStats{Held: v}.Held }
func _(v uint64) uint64 { return cluster.RouterStats{Spilt: v}.Spilt }
func _(v uint64) uint64 { return cluster.RouterStats{Hub: v}.Hub }

var _ cluster.Sharing

func _(v func() *cluster.View) func() *cluster.View      { return cluster.Sharing{View: v}.View }
func _(v cluster.Store) cluster.Store                    { return cluster.Sharing{Store: v}.Store }
func _(v *cluster.Traffic) *cluster.Traffic              { return cluster.Sharing{Traffic: v}.Traffic }
func _(v *zap.Logger) *zap.Logger                        { return cluster.Sharing{Log: v}.Log }
func _(v *cluster.Sharing) func() error                  { return v.Close }
func _(v *cluster.Sharing) func() map[content.Digest]int { return v.Receiving }
func _(v *cluster.Sharing) func() []cluster.Rollout      { return v.Rollouts }

var _ func(text string) string = cluster.Shorten
var _ cluster.State
var _ = uint8(cluster.State(0))

func _(v *cluster.State) func() string { return v.String }

var _ cluster.Stats

func _(v uint64) uint64                               { return cluster.Stats{Conflicts: v}.Conflicts }
func _(v uint64) uint64                               { return cluster.Stats{Rejoins: v}.Rejoins }
func _(v uint64) uint64                               { return cluster.Stats{Refused: v}.Refused }
func _(v uint64) uint64                               { return cluster.Stats{Streams: v}.Streams }
func _(v int) int                                     { return cluster.Stats{Health: v}.Health }
func _(v membership.EventStats) membership.EventStats { return cluster.Stats{Events: v}.Events }

var _ cluster.Store

type implclusterStore struct{}

func (implclusterStore) Open(ctx context.Context, ref content.Ref, want content.Want) (*cache.Blob, error) {
	panic(0)
}
func (implclusterStore) Stat(ctx context.Context, ref content.Ref) (cache.Found, error) { panic(0) }

var _ cluster.Store = implclusterStore{}
var _ cluster.TLSFiles

func _(v string) string                            { return cluster.TLSFiles{Cert: v}.Cert }
func _(v string) string                            { return cluster.TLSFiles{Key: v}.Key }
func _(v string) string                            { return cluster.TLSFiles{CA: v}.CA }
func _(v *cluster.TLSFiles) func() (string, error) { return v.NameIn }

var _ cluster.TagConflict

func _(v string) string       { return cluster.TagConflict{Tag: v}.Tag }
func _(v string) string       { return cluster.TagConflict{Kept: v}.Kept }
func _(v string) string       { return cluster.TagConflict{Other: v}.Other }
func _(v time.Time) time.Time { return cluster.TagConflict{At: v}.At }

var _ cluster.Taker

func _(v cluster.Keeper) cluster.Keeper                 { return cluster.Taker{Store: v}.Store }
func _(v int64) int64                                   { return cluster.Taker{Rate: v}.Rate }
func _(v func(p cache.Pin) bool) func(p cache.Pin) bool { return cluster.Taker{Unpin: v}.Unpin }
func _(v *zap.Logger) *zap.Logger                       { return cluster.Taker{Log: v}.Log }
func _(v func() bool) func() bool                       { return cluster.Taker{Leaving: v}.Leaving }

var _ cluster.Traffic

func _(v *cluster.Traffic) *atomic.Int64  { return &v.Busy }
func _(v *cluster.Traffic) *atomic.Uint64 { return &v.Sent }
func _(v *cluster.Traffic) *atomic.Uint64 { return &v.Received }
func _(v *cluster.Traffic) *atomic.Uint64 { return &v.Refused }
func _(v *cluster.Traffic) *atomic.Uint64 { return &v.FromOtherZones }

const _ = cluster.Unpinned

var _ cluster.View

func _(v string) string                     { return cluster.View{Self: v}.Self }
func _(v *membership.Ring) *membership.Ring { return cluster.View{Ring: v}.Ring }
func _(v map[string]membership.Member) map[string]membership.Member {
	return cluster.View{Members: v}.Members
}
func _(v uint64) uint64 { return cluster.View{Version: v}.Version }
