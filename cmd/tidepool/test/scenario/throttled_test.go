package scenario

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"path"
	"sync"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// throttle lets a number of requests a second through to a registry, and as many at once after a second's pause. What is
// more is refused with 429.
type throttle struct {
	next http.Handler
	rate float64
	says func(http.ResponseWriter) // of when to ask again

	mu      sync.Mutex // guards what follows
	credit  float64
	at      time.Time
	passed  map[string]time.Time // when a path first got through
	allowed int
	refused int
	last    time.Time // when something first got through for the last time
	missing int       // that nobody has asked for yet, or not got
}

// over reports whether all that there is got through.
func (t *throttle) over() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.missing == 0
}

func (t *throttle) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if t.take(r) {
		t.next.ServeHTTP(w, r)
		return
	}
	if t.says != nil {
		t.says(w)
		return
	}
	w.WriteHeader(http.StatusTooManyRequests)
}

func (t *throttle) take(r *http.Request) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	now := time.Now()
	t.credit = min(max(1, t.rate), t.credit+now.Sub(t.at).Seconds()*t.rate)
	t.at = now
	if t.credit < 1-1e-9 {
		t.refused++
		return false
	}
	t.credit--
	t.allowed++
	if name := path.Base(r.URL.Path); r.Method == http.MethodGet && t.passed[name].IsZero() {
		t.passed[name], t.last = now, now
		t.missing--
	}
	return true
}

// refusal is a request that a client was refused.
type refusal struct {
	name   string
	asked  time.Time
	status int
}

// kubelet pulls images one after another, as a node does: one whose pull fails is tried again after 10 s, and twice as
// long each time, up to 5 minutes; meanwhile it pulls the others.
type kubelet struct {
	*pool
	registry *throttle

	mu       sync.Mutex // guards what follows
	longest  time.Duration
	refusals []refusal
}

func (k *kubelet) pullAll(rng *rand.Rand, images []*origintest.Image) {
	type pending struct {
		image int
		at    time.Time
		wait  time.Duration
	}
	var todo []pending
	for _, i := range rng.Perm(len(images)) {
		todo = append(todo, pending{i, time.Now(), 10 * time.Second})
	}
	for len(todo) > 0 && !k.registry.over() {
		next := 0
		for i := range todo {
			if todo[i].at.Before(todo[next].at) {
				next = i
			}
		}
		p := todo[next]
		todo = append(todo[:next], todo[next+1:]...)
		time.Sleep(time.Until(p.at))
		if k.pullOne(p.image, images[p.image]) {
			continue
		}
		time.Sleep(time.Second) // a pull is no cheaper to a node than this
		// The pod is looked at again every ten seconds or so.
		p.at = time.Now().Add(p.wait + time.Duration(rng.Int64N(int64(10*time.Second))))
		p.wait = min(2*p.wait, 5*time.Minute)
		todo = append(todo, p)
	}
}

// pullOne pulls as containerd does: the manifests in turn, then three blobs at a time.
func (k *kubelet) pullOne(i int, img *origintest.Image) bool {
	if !k.has(manifestPath(fmt.Sprintf("t%d", i)), fmt.Sprintf("t%d", i)) {
		return false
	}
	var all sync.WaitGroup
	var mu sync.Mutex
	ok, slots := true, make(chan struct{}, 3)
	for _, b := range img.Blobs {
		slots <- struct{}{}
		mu.Lock()
		failed := !ok
		mu.Unlock()
		if failed {
			break
		}
		all.Go(func() {
			defer func() { <-slots }()
			came := k.has(blobPath(b.Digest), b.Digest.String())
			mu.Lock()
			defer mu.Unlock()
			ok = ok && came
		})
	}
	all.Wait()
	return ok
}

