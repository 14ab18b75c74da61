package permission

import (
	"errors"
	"time"

	"github.com/hashicorp/golang-lru/v2/simplelru"
	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/bounded"
	"github.com/tidepool-oci/tidepool/cache/internal/policy"
	"github.com/tidepool-oci/tidepool/cache/internal/store"
)

// anyCaller is the caller of records that apply to all callers of a registry. A real Caller is longer, so it never has this value.
const anyCaller content.Caller = "*"

// Member is the caller of requests from other members of the cluster: see cache.Member.
const Member content.Caller = "*member"

// Callers records which client a registry with access: caller has allowed to read which repository. A grant is kept in memory for
// access_for. With access_if_down it is also saved, together with the tags that the caller has resolved, and then counts for that much
// longer during an outage. Anonymous access is one such grant.
type Callers struct {
	Saved  *Store
	Hasher *Hasher

	policy   *policy.Policy
	store    *store.Store
	access   *Access
	log      *zap.Logger
	recent   *recentGrants
	queue    saveQueue
	callerOf simplelru.LRUCache[registryIdentity, content.Caller] // whom another member's denial concerns here
}

type registryIdentity struct {
	registry string
	id       Identity
}

func openCallers(p *policy.Policy, s *store.Store, access *Access, log *zap.Logger) *Callers {
	c := &Callers{
		Hasher: newHasher(), policy: p, store: s, access: access, log: log, recent: newRecentGrants(),
		queue:    saveQueue{wake: make(chan struct{}, 1), byCaller: map[callerRepo]*unsaved{}},
		callerOf: bounded.NewLRU[registryIdentity, content.Caller](maxHashes),
	}
	var err error
	c.Saved, err = OpenStore(s.Disk.In("permissions.jsonl"), s.Disk.In("permissions-local.jsonl"), c.applyDenial)
	if err := errors.Join(err, migrateGrants(s.Metadata, c.Saved)); err != nil {
		log.Error("cannot load the permissions for access_if_down; each client regains its own with its next pull", zap.Error(err))
	}
	return c
}

// IsAllowed reports whether the caller needs no grant of its own for req, or has one that is still valid.
func (c *Callers) IsAllowed(req Request) bool {
	accessFor := c.policy.AccessFor(req.Ref.Registry)
	return accessFor <= 0 || req.Caller == Member || time.Since(c.recent.allowed(req)) < accessFor
}

// HasSavedGrant reports whether the caller would be allowed req in an outage that begins now. It may wait for a hash.
func (c *Callers) HasSavedGrant(req Request) bool {
	return c.MayHaveSavedGrant(req) && c.isPermitted(req.Ref, c.Hash(req))
}

// MayHaveSavedGrant reports whether anybody has a saved grant for the repository of req. If not, there is no need to compute a hash.
func (c *Callers) MayHaveSavedGrant(req Request) bool {
	return c.savesFor(req) && c.Saved.WasGranted(req.Ref.Repository())
}

// NeedsHash reports whether it takes a hash to find out that req has a saved grant. While the registry works, nobody waits for one.
func (c *Callers) NeedsHash(req Request) bool {
	return c.MayHaveSavedGrant(req) && c.hashed(req) == nil
}

// WasDeniedAnonymously reports whether req is a client's anonymous request for a manifest, which the registry denied last time.
func (c *Callers) WasDeniedAnonymously(req Request) bool {
	isAnonymousClient := req.Caller != "" && isAnonymous(req)
	if !isAnonymousClient || req.Ref.Kind != content.KindManifest {
		return false
	}
	return c.savesFor(req) && c.Saved.Latest(req.Ref.Repository(), anonymousOnly).IsDenied()
}

// savedGrant is HasSavedGrant without waiting for a hash.
func (c *Callers) savedGrant(req Request) SavedGrant {
	if !c.MayHaveSavedGrant(req) {
		return NotSaved
	}
	switch ids := c.hashed(req); {
	case ids == nil:
		return NeedsHash
	case c.isPermitted(req.Ref, ids):
		return Valid
	}
	return NotSaved
}

// savedTag returns the record that saveTag has saved at any member, if the credentials are already hashed and their grant is valid.
func (c *Callers) savedTag(req Request) []byte {
	if !c.MayHaveSavedGrant(req) {
		return nil
	}
	if ids := c.hashed(req); c.isPermitted(req.Ref, ids) {
		return c.Saved.Latest(req.Ref, ids).Target
	}
	return nil
}

// maxClockSkew is how far the clock of the member that saved a grant may be ahead.
const maxClockSkew = time.Minute

// isPermitted reports whether the credentials with these identities have a valid saved grant for ref.
func (c *Callers) isPermitted(ref Ref, ids []Identity) bool {
	at, ok := c.Saved.Permitted(ref, ids)
	isFromFuture := at.Sub(c.policy.Now()) > maxClockSkew // setting the clock back must not extend it
	return ok && !isFromFuture && !c.isExpired(ref.Registry, at)
}

// isExpired reports whether a registry's response is too old to count in an outage.
func (c *Callers) isExpired(registry string, at time.Time) bool {
	return !c.policy.SavesGrants(registry) || c.policy.Now().Sub(at)-c.policy.AccessFor(registry) >= c.policy.AccessIfDown(registry)
}

// savesFor reports whether grants for req are saved. Those for lists are not, because no pull needs them.
func (c *Callers) savesFor(req Request) bool {
	return store.IsContent(req.Ref) && req.Caller != Member && c.policy.SavesGrants(req.Ref.Registry)
}

// Hash returns the identities of req's credentials, or nil if too many others are waiting to be hashed.
func (c *Callers) Hash(req Request) []Identity { return c.identities(req, true) }

// hashed is Hash, but returns nil rather than compute one.
func (c *Callers) hashed(req Request) []Identity { return c.identities(req, false) }

func (c *Callers) identities(req Request, mayCompute bool) []Identity {
	if isAnonymous(req) {
		return anonymousOnly
	}
	return c.Hasher.identities(credentialsText(req.Ref.Registry, req.Login), c.Saved.Salts(req.Ref), mayCompute)
}

var anonymousOnly = []Identity{Anonymous}

// isAnonymous reports whether the registry gets no credentials for req. That includes tidepool's own requests.
func isAnonymous(req Request) bool { return req.Caller == "" || req.Login == content.Login{} }
