package buckets

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"net/http"
	"path/filepath"
	"sync"

	"go.uber.org/zap"
	"golang.org/x/sync/errgroup"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/bucket"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/config"
	"github.com/tidepool-oci/tidepool/proxy/upstream"
)

// CopiedRepository says what was copied of a repository in the bucket.
type CopiedRepository struct {
	Name   string `json:"name"`
	Images int    `json:"images"` // tags, and manifests without one
}

// copiedAtOnce is how many repositories are copied at the same time.
const copiedAtOnce = 8

// Copy copies the pushed images from the bucket into a data directory, which a server without a bucket can use. What is there is not
// fetched again, and what was deleted from the bucket since is deleted there too.
func Copy(ctx context.Context, cfg config.Config, dir string, log *zap.Logger, done func(CopiedRepository)) (err error) {
	if !cfg.Bucket.On() {
		return config.Unusable(errors.New("the configuration names no bucket"))
	}
	if a, e := filepath.Abs(dir); e == nil && a == filepath.Clean(cfg.Data) {
		return config.Unusable(fmt.Errorf("%s is the data directory of the server with the bucket: name another one", dir))
	}
	transport := http.DefaultTransport.(*http.Transport).Clone()
	upstream.SeparateProxyTLS(transport)
	defer transport.CloseIdleConnections()
	b, err := newBucket(cfg.Bucket, transport, func() config.Bucket { return cfg.Bucket }, log)
	if err != nil {
		return err
	}
	defer b.Close()
	store, err := cache.New(ctx, b, cache.Options{
		Dir: dir, Disk: math.MaxInt64 / 2, ScrubRate: -1, Log: log, Hosted: cfg.Hosted,
		Owns:      func(content.Ref) bool { return true }, // so that a push fetches from the bucket what it needs
		UnusedFor: cfg.Push.UnusedFor, KeepsReplaced: cfg.Push.KeepsReplaced,
	})
	if err != nil {
		return fmt.Errorf("the store in %s (--to): %w", dir, err)
	}
	defer func() { err = errors.Join(err, store.Close()) }()
	c := copying{b, store}
	for _, registry := range cfg.HostedNames() {
		names, err := b.Repositories(ctx, registry, "", -1)
		if err != nil {
			return err
		}
		all, inner := errgroup.WithContext(ctx)
		all.SetLimit(copiedAtOnce)
		var one sync.Mutex
		for _, name := range names {
			all.Go(func() error {
				n, err := c.repository(inner, content.Ref{Registry: registry, Repo: name, Kind: content.KindManifest})
				if err != nil {
					return fmt.Errorf("%s/%s: %w", registry, name, err)
				}
				one.Lock()
				defer one.Unlock()
				done(CopiedRepository{registry + "/" + name, n})
				return nil
			})
		}
		if err := errors.Join(all.Wait(), c.dropDeleted(ctx, registry)); err != nil {
			return err
		}
	}
	return c.recalls(ctx)
}

type copying struct {
	from *bucket.Bucket
	to   *cache.Cache
}

func (c copying) repository(ctx context.Context, repo content.Ref) (n int, err error) {
	err = c.from.Pushes(ctx, repo, func(p cache.Push) error {
		n++
		return c.push(ctx, p)
	})
	return n, err
}

func (c copying) push(ctx context.Context, p cache.Push) error {
	_, err := c.to.Push(ctx, p)
	if errors.Is(err, content.ErrRecalled) {
		return nil
	}
	lacks, ok := errors.AsType[*cache.MissingError](err)
	if !ok {
		return err
	}
	for _, d := range lacks.Digests { // it may have been pushed without them
		_, asBlob := c.from.Resolve(ctx, p.Ref.Blob(d), content.Whole)
		_, asManifest := c.from.Resolve(ctx, p.Ref.At(d), content.Whole)
		if !errors.Is(asBlob, content.ErrNotFound) || !errors.Is(asManifest, content.ErrNotFound) {
			return errors.Join(err, asBlob, asManifest)
		}
	}
	p.Gaps, p.Sparse = true, true
	_, err = c.to.Push(ctx, p)
	return err
}

// recalls copies the list of recalled images.
func (c copying) recalls(ctx context.Context) error {
	texts, err := c.from.Recalls().Read(ctx)
	for _, text := range texts {
		var x cache.Recall
		e := json.Unmarshal([]byte(text), &x)
		if e == nil {
			_, e = c.to.AddRecalls(x)
		}
		err = errors.Join(err, e)
	}
	return err
}

// dropDeleted deletes what an earlier copy has brought and was deleted from the bucket since.
func (c copying) dropDeleted(ctx context.Context, registry string) error {
	for _, p := range c.to.PinsOf(cache.PushOwner) {
		if p.Ref.Registry != registry {
			continue
		}
		_, deleted, _, err := c.from.Known(ctx, p.Ref)
		if err == nil && deleted {
			err = c.to.DeletePushed(ctx, p.Ref)
		}
		if err != nil && !errors.Is(err, content.ErrNotFound) {
			return err
		}
	}
	return nil
}
