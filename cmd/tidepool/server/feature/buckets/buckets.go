// Package buckets connects a server to an object storage, for pushed images and for copies of cached ones. Package cache/bucket has the layout.
package buckets

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/base/system"
	"github.com/tidepool-oci/tidepool/cache/bucket"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/config"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature"
)

type service struct {
	feature.Base
	*feature.Host
	cached *bucket.Cached // nil: what registries have sent is not in the bucket
}

// New makes the feature. It makes no request: a server starts without its bucket too.
func New(h *feature.Host, w *feature.Wiring) (feature.Feature, error) {
	s := &service{Host: h}
	h.Metrics.BucketCached, h.Metrics.BucketDown = s.counted, func() bool { return h.Bucket != nil && h.Bucket.State().Err != nil }
	if !h.Config.Bucket.On() {
		return feature.Base{}, checkNoBucket(h.Config)
	}
	b, err := newBucket(h.Config.Bucket, h.Transport(), func() config.Bucket { return h.Live().Config.Bucket }, h.Log)
	if err != nil {
		return nil, err
	}
	if h.Bucket != nil { // a test has supplied the objects
		b.Close()
		b = h.Bucket
	}
	b.Pushed = func() { noteBucket(h.Config, h.Log) }
	h.Bucket, w.Cache.Bucket, w.Cache.InBucket = b, b, h.InBucket
	h.AtClose(b.Close)
	registries, others := w.Source, w.Source
	if h.Config.Bucket.Cached {
		s.cached = bucket.NewCached(bucket.CachedOptions{
			Objects: b.Objects, Prefix: b.Prefix + "cache/", Next: func() content.Source { return registries }, Access: s.accessOf,
			Stored: func(ref content.Ref) (bucket.LocalFile, int64, error) { return h.Store.Stored(ref) },
			Usable: func(tag content.Ref, asOf time.Time) bool { return h.Store.Usable(tag, asOf) },
		})
		h.AtClose(s.cached.Close)
		w.Copies = append(w.Copies, s.cached)
		others = unlessDenied{s, registries}
		landed := w.Cache.Landed
		w.Cache.Landed = func(ref content.Ref, d content.Desc, k cache.Keeping) {
			s.cached.Upload(ref)
			if landed != nil {
				landed(ref, d, k)
			}
		}
	}
	w.Source = feature.SourceOf(func(registry string) content.Source {
		if h.InBucket(registry) {
			return withFallbacks{s}
		}
		return others
	})
	return s, nil
}

func (s *service) Start() error {
	if s.cached != nil {
		s.Go(s.uploadStored)
	}
	return nil
}

func (s *service) Serve(l *feature.Live, r *feature.Routes) error {
	r.Go(s.Bucket.Watch)
	r.Proxy.Direct = s.directly(l.Config.Bucket.DirectClients)
	return nil
}

// accessOf returns whose login a registry gets.
func (s *service) accessOf(registry string) bucket.Access {
	switch known := s.Live().Upstream(registry); {
	case known.Callers > 0:
		return bucket.WithClientsLogin
	case known.Private:
		return bucket.WithLogin
	}
	return bucket.WithoutLogin
}

// bucketFile, in the data directory, has the URL of the bucket to which images were pushed. Without the bucket they would be missing.
const bucketFile = "bucket"

func noteBucket(cfg config.Config, log *zap.Logger) {
	path := filepath.Join(cfg.Data, bucketFile)
	if err := system.ReplaceFile(path, []byte(cfg.Bucket.URL.String()+"\n"), 0o600, nil); err != nil {
		log.Warn("cannot write a file", zap.String("file", path), zap.Error(err))
	}
}

// checkNoBucket returns an error if images are in a bucket that the configuration does not name any more.
func checkNoBucket(cfg config.Config) error {
	path := filepath.Join(cfg.Data, bucketFile)
	url, err := os.ReadFile(path)
	if err != nil || len(cfg.HostedNames()) == 0 {
		return nil
	}
	return config.Unusable(fmt.Errorf("the images that were pushed to %s are in %s, and the configuration has no bucket: "+
		"set it again, or use a data "+
		"directory created by tidepool bucket copy --to DIR; to start without these images, delete %s",
		strings.Join(cfg.HostedNames(), ", "), strings.TrimSpace(string(url)), path))
}
