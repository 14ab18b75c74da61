package e2e

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/test/testenv"
)

// pusher pushes and deletes tags of its own at any member of a cluster, and knows what the cluster has acknowledged.
type pusher struct {
	t       *testing.T
	members []*tidepool
	client  *http.Client
	r       *rand.Rand
	repo    string
	tags    map[string]string // the digest; "": deleted. What was not acknowledged is not there
	names   [20]string        // the tags in use
	pushes  int
	deletes int
	failed  map[int]int // requests that were refused or not answered, by status
}

// do sends a request to a member that answers. If one is killed with the request, that may still have an effect later: then the
// status is 0, unless the request changes nothing.
func (p *pusher) do(method, path string, body []byte, kind string) (status int, header http.Header) {
	for range 20 {
		m := p.members[p.r.IntN(len(p.members))]
		req, err := http.NewRequestWithContext(p.t.Context(), method, "http://"+m.addr+path, bytes.NewReader(body))
		must(p.t, err)
		req.Header.Set("Content-Type", kind)
		res, err := p.client.Do(req)
		if err != nil && (method == "PUT" || method == "DELETE") && !errors.Is(err, syscall.ECONNREFUSED) {
			return 0, nil
		}
		if err != nil { // it was killed
			select {
			case <-time.After(20 * time.Millisecond):
				continue
			case <-p.t.Context().Done():
				return 0, nil
			}
		}
		text, _ := io.ReadAll(res.Body)
		_ = res.Body.Close()
		if res.StatusCode == 500 || res.StatusCode == 400 {
			p.t.Errorf("%s %s at %s: %d %s", method, path, m.addr, res.StatusCode, text)
		}
		return res.StatusCode, res.Header
	}
	return 0, nil
}

func (p *pusher) push(tag string) {
	layer := []byte(fmt.Sprint(p.repo, tag, p.r.Uint64()))
	var parts []map[string]any
	for _, blob := range [][]byte{[]byte("{}"), layer} {
		d := content.Sum(blob).String()
		parts = append(parts, map[string]any{"mediaType": "application/octet-stream", "digest": d, "size": len(blob)})
		if status, _ := p.do("POST", "/v2/"+p.repo+"/blobs/uploads/?digest="+d, blob, "application/octet-stream"); status != 201 {
			p.failed[status]++
			return // the tag is as it was
		}
	}
	const kind = "application/vnd.oci.image.manifest.v1+json"
	m, err := json.Marshal(map[string]any{"schemaVersion": 2, "mediaType": kind, "config": parts[0], "layers": parts[1:]})
	must(p.t, err)
	status, _ := p.do("PUT", "/v2/"+p.repo+"/manifests/"+tag, m, kind)
	if status == 201 {
		p.pushes++
		p.tags[tag] = content.Sum(m).String()
		return
	}
	p.lose(tag, status)
}

// lose notes that nobody knows what a tag stands for.
func (p *pusher) lose(tag string, status int) {
	p.failed[status]++
	delete(p.tags, tag)
	if status == 0 {
		i := slices.Index(p.names[:], tag)
		p.names[i] += "x"
	}
}

func (p *pusher) delete(tag string) {
	reference := tag
	if p.r.IntN(2) == 0 {
		reference = p.tags[tag]
	}
	status, _ := p.do("DELETE", "/v2/"+p.repo+"/manifests/"+reference, nil, "")
	if status == 202 {
		p.deletes++
		p.tags[tag] = ""
		return
	}
	p.lose(tag, status)
}

// check asks for a tag, and compares the answer with what was acknowledged.
func (p *pusher) check(tag, when string) {
	want, known := p.tags[tag]
	if !known {
		return
	}
	var status int
	var header http.Header
	eventually(p.t, "members answer", func() bool { // those that may have the tag can be dead
		status, header = p.do("HEAD", "/v2/"+p.repo+"/manifests/"+tag, nil, "")
		return status > 0 && status < 500 || p.t.Context().Err() != nil
	})
	switch got := header.Get("Docker-Content-Digest"); {
	case want == "" && status == 200:
		p.t.Errorf("%s: %s:%s was deleted and is served", when, p.repo, tag)
	case want != "" && (status != 200 || got != want):
		p.t.Errorf("%s: %s:%s: %d, %s, want %s", when, p.repo, tag, status, got, want)
	}
}

// TestPushesAmongDeaths pushes and deletes at three members, while one after the other is killed and started again. Nothing that was
// acknowledged is missing, and nothing that was deleted is served.
func TestPushesAmongDeaths(t *testing.T) {
	testenv.Extended(t)
	t.Parallel()
	pushers, steps, each := 4, 30, 40 // a member is killed after so many steps of all
	if testenv.Long {
		steps, each = 2500, 250
	}
	c := gather(t, 3, "http://127.0.0.1:1", "--hosted", hosted, "--replicas", "2", "--offline")
	var all []*pusher
	var running sync.WaitGroup
	t.Cleanup(running.Wait) // a pusher that fails after the test has ended would abort all other tests
	var done atomic.Int64
	for i := range pushers {
		p := &pusher{t: t, members: c.members, client: &http.Client{Timeout: patience}, r: rand.New(rand.NewPCG(7, uint64(i))),
			repo: fmt.Sprintf("%s/app%d", hosted, i), tags: map[string]string{}, failed: map[int]int{}}
		for i := range p.names {
			p.names[i] = fmt.Sprint("v", i)
		}
		all = append(all, p)
		running.Go(func() {
			defer done.Add(int64(steps)) // it may have stopped early
			for range steps {
				tag := p.names[p.r.IntN(len(p.names))]
				if p.tags[tag] != "" && p.r.IntN(2) == 0 {
					p.delete(tag)
				} else {
					p.push(tag)
				}
				p.check(tag, "at once")
				done.Add(1)
				if t.Failed() {
					return
				}
			}
		})
	}
	for i := 1; i*each < pushers*steps; i++ {
		eventually(t, "the pushes go on", func() bool { return done.Load() >= int64(i*each) })
		m := c.members[i%3]
		m.Kill()
		m.restart()
		c.settle(3)
	}
	running.Wait()
	for _, p := range all {
		for _, m := range c.members {
			p.members = []*tidepool{m}
			for tag := range p.tags {
				p.check(tag, "at the end, at "+m.addr)
			}
		}
		t.Logf("%s: %d pushes, %d deletes; failed by status: %v", p.repo, p.pushes, p.deletes, p.failed)
	}
}
