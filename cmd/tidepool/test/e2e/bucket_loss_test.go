package e2e

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
)

var bucketChanges = flag.Int("bucket-changes", map[bool]int{true: 2000, false: 40}[os.Getenv("TIDEPOOL_LONG") != ""],
	"how many pushes, tag moves and deletes TestBucketLosesNothing makes, in nine minutes at most")

// crowd are clients of some servers that share only a bucket.
type crowd struct {
	t                      *testing.T
	servers                []string
	left                   atomic.Int64 // changes
	tries                  atomic.Int64 // that failed, because something was killed
	pushed, moved, deleted atomic.Int64
}

// author changes the images of a repository of its own, and knows what must be there.
type author struct {
	*crowd
	repo   string
	random *rand.Rand
	tags   map[string]string // digests; "": deleted
	images map[string][]byte // manifests by digest; nil: deleted
	number int
}

func digestOf(b []byte) string { return fmt.Sprintf("sha256:%x", sha256.Sum256(b)) }

// sharedLayer returns one of the layers that the images of all repositories have.
func sharedLayer(i int) []byte {
	b := make([]byte, 1<<10+i*997%(60<<10))
	_, _ = rand.NewChaCha8([32]byte{byte(i)}).Read(b) // never fails
	return b
}

// ask makes a request and returns its status; 0: there was no answer.
func ask(method, url, mediaType string, body []byte) (status int, answer []byte) {
	req, err := http.NewRequest(method, url, bytes.NewReader(body))
	if err != nil {
		return 0, nil
	}
	req.Header.Set("Content-Type", mediaType)
	req.Header.Set("Accept", mediaType)
	res, err := impatient.Do(req)
	if err != nil {
		return 0, nil
	}
	defer res.Body.Close()
	answer, err = io.ReadAll(res.Body)
	if err != nil {
		return 0, nil
	}
	return res.StatusCode, answer
}

var impatient = &http.Client{Timeout: 90 * time.Second, Transport: &http.Transport{MaxIdleConnsPerHost: 20}}

const ociManifest, octets = "application/vnd.oci.image.manifest.v1+json", "application/octet-stream"

func at(server, repo, what string) string {
	return "http://" + server + "/v2/" + hosted + "/" + repo + "/" + what
}

// untilDone repeats a change at any of the servers until one has acknowledged it.
func (a *author) untilDone(what string, try func(server string) bool) {
	for end := time.Now().Add(4 * time.Minute); time.Now().Before(end); time.Sleep(100 * time.Millisecond) {
		if try(a.servers[a.random.IntN(len(a.servers))]) {
			return
		}
		a.tries.Add(1)
	}
	a.t.Errorf("%s: %s was never acknowledged", a.repo, what)
}

// push pushes a manifest as clients do: blobs that are not there come first.
func (a *author) push(server, tag string, manifest []byte, blobs [][]byte) bool {
	for _, b := range blobs {
		d := digestOf(b)
		if status, _ := ask(http.MethodHead, at(server, a.repo, "blobs/"+d), "", nil); status == http.StatusOK {
			continue
		}
		if status, _ := ask(http.MethodPost, at(server, a.repo, "blobs/uploads/?digest="+d), octets, b); status != http.StatusCreated {
			return false
		}
	}
	status, _ := ask(http.MethodPut, at(server, a.repo, "manifests/"+tag), ociManifest, manifest)
	return status == http.StatusCreated
}

func (a *author) image() (manifest []byte, blobs [][]byte) {
	type descriptor struct {
		MediaType string `json:"mediaType"`
		Digest    string `json:"digest"`
		Size      int    `json:"size"`
	}
	a.number++
	blobs = [][]byte{fmt.Appendf(nil, `{"architecture":"amd64","os":"linux","author":"%s %d"}`, a.repo, a.number)}
	for range 2 {
		blobs = append(blobs, sharedLayer(a.random.IntN(200)))
	}
	all := make([]descriptor, len(blobs))
	for i, b := range blobs {
		all[i] = descriptor{"application/vnd.oci.image.layer.v1.tar", digestOf(b), len(b)}
	}
	all[0].MediaType = "application/vnd.oci.image.config.v1+json"
	manifest, err := json.Marshal(map[string]any{"schemaVersion": 2, "mediaType": ociManifest, "config": all[0], "layers": all[1:]})
	if err != nil {
		a.t.Error(err)
	}
	return manifest, blobs
}

func (a *author) work() {
	for a.left.Add(-1) >= 0 && !a.t.Failed() {
		tag := fmt.Sprint("v", a.random.IntN(8))
		switch now := a.tags[tag]; {
		case a.random.IntN(10) < 6 || now == "":
			manifest, blobs := a.image()
			a.untilDone("a push", func(server string) bool { return a.push(server, tag, manifest, blobs) })
			a.tags[tag], a.images[digestOf(manifest)] = digestOf(manifest), manifest
			a.pushed.Add(1)
		case a.random.IntN(2) == 0:
			to := fmt.Sprint("v", a.random.IntN(8))
			a.untilDone("a tag", func(server string) bool { return a.push(server, to, a.images[now], nil) })
			a.tags[to] = now
			a.moved.Add(1)
		default:
			a.remove(tag, now)
			a.deleted.Add(1)
		}
	}
}

