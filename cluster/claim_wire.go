package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptrace"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cluster/internal/roster"
)

// The protocol of claims has JSON documents. All requests but the first are a claimRequest.
//
//	POST /v1/roster    rosterDoc → rosterDoc   which members are there?
//	POST /v1/claim     → grant                 take entries of this repository under this number only
//	POST /v1/versions  → []cache.Version       which entries do you have?
//	POST /v1/entries   → entriesDoc            send these
//	POST /v1/copy                              store these entries, if there are any, and renew the lease
//	POST /v1/layers                            fetch the layers that your entries lack
//	POST /v1/repair    → repaired              claim the repository, and see that its owners have all of it
const (
	rosterPath   = "/v1/roster"
	claimPath    = "/v1/claim"
	versionsPath = "/v1/versions"
	entriesPath  = "/v1/entries"
	copyPath     = "/v1/copy"
	layersPath   = "/v1/layers"
	repairPath   = "/v1/repair"

	// entriesAtOnce is the number of entries in a request, and maxManifests the size of the manifests that come with them.
	entriesAtOnce, maxManifests = 100, 8 << 20
	// maxClaimDoc is the size of the largest document: the versions of a million entries.
	maxClaimDoc = 256 << 20
	// membersAtOnce is how many members are asked at the same time.
	membersAtOnce = 64
)

type claimRequest struct {
	Registry string `json:"registry"`
	Repo     string `json:"repo"`
	Number   uint64 `json:"number,omitempty"` // of the claim

	Wanted  []cache.Version `json:"wanted,omitempty"`
	Entries entriesDoc      `json:"entries,omitzero"`
	Layers  bool            `json:"layers,omitempty"` // the entries are stored only with their layers
	Copies  int             `json:"copies,omitempty"` // how many members keep the entries
	Sum     uint64          `json:"sum,omitempty"`    // of the sender's versions
}

func requestOf(repo content.Ref, number uint64) claimRequest {
	return claimRequest{Registry: repo.Registry, Repo: repo.Repo, Number: number}
}

func (q claimRequest) repo() (content.Ref, error) {
	return objectDoc{Registry: q.Registry, Repo: q.Repo, Kind: content.KindManifest.String()}.scope()
}

// grant is the answer to a claim.
type grant struct {
	Member   roster.ID                `json:"member"`
	Roster   uint64                   `json:"roster"`  // see Roster.Sum
	Granted  uint64                   `json:"granted"` // the number of the claim, or a higher one
	Sum      uint64                   `json:"sum"`     // of its versions; 0: it has none
	After    time.Time                `json:"after,omitzero"`
	Leases   map[string]time.Duration `json:"leases,omitempty"` // how long members may still answer; "": any member
	Draining bool                     `json:"draining,omitempty"`
}

// repaired is the answer to a repair.
type repaired struct {
	Number  uint64   `json:"number"`  // of the claim
	Keepers []string `json:"keepers"` // the members that have all entries and layers
}

type entriesDoc struct {
	Pins      []pinned        `json:"pins,omitempty"`
	Removals  []cache.Version `json:"removals,omitempty"`
	Manifests []manifestDoc   `json:"manifests,omitempty"`
}

type manifestDoc struct {
	Digest content.Digest `json:"digest"`
	Data   []byte         `json:"data"`
}

// docOf encodes entries, with their manifests unless these are chosen already.
func (c *Claims) docOf(e cache.Entries) (doc entriesDoc) {
	for _, p := range e.Pins {
		doc.Pins = append(doc.Pins, pinnedOf(p))
	}
	for _, x := range e.Removals {
		doc.Removals = append(doc.Removals, cache.Version{Owner: x.Owner, Tag: x.Ref.Tag, Digest: x.Ref.Digest, At: x.At, Removed: true})
	}
	if e.Manifests == nil {
		e.Manifests = c.replica.Manifests(e.Pins, maxManifests)
	}
	for d, data := range e.Manifests {
		doc.Manifests = append(doc.Manifests, manifestDoc{d, data})
	}
	return doc
}

// entries decodes doc. All entries must be those of pushed content in one repository.
func (doc entriesDoc) entries(repo content.Ref) (e cache.Entries, err error) {
	for _, x := range doc.Pins {
		p, err := x.pin()
		if err != nil || !IsPushed(p.Owner) || p.Ref.Repository() != repo || len(p.Parts) == 0 || p.Check() != nil {
			return e, errors.Join(errInvalidRequest, err)
		}
		e.Pins = append(e.Pins, p)
	}
	for _, v := range doc.Removals {
		if err := v.Name(repo).Check(); err != nil || !IsPushed(v.Owner) {
			return e, errors.Join(errInvalidRequest, err)
		}
		e.Removals = append(e.Removals, cache.Removal{Owner: v.Owner, Ref: v.Name(repo), At: v.At})
	}
	e.Manifests = map[content.Digest][]byte{}
	for _, m := range doc.Manifests {
		e.Manifests[m.Digest] = m.Data
	}
	return e, nil
}

// errOutbid means that a member has granted a later claim, or keeps no more copies.
var errOutbid = fmt.Errorf("another member has claimed the repository: %w", content.ErrUnchanged)

