package e2e

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/google/go-containerregistry/pkg/crane"
	"github.com/google/go-containerregistry/pkg/v1/types"
)

// This file has servers that share a bucket, and are no cluster.

// counter is a tag whose manifest has a number.
type counter struct {
	t   *testing.T
	url string
}

// read returns the number and the digest.
func (c counter) read() (n int, digest string) {
	res, err := http.Get(c.url)
	if err != nil {
		c.t.Error(err)
		return 0, ""
	}
	defer res.Body.Close()
	var doc struct{ Annotations map[string]string }
	if err := json.NewDecoder(res.Body).Decode(&doc); err != nil || res.StatusCode != http.StatusOK {
		c.t.Errorf("GET %s: %s, %v", c.url, res.Status, err)
	}
	n, _ = strconv.Atoi(doc.Annotations["number"])
	return n, res.Header.Get("Docker-Content-Digest")
}

// write pushes a number with a condition, and returns the status.
func (c counter) write(n int, by, header, value string) int {
	text := fmt.Sprintf(`{"schemaVersion":2,"mediaType":%q,"manifests":[],"annotations":{"number":"%d","by":%q}}`, types.OCIImageIndex, n, by)
	r, _ := http.NewRequest(http.MethodPut, c.url, strings.NewReader(text)) // the URL is valid
	r.Header.Set(header, value)
	res, err := http.DefaultClient.Do(r)
	if err != nil {
		c.t.Error(err)
		return 0
	}
	defer res.Body.Close()
	if body, _ := io.ReadAll(res.Body); res.StatusCode != http.StatusCreated && res.StatusCode != http.StatusPreconditionFailed {
		c.t.Errorf("PUT %s: %s: %s", c.url, res.Status, body)
	}
	return res.StatusCode
}

// countInTag has clients of two servers add one to the number in a tag, by If-Match. Each push that is acknowledged must count.
func countInTag(t *testing.T, s *storage) {
	const clients, tries = 4, 15
	var at [2]counter
	for i := range at {
		at[i] = counter{t, "http://" + serve(t, "--hosted", hosted, "--config", s.conf).addr + "/v2/" + hosted + "/counter/manifests/n"}
	}
	if got := at[0].write(0, "first", "If-Match", `"sha256:`+strings.Repeat("0", 64)+`"`); got != http.StatusPreconditionFailed {
		t.Errorf("over a tag that does not exist: %d", got)
	}
	for i, want := range []int{http.StatusCreated, http.StatusPreconditionFailed} {
		if got := at[i].write(0, fmt.Sprint(i), "If-None-Match", "*"); got != want {
			t.Fatalf("push %d of a tag that must be new: %d", i, got)
		}
	}
	var all sync.WaitGroup
	var added atomic.Int64
	for i := range clients {
		all.Go(func() {
			for range tries {
				n, digest := at[i%2].read()
				if at[i%2].write(n+1, fmt.Sprint(i), "If-Match", `"`+digest+`"`) == http.StatusCreated {
					added.Add(1)
				}
			}
		})
	}
	all.Wait()
	at[0].write(0, "last", "If-None-Match", "*") // after a 412, the server asks the bucket again
	if n, _ := at[0].read(); n != int(added.Load()) || n < tries/2 {
		t.Errorf("%d pushes were acknowledged, and the tag has %d", added.Load(), n)
	}
}

func TestConditionalPushesToBucket(t *testing.T) {
	t.Parallel()
	countInTag(t, newStorage(t))
}

// TestBucketWithChangedKey starts the storage again with another access key. It answers 404 to the old one.
func TestBucketWithChangedKey(t *testing.T) {
	t.Parallel()
	s := newStorage(t)
	pool := serve(t, "--hosted", hosted, "--config", mustWrite(t, s.conf, s.text+"tags: [{match: '**', fresh: 0s}]\n"))
	at := pool.addr + "/" + hosted + "/app:1"
	image := (&kitchen{t: t, repo: "app", seed: 56 << 32}).oci(own(), types.OCILayer, 1, 1<<10)
	digest, err := image.Digest()
	must(t, err)
	must(t, crane.Push(image, at, crane.Insecure))
	s.kill()
	s.restartWith("another")
	pushed(t, at, digest.String())
	_, _ = crane.Head(pool.addr+"/"+hosted+"/app@sha256:"+strings.Repeat("0", 64), crane.Insecure)
	pool.await(t, "the status says that the bucket refuses", func() bool {
		return strings.Contains(run(t, nil, pool.Path, "status", "--admin", pool.admin), "cannot be used since")
	})
}
