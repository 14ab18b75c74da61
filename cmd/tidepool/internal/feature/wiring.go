package feature

import (
	"context"
	"io"
	"time"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/proxy/upstream"
)

// StoreWiring is the part of cache.Cache.Wiring that features use. Package cache describes the methods.
type StoreWiring interface {
	PullsRecordedFor() time.Duration
	LimitPullRecords(span time.Duration)
	SetStandInRule(func(ctx context.Context, skipped []content.Ref, place content.Ref, isOffline bool) bool)
	CredentialsRemoved(registry string) error
	FollowRecords(PinRecords)
	ForgetRolledBack(tag content.Ref, isInForce bool)
	EachMissingPart(fn func(cache.Pin, cache.Part) bool)
	DropPushed(ctx context.Context, repo content.Ref, digests []content.Digest, upTo time.Time) error
	AddHistory(tag content.Ref, versions []cache.TagVersion)
	Stage(ctx context.Context, parts []cache.Part, open func(cache.Part) (io.ReadCloser, error), use func() error) error
	PushRecalled(context.Context, cache.Push) (cache.Pushed, error)
	ReplaceList(ctx context.Context, list string, entries []ListEntry, isComplete bool) (skipped, failed []error, left int)
	ListDigests(list string, digests []content.Digest, isComplete bool)
	RepositorySizes() map[string]int64
	DiskRemedy() string
	PinKinds() (hasPushed, hasPinned bool)
	IsDiskFull(err error) bool
	CheckPeers(peers any) error
	CheckWarmStore(store any) error
}

// The compiler cannot see through Wiring, so a mismatch panics here when the program starts, rather than in the middle of a restore.
var (
	_ = (*cache.Cache)(nil).Wiring().(StoreWiring)
	_ = (*upstream.Registries)(nil).Wiring().(RegistriesWiring)
)

// PinRecords are the pins and rollbacks of all members, see cache/internal/hosted.
type PinRecords = interface {
	Find(owner string, name content.Ref) (cache.Pin, bool)
	PinnedTag(tag content.Ref) (cache.Part, bool)
	Change() uint64
	Publish(context.Context)
	Discarded(cache.Pin)
}

// ListEntry is an image on a list, see cache/internal/inuse.
type ListEntry = struct {
	Places     []content.Ref
	Platforms  []string
	IsObserved bool
	Obstacle   string
}

// Wired returns the cache's methods that are no part of its API.
func (h *Host) Wired() StoreWiring { return h.Store.Wiring().(StoreWiring) }

// RegistriesWiring is the part of upstream.Registries.Wiring that features use. Package upstream describes the methods.
type RegistriesWiring interface {
	PullsLeft(registry string, client content.Requester) (left, limit int, window time.Duration)
	AnsweredBy(tag content.Ref) (endpoint string)
	LastFailure(registry string) time.Time
	Tidepools(registry string) (origins []string)
	Recalls(ctx context.Context, registry, origin string, known content.Digest) ([]byte, error)
}

// WiredRegistries returns the registries' methods that are not part of their API.
func (l *Live) WiredRegistries() RegistriesWiring { return l.Registries.Wiring().(RegistriesWiring) }
