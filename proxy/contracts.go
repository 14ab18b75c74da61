package proxy

import (
	"context"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/content"
)

// Store, PushStore and Members are released and cannot gain methods, so the Handler looks for further ones at run time, and has a
// fallback for other programs' implementations. Some fallbacks are less safe, so ours must never need one: the declarations below check
// that for the cache, and those in contracts_test.go for the cluster.

// Optional methods of a Store.
type (
	recallChecker  interface{ Recalled(content.Ref) error }
	servedChecker  interface{ HasServed(repo content.Ref) bool }
	heldBackLister interface{ HeldBack() []cache.HeldBackTag }
	tagHistory     interface {
		History(tag content.Ref) []cache.TagVersion
	}
	pinFinder interface {
		FindPin(owner string, name content.Ref) (cache.Pin, bool)
	}
)

// wiredStore is a Store with methods that are not part of its API.
type wiredStore interface{ Wiring() any }

// documentBudget is the part of that wiring which limits the memory for documents in flight. Package cache describes the methods.
type documentBudget interface {
	HoldDocument(data []byte, abort func()) (moved func(n int64), release func())
	BuildDocument() (grow func(ctx context.Context, size int64) error, release func())
	ReceiveDocument(ctx context.Context) (_ context.Context, release func())
}

var _ interface {
	wiredStore
	restrictingStore
	recallChecker
	servedChecker
	heldBackLister
	tagHistory
	pinFinder
	clientUploader
	copyDeleter
	tagPager
	repositoryPager
} = (*cache.Cache)(nil)

// freeDocumentSize is the size up to which a document is not charged to the budget.
var freeDocumentSize = (*cache.Cache)(nil).Wiring().(interface{ FreeDocumentSize() int }).FreeDocumentSize()

// A mismatch panics when the program starts, instead of leaving it without a budget.
var _ = (*cache.Cache)(nil).Wiring().(documentBudget)