// serve answers a request of the protocol. It returns false for any other request.
func (c *Claims) serve(w http.ResponseWriter, r *http.Request, from string) bool {
	handle, known := claimHandlers[r.URL.Path]
	if c == nil || r.Method != http.MethodPost || !known && r.URL.Path != rosterPath {
		return false
	}
	<-c.opened
	c.activate()
	_ = http.NewResponseController(w).SetReadDeadline(time.Now().Add(headerTimeout))
	body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, maxClaimDoc))
	_ = http.NewResponseController(w).SetReadDeadline(time.Time{})
	var out any
	switch {
	case err != nil:
	case known:
		out, err = c.serveClaim(r.Context(), handle, body, from)
	default:
		out, err = c.serveRoster(body, from)
	}
	if err != nil {
		c.log.Debug("refused a request about a claim", zap.String("member", from), zap.String("path", r.URL.Path), zap.Error(err))
		(&Peer{}).refuse(w, content.Answer{}, err)
		return true
	}
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(out) // an error means that the other member has left
	return true
}

type claimHandler func(c *Claims, ctx context.Context, x *claim, q claimRequest, from string) (any, error)

var claimHandlers = map[string]claimHandler{
	claimPath: (*Claims).serveGrant, versionsPath: (*Claims).serveVersions, entriesPath: (*Claims).serveEntries,
	copyPath: (*Claims).serveCopy, layersPath: (*Claims).serveLayers, repairPath: (*Claims).serveRepair,
}

func (c *Claims) serveClaim(ctx context.Context, handle claimHandler, body []byte, from string) (any, error) {
	var q claimRequest
	if err := json.Unmarshal(body, &q); err != nil {
		return nil, errInvalidRequest
	}
	repo, err := q.repo()
	if err != nil {
		return nil, err
	}
	return handle(c, ctx, c.of(repo), q, from)
}

// errNotSent is a part of the error of a request that has not left this member.
var errNotSent = errors.New("no connection")

// call sends a request of the protocol. It waits for as long as the member shows that it runs. Otherwise the member counts as missing.
func (c *Claims) call(ctx context.Context, m Member, path string, in, out any) error {
	ctx, w := c.watch(ctx, m)
	defer w.cancel(nil)
	return w.end(c.router.Remotes.clientOf(m).postUpTo(ctx, path, in, out, maxClaimDoc))
}

const (
	// A member that has not answered after watchInterval is asked whether it runs, and again at this interval. It must say so within
	// watchTimeout, or its usual time for answers if that is longer. A request may meet a frozen member twice, and clients should wait for
	// three seconds at most.
	watchInterval, watchTimeout = 300 * time.Millisecond, time.Second
)

// watcher ends a request to a member that does not run. A connection to a frozen or cut off member stays open.
type watcher struct {
	c      *Claims
	member Member
	caller context.Context
	cancel context.CancelCauseFunc
	sent   atomic.Bool // the request has got a connection
	active atomic.Bool // the member has taken bytes of it since the last look

	mu    sync.Mutex // guards timer
	timer *time.Timer
}

// watch returns the context for a request to a member. The caller must call end and cancel.
func (c *Claims) watch(ctx context.Context, m Member) (context.Context, *watcher) {
	w := &watcher{c: c, member: m, caller: ctx}
	ctx, w.cancel = context.WithCancelCause(ctx)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.timer = time.AfterFunc(watchInterval, w.look)
	return httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{GotConn: func(httptrace.GotConnInfo) { w.sent.Store(true) }}), w
}

func (w *watcher) look() {
	runs := w.active.Swap(false) || w.c.runs(w.member) || w.active.Load()
	w.mu.Lock()
	defer w.mu.Unlock()
	switch {
	case w.timer == nil:
	case runs:
		w.timer.Reset(watchInterval)
	default:
		w.cancel(errTimeout)
	}
}

// runs reports whether a member answers a request for its status. Concurrent calls share one.
func (c *Claims) runs(m Member) bool {
	x := c.router.Remotes.clientOf(m)
	runs, _, _ := c.router.Remotes.probing.Do("runs "+m.Name, func() (any, error) {
		return x.respondsWithin(c.ends, max(watchTimeout, x.health.timeout())), nil
	})
	return runs.(bool)
}

// stop stops watching, because the member has begun to answer.
func (w *watcher) stop() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.timer != nil {
		w.timer.Stop()
		w.timer = nil
	}
}

// end stops watching, and returns the error of the request. If the member has not answered, it counts as missing.
func (w *watcher) end(err error) error {
	w.stop()
	if errors.Is(err, content.ErrClosed) {
		err = fmt.Errorf("%w: %s is closing", errMember, w.member.Name)
	}
	if errors.Is(err, errMember) && w.caller.Err() == nil {
		w.c.silent(w.member.Name)
	}
	if err != nil && !w.sent.Load() {
		return fmt.Errorf("%w: %w", errNotSent, err)
	}
	return err
}

// each calls ask for some members at the same time, and returns their errors.
func each(members []Member, ask func(i int, m Member) error) []error {
	errs, slots := make([]error, len(members)), make(chan struct{}, membersAtOnce)
	if len(members) == 1 {
		return []error{ask(0, members[0])}
	}
	var requests sync.WaitGroup
	for i, m := range members {
		slots <- struct{}{}
		requests.Go(func() {
			errs[i] = ask(i, m)
			<-slots
		})
	}
	requests.Wait()
	return errs
}
