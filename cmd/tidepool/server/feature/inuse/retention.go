package inuse

import (
	"context"
	"fmt"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache/bucket"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/imagename"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/shared"
)

// mayBeListed reports whether a list that the cache does not know may have a tag or a digest. In doubt it has, so retention waits.
func (s *service) mayBeListed(name content.Ref) bool {
	records := s.records.Load()
	if records == nil {
		return true
	}
	if s.Cluster != nil && !records.WasExchanged() {
		if len(s.Cluster.Others()) > 0 || s.Cluster.Claims.Complete() != nil {
			return true
		}
	}
	return s.Bucket != nil && s.isListedInBucket(records, name)
}

// listsInBucket has the lists of all instances that share the bucket. They are not merged into this one's, because they may have the same
// names, and their images need not be cached here. They are read only when retention is about to delete something.
type listsInBucket struct {
	mu     sync.Mutex
	texts  *bucket.Texts
	read   time.Time
	err    error
	listed map[content.Ref]bool // by listedAs
}

const (
	listsFreshFor = time.Second
	listsTimeout  = 20 * time.Second
)

// listedAs returns the key of a name. A digest counts under any name.
func listedAs(name content.Ref) content.Ref {
	if name.Tag == "" {
		return content.Ref{Digest: name.Digest}
	}
	return name
}

func (s *service) isListedInBucket(records *sharedRecords, name content.Ref) bool {
	b := &s.inBucket
	b.mu.Lock()
	defer b.mu.Unlock()
	if time.Since(b.read) >= listsFreshFor {
		err := s.readBucket(records)
		if err != nil && b.err == nil {
			s.Log.Warn("retention waits, because the lists of images in use cannot be read from the bucket", zap.Error(err))
		}
		b.err = err
		b.read = time.Now()
	}
	return b.err != nil || b.listed[listedAs(name)]
}

func (s *service) readBucket(records *sharedRecords) error {
	b := &s.inBucket
	if b.texts == nil {
		b.texts = s.Bucket.Texts(shared.KindOf(recordsList).Folder())
	}
	ctx, cancel := context.WithTimeout(s.Ends, listsTimeout)
	defer cancel()
	if _, err := b.texts.Read(ctx); err != nil {
		return err
	}
	b.listed = map[content.Ref]bool{}
	for _, text := range b.texts.All() {
		names, err := records.listedIn([]byte(text))
		if err != nil {
			return fmt.Errorf("an object in %s is corrupt: %w", shared.KindOf(recordsList).Folder(), err)
		}
		for _, name := range names {
			b.listed[listedAs(name)] = true
		}
	}
	return nil
}

// skippedSuffix turns the name of a list into that of its companion, which has the digests of the entries that cannot be kept under their own
// names. A pushed image may be running under any name, so retention must know them too. No list of a user has a slash in its name.
const skippedSuffix = "/skipped"

// listSkipped replaces the companion of a list.
func (s *service) listSkipped(list string, skipped []ListedFail, isComplete bool) {
	var digests []content.Digest
	for _, x := range skipped {
		if item, err := imagename.Parse(x.Image); err == nil && !item.Digest.IsZero() {
			digests = append(digests, item.Digest)
		}
	}
	s.Store.InUse().ListDigests(list+skippedSuffix, digests, isComplete)
}
