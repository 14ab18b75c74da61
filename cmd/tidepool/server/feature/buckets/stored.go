package buckets

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache/base/system"
	"github.com/tidepool-oci/tidepool/cache/bucket"
	"github.com/tidepool-oci/tidepool/cache/content"
)

const (
	// cachedFile, in the data directory, has the URL of the bucket that has got what was stored before.
	cachedFile = "bucket-cached"
	// storedPage is how many stored objects are listed at a time.
	storedPage = 10_000
)

// uploadStored has the bucket get what this server stored before cached: true was set. Later content is uploaded when it comes.
func (s *service) uploadStored(ctx context.Context) {
	path, url := filepath.Join(s.Config.Data, cachedFile), s.Config.Bucket.URL.String()+"\n"
	if done, err := os.ReadFile(path); err == nil && string(done) == url {
		return
	}
	for !s.Store.Stats().Scanned {
		if system.Sleep(ctx, time.Second) != nil {
			return
		}
	}
	err := s.uploadObjects(s.Ends)
	if err == nil {
		err = s.uploadTags(s.Ends)
	}
	if s.Ends.Err() != nil {
		return // the next process begins again
	}
	if err == nil {
		err = system.ReplaceFile(path, []byte(url), 0o600, nil)
	}
	if err != nil {
		s.Log.Warn("not all stored images are in the bucket", zap.Error(err))
	}
}

// isCached reports whether the bucket gets content of a registry from this server.
func (s *service) isCached(ref content.Ref) bool {
	return !s.Live().Hosted(ref.Registry) && s.accessOf(ref.Registry) != bucket.WithClientsLogin && (s.Cluster == nil || s.Cluster.Router.Owns(ref))
}

func (s *service) uploadObjects(ctx context.Context) error {
	for skip, more := 0, true; more; skip += storedPage {
		page, rest := s.Store.Inventory(skip, storedPage)
		more = rest
		for _, o := range page {
			if !s.isCached(o.Ref) {
				continue
			}
			if err := s.cached.Keep(ctx, o.Ref); err != nil {
				return err
			}
		}
	}
	return nil
}

func (s *service) uploadTags(ctx context.Context) error {
	type tag struct {
		content.Ref
		now  content.Digest
		asOf time.Time
	}
	var tags []tag
	s.Store.Names(func(ref content.Ref, d content.Desc, asOf time.Time) { tags = append(tags, tag{ref, d.Digest, asOf}) })
	for _, t := range slices.DeleteFunc(tags, func(t tag) bool { return t.Tag == "" || !s.isCached(t.Ref) }) {
		if err := s.cached.KeepTag(ctx, t.Ref, t.now, t.asOf); err != nil {
			return err
		}
	}
	return nil
}
