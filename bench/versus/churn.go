package main

import (
	"context"
	"errors"
	"net/http"
	"strconv"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
)

const (
	churnTags     = 500
	churnInterval = 50 * time.Millisecond
)

// churn is the worst case for hits. They are spread over many tags, and other pulls keep changing the metadata, so that a server
// gains little from remembering its last response. The CPU time includes those pulls.
var churn = load{
	key: "hits-churn", name: "500 hot tags during 20 misses and tag changes a second", aged: true, metrics: hitMetrics,
	run: func(ctx context.Context, b *bench, s *server) ([]float64, error) {
		paths, err := b.requestTags(ctx, s, churnTags)
		if err != nil {
			return nil, err
		}
		done := make(chan struct{})
		failure := make(chan error)
		go func() { failure <- b.deployUntil(ctx, s, done) }()
		values, err := b.repeat(s, paths)
		close(done)
		return values, errors.Join(err, <-failure)
	},
}

// requestTags requests n tags once, and returns their paths. It publishes those that do not exist yet.
func (b *bench) requestTags(ctx context.Context, s *server, n int) (paths []string, err error) {
	for i := range n {
		tag := "release-" + strconv.Itoa(i)
		if b.hotTags <= i {
			img, err := b.origin.publish(smallBlobSize)
			if err != nil {
				return nil, err
			}
			b.origin.tag(tag, manifestOf(img...))
			b.hotTags++
		}
		paths = append(paths, repo+"/manifests/"+tag)
		if err := s.fetch(ctx, http.MethodGet, paths[i], manifestSize); err != nil {
			return nil, err
		}
	}
	return paths, nil
}

// deployUntil publishes a new image at every churnInterval, moves a tag to it, and pulls both.
func (b *bench) deployUntil(ctx context.Context, s *server, done <-chan struct{}) error {
	const movingTag = "nightly"
	ticker := time.NewTicker(churnInterval)
	defer ticker.Stop()
	for {
		select {
		case <-done:
			return nil
		case <-ticker.C:
		}
		img, err := b.origin.publish(2 * smallBlobSize)
		if err != nil {
			return err
		}
		b.origin.tag(movingTag, manifestOf(img...))
		if err := errors.Join(s.pull(ctx, img), s.revalidate(ctx, movingTag)); err != nil {
			return err
		}
	}
}

// revalidate makes a tidepool look up a tag before its TTL has expired. Other servers ignore the header.
func (s *server) revalidate(ctx context.Context, tag string) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodHead, s.url(repo+"/manifests/"+tag), nil)
	if err != nil {
		return err
	}
	req.Header = header(s.login)
	req.Header.Set(content.RevalidateHeader, "1")
	resp, err := client.Do(req)
	if err != nil {
		return err
	}
	if resp.StatusCode != http.StatusOK {
		err = errors.New("revalidating a tag: " + resp.Status)
	}
	return errors.Join(err, resp.Body.Close())
}
