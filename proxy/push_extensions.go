package proxy

import (
	"context"
	"time"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/content"
)

// Optional methods of a PushStore. See contracts.go.
type (
	// clientUploader limits the open uploads of each client.
	clientUploader interface {
		StartUploadOf(client string, repo content.Ref, algorithm string) (*cache.Upload, error)
	}
	// repositoryPager returns up to n repositories after last, or all if n is negative, so that a page costs only what it shows.
	repositoryPager interface {
		PushedRepositories(ctx context.Context, registry, last string, n int) ([]string, error)
	}
	// tagPager does the same for tags.
	tagPager interface {
		TagsAfter(repo content.Ref, last string, n int) (tags []string, known bool)
	}
	// copyDeleter deletes what was pushed under a name up to the time at which another member deleted it.
	copyDeleter interface {
		DeleteCopy(name content.Ref, at time.Time) (had bool, err error)
		DeletedAt(name content.Ref) time.Time
	}
)

// Optional methods of Members.
type (
	// claims is the cluster's side of claimReplication.
	claims interface {
		Decides(registry string) bool                          // reports whether claims are in effect for a registry now
		Await(ctx context.Context, repo content.Ref) error     // returns when this member holds the claim
		StoreBlob(ctx context.Context, blob content.Ref) error // returns when an uploaded blob has its replicas
		Complete() error                                       // fails if too many members are missing to know all repositories
	}
	// comparingMembers wait until this member has learned what was deleted while it was away.
	comparingMembers interface{ Compared(context.Context) error }
	// queryingMembers send a GET request to the other members, and return the bodies of their responses.
	queryingMembers interface {
		Ask(ctx context.Context, repo content.Ref, path string) [][]byte
	}
	// memberPager is a repositoryPager for the other members.
	memberPager interface {
		RepositoriesAfter(ctx context.Context, registry, last string, n int) []string
	}
	// deletingMembers have the other members call DeleteCopy, and report whether any of them had the content.
	deletingMembers interface {
		DeletedUpTo(ctx context.Context, repo content.Ref, path string, at time.Time) (had bool)
	}
)

// extensions are the optional methods of a PushStore and its Members.
type extensions struct {
	// These default to basicMethods.
	uploader        clientUploader
	repositoryPager repositoryPager
	comparer        comparingMembers
	querier         queryingMembers
	memberPager     memberPager

	// These may be nil.
	tagPager      tagPager
	copyDeleter   copyDeleter
	claims        claims
	memberDeleter deletingMembers
}

func extensionsOf(p *Pushes) extensions {
	fallback := basicMethods{p}
	return extensions{
		uploader:        assertOr[clientUploader](p.Store, fallback),
		repositoryPager: assertOr[repositoryPager](p.Store, fallback),
		comparer:        assertOr[comparingMembers](p.Members, fallback),
		querier:         assertOr[queryingMembers](p.Members, fallback),
		memberPager:     assertOr[memberPager](p.Members, fallback),
		tagPager:        assertOr[tagPager](p.Store, nil),
		copyDeleter:     assertOr[copyDeleter](p.Store, nil),
		claims:          assertOr[claims](p.Members, nil),
		memberDeleter:   assertOr[deletingMembers](p.Members, nil),
	}
}

func assertOr[T any](v any, fallback T) T {
	if t, ok := v.(T); ok {
		return t
	}
	return fallback
}

// basicMethods implements optional methods in terms of the required ones.
type basicMethods struct{ *Pushes }

func (f basicMethods) StartUploadOf(_ string, repo content.Ref, algorithm string) (*cache.Upload, error) {
	return f.Store.StartUpload(repo, algorithm)
}

func (f basicMethods) PushedRepositories(_ context.Context, registry, _ string, _ int) ([]string, error) {
	if f.Pushes == noPushes {
		return nil, nil
	}
	return f.Store.Repositories(registry), nil
}

func (f basicMethods) RepositoriesAfter(ctx context.Context, registry, _ string, _ int) []string {
	return f.Members.Repositories(ctx, registry)
}

func (basicMethods) Compared(context.Context) error                    { return nil }
func (basicMethods) Ask(context.Context, content.Ref, string) [][]byte { return nil }