// remove deletes a tag, or an image with all its tags.
func (a *author) remove(tag, digest string) {
	name, whole := tag, a.random.IntN(2) == 0
	if whole {
		name = digest
	}
	a.untilDone("a delete", func(server string) bool {
		status, _ := ask(http.MethodDelete, at(server, a.repo, "manifests/"+name), "", nil)
		return status == http.StatusAccepted || status == http.StatusNotFound
	})
	if !whole {
		a.tags[tag] = ""
		return
	}
	a.images[digest] = nil
	for tag, now := range a.tags {
		if now == digest {
			a.tags[tag] = ""
		}
	}
}

// check compares what a server has with what was acknowledged.
func (a *author) check(server string, whole bool) {
	for tag, digest := range a.tags {
		status, manifest := ask(http.MethodGet, at(server, a.repo, "manifests/"+tag), ociManifest, nil)
		switch {
		case digest == "" && status != http.StatusNotFound:
			a.t.Errorf("%s: %s:%s was deleted, and is answered by %d", server, a.repo, tag, status)
		case digest != "" && (status != http.StatusOK || digestOf(manifest) != digest):
			a.t.Errorf("%s: %s:%s is %d %s, and not %s", server, a.repo, tag, status, digestOf(manifest), digest)
		case digest != "" && whole:
			a.checkBlobs(server, tag, manifest)
		}
	}
	for digest, manifest := range a.images {
		if manifest != nil {
			continue
		}
		if status, _ := ask(http.MethodGet, at(server, a.repo, "manifests/"+digest), ociManifest, nil); status != http.StatusNotFound {
			a.t.Errorf("%s: %s@%s was deleted, and is answered by %d", server, a.repo, digest, status)
		}
	}
}

func (a *author) checkBlobs(server, tag string, manifest []byte) {
	var doc struct {
		Config struct{ Digest string }
		Layers []struct{ Digest string }
	}
	if err := json.Unmarshal(manifest, &doc); err != nil {
		a.t.Error(err)
	}
	for _, l := range append(doc.Layers, doc.Config) {
		if status, b := ask(http.MethodGet, at(server, a.repo, "blobs/"+l.Digest), octets, nil); status != http.StatusOK || digestOf(b) != l.Digest {
			a.t.Errorf("%s: %s:%s: its layer %s is answered by %d", server, a.repo, tag, l.Digest, status)
		}
	}
}

// TestBucketLosesNothing has clients push, move and delete tags at three servers that share only a bucket, and clean it up. Servers are killed
// and lose their disks, and so is the object storage, which keeps its disk. What was acknowledged must be there, and what was deleted must not.
func TestBucketLosesNothing(t *testing.T) {
	// A push or delete that is killed midway blocks conflicting changes until its announcement expires, which takes a minute.
	// By default, the tests of cache/bucket cover such faults.
	testenv.Extended(t)
	t.Parallel()
	s := newStorage(t)
	rules := mustWrite(t, filepath.Join(t.TempDir(), "config.yaml"), s.text+`
push: {untagged: 1m, replaced: 1m}
tags: [{match: "**", fresh: never}]
`)
	var servers []*tidepool
	all := &crowd{t: t}
	all.left.Store(int64(*bucketChanges))
	for range 3 {
		servers = append(servers, serve(t, "--hosted", hosted, "--config", rules))
		all.servers = append(all.servers, servers[len(servers)-1].addr)
	}
	var authors []*author
	var working sync.WaitGroup
	for i := range min(max(*bucketChanges/20, 8), 64) {
		a := &author{crowd: all, repo: fmt.Sprint("team/app", i), random: rand.New(rand.NewPCG(1, uint64(i))), tags: map[string]string{}, images: map[string][]byte{}}
		authors = append(authors, a)
		working.Go(a.work)
	}
	began, kills := time.Now(), 0
	if end, ok := t.Deadline(); ok {
		time.AfterFunc(time.Until(end)-time.Minute, func() { all.left.Store(0) })
	}
	for ; !t.Failed(); kills++ {
		next := all.left.Load() - rand.Int64N(int64(*bucketChanges)/50+40)
		for all.left.Load() > max(0, next) && !t.Failed() {
			time.Sleep(time.Duration(rand.IntN(100)) * time.Millisecond) // they are killed at any moment
		}
		if all.left.Load() <= 0 {
			break
		}
		if kills%5 == 1 {
			s.Kill()
			time.Sleep(time.Duration(rand.IntN(2000)) * time.Millisecond)
			s.restart()
			continue
		}
		p := servers[rand.IntN(len(servers))]
		p.Kill()
		must(t, os.RemoveAll(p.data))
		p.restart()
	}
	working.Wait()
	t.Logf("%d pushes, %d tag moves and %d deletes in %v; %d kills, and %d tries that failed",
		all.pushed.Load(), all.moved.Load(), all.deleted.Load(), time.Since(began).Round(time.Second), kills, all.tries.Load())
	fresh := serve(t, "--hosted", hosted, "--config", rules)
	time.Sleep(time.Second) // servers ask again for a manifest after a second
	for _, a := range authors {
		working.Go(func() {
			a.check(fresh.addr, true)
			for _, server := range all.servers {
				a.check(server, false)
			}
		})
	}
	working.Wait()
	if tags := slices.Collect(maps.Keys(authors[0].tags)); len(tags) == 0 {
		t.Error("nothing was pushed")
	}
}