func (k *kubelet) has(url, name string) bool {
	asked := time.Now()
	a := k.get(url, "User-Agent", "containerd/1.7")
	k.mu.Lock()
	defer k.mu.Unlock()
	k.longest = max(k.longest, a.took)
	if a.status == http.StatusOK && a.err == nil {
		return true
	}
	k.refusals = append(k.refusals, refusal{name, asked, a.status})
	return false
}

// TestThrottledRegistry has a registry that allows few requests. These must be used as far as possible, and no client
// may be refused content that would have come within the time that it can wait.
func TestThrottledRegistry(t *testing.T) {
	testenv.Slow(t)
	testenv.Extended(t)
	t.Parallel()
	const clients, images, hold = 200, 50, 10 * time.Second
	said := map[string]func(http.ResponseWriter){
		"without a word": nil,
		"Retry-After": func(w http.ResponseWriter) {
			w.Header().Set("Retry-After", "1")
			w.WriteHeader(http.StatusTooManyRequests)
		},
		"as GHCR": func(w http.ResponseWriter) {
			w.WriteHeader(http.StatusTooManyRequests)
			_ = json.NewEncoder(w).Encode(map[string]any{"errors": []map[string]string{{
				"code": "TOOMANYREQUESTS", "message": "retry-after: 985µs, allowed: 44000/minute",
			}}})
		},
	}
	for _, c := range []struct {
		says   string
		rate   float64
		layers int
	}{
		{"without a word", 1, 2}, {"without a word", 10, 6}, {"without a word", 100, 20}, {"Retry-After", 10, 6}, {"as GHCR", 10, 6},
	} {
		if !testenv.Long && c.rate != 100 {
			continue
		}
		bubble(t, fmt.Sprintf("%s, %v a second", c.says, c.rate), func(t *testing.T) {
			o := origintest.New()
			var all []*origintest.Image
			for i := range images {
				var spec origintest.Spec
				spec.Seed = uint64(i)
				for range c.layers {
					spec.Layers = append(spec.Layers, origintest.Layer{Size: 1 << 10, Form: origintest.Raw})
				}
				all = append(all, o.PutImage(repo, fmt.Sprintf("t%d", i), spec))
			}
			h := &throttle{next: o, rate: c.rate, says: said[c.says], passed: map[string]time.Time{}}
			for _, img := range all {
				h.missing += 1 + len(img.Blobs)
			}
			n := new(origintest.Net)
			l, err := n.Listen("hub.test:80")
			if err != nil {
				t.Fatal(err)
			}
			srv := &http.Server{Handler: h}
			var serving sync.WaitGroup
			serving.Go(func() { _ = srv.Serve(l) })
			t.Cleanup(func() { _ = srv.Close(); serving.Wait() })
			k := &kubelet{pool: fill(t, plan{net: n}), registry: h}
			began := time.Now()
			var pulling sync.WaitGroup
			for i := range clients {
				pulling.Go(func() { k.pullAll(rand.New(rand.NewPCG(uint64(i), 7)), all) })
			}
			pulling.Wait()
			h.mu.Lock() // downloads and prefetches outlast their clients
			defer h.mu.Unlock()
			took := h.last.Sub(began).Seconds()
			used := float64(h.allowed) / (c.rate * took)
			early := 0
			for _, r := range k.refusals {
				if came := h.passed[r.name]; came.After(r.asked) && came.Sub(r.asked) < hold {
					early++
					t.Logf("%s was requested at %v and refused with %d, but arrived %v later", r.name, r.asked.Sub(began), r.status, came.Sub(r.asked))
				}
			}
			t.Logf("%d requests allowed in %.1f s, %.2f of what there is; %d refused by the registry, %d by us, %d of them too early, the longest wait %v",
				h.allowed, took, used, h.refused, len(k.refusals), early, k.longest)
			// Clients give up after 30 seconds without an answer.
			if used < 0.8 || early > 0 || k.longest > 25*time.Second {
				t.Error("want 0.8 used, and nobody refused what would have come")
			}
		})
	}
}
