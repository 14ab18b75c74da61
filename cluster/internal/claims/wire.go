package claims

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cluster/internal/roster"
	"github.com/tidepool-oci/tidepool/cluster/internal/transport"
)

// The protocol has JSON documents, all sent by POST. These requests are about the cluster:
//
//	/v1/roster      rosterDoc → rosterDoc                which members are there?
//	/v1/placements  placementsRequest → []placement      which members keep which repositories?
//	/v1/replicas    replicasRequest → replicasResponse   do your repositories have their replicas?
//
// The others are a claimRequest about one repository:
//
//	/v1/claim     → grant             take entries under this number only
//	/v1/versions  → []cache.Version   which entries do you have?
//	/v1/entries   → entriesDoc        send these
//	/v1/place     → roster.ID         record these keepers
//	/v1/copy                          store these entries, if there are any, and renew the lease
//	/v1/layers                        fetch the layers that your entries lack
//	/v1/repair    → repaired          claim the repository, and see that its owners have all of it
//	/v1/seal      → roster.Keeper     keep these entries and their layers until the next claim
const (
	rosterPath     = "/v1/roster"
	placementsPath = "/v1/placements"
	replicasPath   = "/v1/replicas"
	claimPath      = "/v1/claim"
	versionsPath   = "/v1/versions"
	entriesPath    = "/v1/entries"
	placePath      = "/v1/place"
	copyPath       = "/v1/copy"
	layersPath     = "/v1/layers"
	repairPath     = "/v1/repair"
	sealPath       = "/v1/seal"

	// entriesAtOnce is the number of entries in a request, and maxManifests the size of the manifests that come with them.
	entriesAtOnce, maxManifests = 100, 8 << 20
	// maxClaimDoc is the size of the largest document: the versions of a million entries.
	maxClaimDoc = 256 << 20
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
	Keepers []roster.Keeper `json:"keepers,omitempty"`
	Final   bool            `json:"final,omitempty"` // see repairOrder

	Lost [][]roster.Keeper `json:"lost,omitempty"` // see placement
}

func requestOf(repo content.Ref, number uint64) claimRequest {
	return claimRequest{Registry: repo.Registry, Repo: repo.Repo, Number: number}
}

func (q claimRequest) repo() (content.Ref, error) {
	return transport.Object{Registry: q.Registry, Repo: q.Repo, Kind: content.KindManifest.String()}.Scope()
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

	Placement placement `json:"placement,omitzero"`
	Version   uint64    `json:"version,omitempty"` // of the member's record, like Restored
	Restored  uint64    `json:"restored,omitempty"`
}

// repaired is the answer to a repair.
type repaired struct {
	Number  uint64          `json:"number"`          // of the claim
	Keepers []string        `json:"keepers"`         // the members that have all entries and layers
	Disks   []roster.Keeper `json:"disks,omitempty"` // theirs
}

type entriesDoc struct {
	Pins      []transport.Pin `json:"pins,omitempty"`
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
		doc.Pins = append(doc.Pins, transport.PinOf(p))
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
		p, err := x.Decode()
		if err != nil || !cache.IsPushOwner(p.Owner) || p.Ref.Repository() != repo || len(p.Parts) == 0 || p.Check() != nil {
			return e, errors.Join(transport.ErrInvalidRequest, err)
		}
		e.Pins = append(e.Pins, p)
	}
	for _, v := range doc.Removals {
		if err := v.Name(repo).Check(); err != nil || !cache.IsPushOwner(v.Owner) {
			return e, errors.Join(transport.ErrInvalidRequest, err)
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

var clusterHandlers = map[string]func(c *Claims, body []byte, from string) (any, error){
	rosterPath: (*Claims).serveRoster, placementsPath: (*Claims).servePlacements, replicasPath: (*Claims).serveReplicas,
}

var claimHandlers = map[string]func(c *Claims, ctx context.Context, x *claim, q claimRequest, from string) (any, error){
	claimPath: (*Claims).serveGrant, versionsPath: (*Claims).serveVersions, entriesPath: (*Claims).serveEntries, placePath: (*Claims).servePlace,
	copyPath: (*Claims).serveCopy, layersPath: (*Claims).serveLayers, repairPath: (*Claims).serveRepair, sealPath: (*Claims).serveSeal,
}

// Serve answers a request of the protocol. It returns false for any other request.
func (c *Claims) Serve(w http.ResponseWriter, r *http.Request, from string) bool {
	path := r.URL.Path
	if r.Method != http.MethodPost || claimHandlers[path] == nil && clusterHandlers[path] == nil {
		return false
	}
	c.activate()
	if err := c.Unfit(); err != nil && path != replicasPath { // a namesake asks that
		http.Error(w, err.Error(), http.StatusServiceUnavailable) // it is no error document, so this member counts as missing
		return true
	}
	_ = http.NewResponseController(w).SetReadDeadline(time.Now().Add(transport.HeaderTimeout))
	body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, maxClaimDoc))
	_ = http.NewResponseController(w).SetReadDeadline(time.Time{})
	var out any
	if err == nil {
		out, err = c.handle(r.Context(), path, body, from)
	}
	if err != nil {
		c.log.Debug("rejected a claim request", zap.String("member", from), zap.String("path", path), zap.Error(err))
		transport.WriteFailure(w, err)
		return true
	}
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(out) // an error means that the other member has left
	return true
}

func (c *Claims) handle(ctx context.Context, path string, body []byte, from string) (any, error) {
	if handle := clusterHandlers[path]; handle != nil {
		return handle(c, body, from)
	}
	var q claimRequest
	if err := json.Unmarshal(body, &q); err != nil {
		return nil, transport.ErrInvalidRequest
	}
	repo, err := q.repo()
	if err != nil {
		return nil, err
	}
	x, done := c.use(repo)
	defer done()
	return claimHandlers[path](c, ctx, x, q, from)
}

// Watch returns the context for a request to a member, which counts as missing if it does not respond.
func (c *Claims) Watch(ctx context.Context, m member) (context.Context, *transport.Watcher) {
	return c.o.Pool().Watch(ctx, m, c.silent)
}

// call sends a request of the protocol. It waits for as long as the member shows that it runs.
func (c *Claims) call(ctx context.Context, m member, path string, in, out any) error {
	ctx, w := c.Watch(ctx, m)
	defer w.Cancel(nil)
	err := w.End(c.o.Pool().Client(m).PostUpTo(ctx, path, in, out, maxClaimDoc))
	if errors.Is(err, content.ErrNoRoom) && !transport.IsAtCeiling(err) && path != repairPath { // a repair reports the errors of other members too
		c.noteNoRoom(m.Name)
	}
	return err
}

// callWithin is call for a request that a healthy member answers within a time. One that does not counts as missing.
func (c *Claims) callWithin(ctx context.Context, limit time.Duration, m member, path string, in, out any) error {
	limited, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	err := c.call(limited, m, path, in, out)
	if err != nil && limited.Err() != nil && ctx.Err() == nil {
		c.silent(m.Name)
	}
	return err
}
