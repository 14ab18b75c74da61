package run

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// puller pulls images from a repository for every platform, without a cache, and verifies every digest.
type puller struct {
	base     string // URL of the repository
	received func(n int)
	header   http.Header // added to each request
}

// atOnce is how many blobs are pulled at a time, as dockerd and containerd do.
const atOnce = 3

// pull pulls img by its tag, and returns how long the first byte of the first blob took. It fails if a byte is missing or
// wrong.
func (p puller) pull(ctx context.Context, tag string, img *origintest.Image) (time.Duration, error) {
	_, err := p.get(ctx, "/manifests/"+tag, img.Top)
	for _, v := range img.Variants {
		if err == nil {
			_, err = p.get(ctx, "/manifests/"+v.Manifest.Digest.String(), v.Manifest)
		}
	}
	if err != nil {
		return 0, err
	}
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(atOnce)
	var first atomic.Int64
	for _, blob := range img.Blobs {
		g.Go(func() error {
			took, err := p.get(ctx, "/blobs/"+blob.Digest.String(), blob)
			first.CompareAndSwap(0, int64(took))
			return err
		})
	}
	err = g.Wait()
	return time.Duration(first.Load()), err
}

// get requests a manifest or a blob, verifies it, and returns how long its first byte took.
func (p puller) get(ctx context.Context, path string, want origintest.Item) (first time.Duration, err error) {
	began := time.Now()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, p.base+path, nil)
	if err != nil {
		return 0, err
	}
	maps.Copy(req.Header, p.header)
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return 0, err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		text, _ := io.ReadAll(io.LimitReader(resp.Body, 1<<10))
		return 0, fmt.Errorf("%s: %s: %s", path, resp.Status, text)
	}
	hash, buf := want.Digest.Hash(), make([]byte, 128<<10)
	for err == nil {
		var n int
		n, err = resp.Body.Read(buf)
		if first == 0 && n > 0 {
			first = time.Since(began)
		}
		hash.Write(buf[:n])
		p.received(n)
	}
	if !errors.Is(err, io.EOF) || !want.Digest.Matches(hash) {
		return first, fmt.Errorf("%s: these are not all of its bytes: %w", path, err)
	}
	return first, nil
}
