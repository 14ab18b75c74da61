package scenario

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// tagRegistry lists tags newest first, so not in the order of the specification, and has one image under all of them.
type tagRegistry struct {
	tags     int
	pageSize int
	opaque   bool // its links have a token, and it rejects last
	delay    time.Duration
	down     atomic.Bool
	requests atomic.Int32
}

func (r *tagRegistry) tag(i int) string { return fmt.Sprintf("1.0.%d", r.tags-i) }

var listedImage = origintest.Build(origintest.Spec{})

func (r *tagRegistry) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	query := req.URL.Query()
	switch {
	case r.down.Load():
		w.WriteHeader(http.StatusServiceUnavailable)
		return
	case strings.Contains(req.URL.Path, "/manifests/1."):
		w.Header().Set("Content-Type", listedImage.Top.MediaType)
		_, _ = w.Write(listedImage.Top.Content.Bytes())
		return
	case !strings.HasSuffix(req.URL.Path, "/tags/list"):
		w.WriteHeader(http.StatusNotFound)
		return
	case r.opaque && query.Has("last"):
		w.WriteHeader(http.StatusBadRequest)
		return
	}
	r.requests.Add(1)
	time.Sleep(r.delay) // virtual
	from, _ := strconv.Atoi(query.Get("token"))
	if last, err := strconv.Atoi(strings.TrimPrefix(query.Get("last"), "1.0.")); err == nil {
		from = r.tags - last + 1
	}
	to, page := min(from+r.pageSize, r.tags), []string{}
	for i := from; i < to; i++ {
		page = append(page, r.tag(i))
	}
	if to < r.tags && r.opaque {
		w.Header().Set("Link", fmt.Sprintf(`<?token=%d>; rel="next"`, to))
	} else if to < r.tags {
		w.Header().Set("Link", fmt.Sprintf(`<?last=%s>; rel="next"`, r.tag(to-1)))
	}
	_ = json.NewEncoder(w).Encode(map[string]any{"manifest": map[string]any{"x": map[string]any{"tags": []string{"nested"}}}, "tags": page})
}

// behind starts a server whose docker.io is r, in a network in memory.
func (r *tagRegistry) behind(t *testing.T, p plan) *pool {
	p.net = new(origintest.Net)
	l, err := p.net.Listen("hub.test:80")
	if err != nil {
		t.Fatal(err)
	}
	s := &http.Server{Handler: r}
	go func() { _ = s.Serve(l) }()
	t.Cleanup(func() { _ = s.Close() })
	return fill(t, p)
}

// checkWalk follows the links from a page, asking each server in turn, and checks that it sees each tag once.
func (r *tagRegistry) checkWalk(t *testing.T, page string, servers []*pool, more ...string) {
	t.Helper()
	var got []string
	for i := 0; page != ""; i++ {
		a := servers[i%len(servers)].get(page)
		var doc struct{ Tags []string }
		if a.status != http.StatusOK || json.Unmarshal(a.body, &doc) != nil || i > r.tags {
			t.Fatalf("%s, page %d: %v; %.300s", page, i, a, a.body)
		}
		got = append(got, doc.Tags...)
		page, _, _ = strings.Cut(strings.TrimPrefix(a.header.Get("Link"), "<"), ">")
	}
	want := slices.Clone(more)
	for i := range r.tags {
		want = append(want, r.tag(i))
	}
	slices.Sort(got)
	slices.Sort(want)
	if !slices.Equal(got, want) {
		t.Errorf("listed %d tags, want each of %d once", len(got), len(want))
	}
}

// TestLongTagLists has lists that take too long or have too many pages to be cached.
func TestLongTagLists(t *testing.T) {
	testenv.Slow(t)
	testenv.Extended(t)
	t.Parallel()
	const list = "/v2/app/tags/list"
	slow := func() *tagRegistry { return &tagRegistry{tags: 60, pageSize: 3, delay: 5 * time.Second} }
	bubble(t, "too many pages", func(t *testing.T) {
		r := &tagRegistry{tags: 1010, pageSize: 1}
		w := r.behind(t, plan{})
		w.get(list).is(t, http.StatusOK)
		r.requests.Store(0)
		w.get(list+"?n=100").is(t, http.StatusOK)
		if n := r.requests.Load(); n != 1 {
			t.Errorf("the first page cost %d upstream requests at the second try, want 1", n)
		}
		w.get(list+"?last="+url.QueryEscape("a&ns=other.test")).is(t, http.StatusBadRequest)
		w.get(list+"?part=1").is(t, http.StatusBadRequest)
	})
	bubble(t, "links with tokens, and a pushed tag", func(t *testing.T) {
		r := slow()
		r.opaque = true
		w := r.behind(t, plan{file: "access: {open: true}\nupstreams: {docker.io: {push: true}}"})
		w.image("docker.io/"+repo, "pushed", "a layer")
		for _, query := range []string{"", "?n=2", "?n=1000"} {
			r.checkWalk(t, list+query, []*pool{w}, "pushed")
		}
	})
	bubble(t, "the first page does not wait for the last", func(t *testing.T) {
		r := &tagRegistry{tags: 60, pageSize: 3, delay: time.Second}
		w := r.behind(t, plan{})
		if a := w.get(list + "?n=3"); a.status != http.StatusOK || a.took > 5*time.Second {
			t.Errorf("%v after %v, want it within 5s", a, a.took)
		}
		r.checkWalk(t, list+"?n=2", []*pool{w}) // the sorted list arrives meanwhile
		r.down.Store(true)
		r.checkWalk(t, list+"?n=2", []*pool{w})
	})
	bubble(t, "a virtual upstream", func(t *testing.T) {
		r := slow()
		w := r.behind(t, plan{file: "access: {open: true}\n" +
			"upstreams: {a.test: {type: hosted}, b.test: {type: hosted}, c.test: {type: hosted}, all: {type: virtual, of: [a.test, docker.io, b.test, c.test]}}"})
		w.image("a.test/org/app", "first", "a layer")
		w.image("c.test/org/app", "last", "a layer")
		r.checkWalk(t, "/v2/all/org/app/tags/list?n=2", []*pool{w}, "first", "last")
	})
	bubble(t, "warm with a range, and then an outage", func(t *testing.T) {
		r := slow()
		w := r.behind(t, plan{})
		if a := w.order(http.MethodPost, "/api/v1/warm", `{"images": ["app:<=1.0.1"]}`); !strings.Contains(string(a.body), "app:1.0.1") {
			t.Errorf("warm did not find the tag on the last page: %s", a.body)
		}
		r.down.Store(true)
		if a := w.get(list); a.status != http.StatusOK || !strings.Contains(string(a.body), `["1.0.1"]`) {
			t.Errorf("%v, want the stored tag: %s", a, a.body)
		}
	})
	t.Run("members behind a load balancer", func(t *testing.T) {
		t.Parallel()
		r := &tagRegistry{tags: 20, pageSize: 3, opaque: true}
		s := httptest.NewServer(r)
		t.Cleanup(s.Close)
		members := membersOf(t, origintest.New(), 2, "upstreams: {long.test: {endpoints: '"+s.URL+"'}}")
		r.checkWalk(t, "/v2/long.test/app/tags/list?part=0", members)
	})
	bubble(t, "one response without pages", func(t *testing.T) {
		r := &tagRegistry{tags: 100_010, pageSize: 100_010}
		r.checkWalk(t, list+"?part=0", []*pool{r.behind(t, plan{})})
	})
}
