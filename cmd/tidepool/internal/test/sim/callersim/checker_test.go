// Package callersim checks access: caller with access_if_down in a simulated cluster, against a model of what the registry has told whom.
package callersim

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidepool-oci/tidepool/cache/tunetest"
	testenv "github.com/tidepool-oci/tidepool/cmd/tidepool/internal/test/env"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/internal/test/sim/habits"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

const (
	registry      = "corp.test"
	originAddress = "127.0.0.1:80" // in the simulated network; credentials may go to it without TLS
	password      = "open sesame"
	accessFor     = 10 * time.Second
	accessIfDown  = 72 * time.Hour
	settling      = 2 * time.Minute  // for retries and circuit breakers
	longestPull   = 15 * time.Second // even if the registry hangs
	publicRepo    = "open/app"       // until a step makes it private
)

var (
	users = []string{"", "user-a", "user-b"}
	repos = []string{"team/one", "team/two", publicRepo}
)

func TestOutageServesThePermittedAndNobodyWhoWasDenied(t *testing.T) {
	seeds := tunetest.Seeds(t, 200, 0, 2, 4, 45, 63) // the last two found denials by 404 that a partitioned member could not recognize
	if testing.Short() {
		seeds = seeds[:1]
	}
	for _, seed := range seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			testenv.ExtendedUnless(t, seed <= 2)
			synctest.Test(t, func(t *testing.T) {
				t.Cleanup(func() { time.Sleep(10 * time.Second) }) // TLS connections take a moment to close
				w := newWorld(t, seed)
				for range 4 {
					w.work()
					w.outage()
				}
				w.scaleDown()
				if w.served == 0 || w.refused == 0 {
					t.Errorf("outages served %d pulls and refused %d, want some of each", w.served, w.refused)
				}
			})
		})
	}
}

type access struct{ user, repo string }

type world struct {
	t       *testing.T
	rand    *rand.Rand
	network origintest.Net
	origin  *origintest.Origin
	harbor  *habits.Harbor // nil if the registry is another product
	oddity  habits.Oddity
	members []*member
	conns   sync.Map // between members
	images  map[string]*origintest.Image
	skipped atomic.Int64 // how far the caches' wall clocks have jumped, which is cheaper than simulating days

	granted         map[access]time.Duration // the value of skipped at the last pull, unless it was denied since
	served, refused int
}

func anyOf[T any](w *world, all []T) T { return all[w.rand.IntN(len(all))] }

func (w *world) oneIn(n int) bool { return w.rand.IntN(n) == 0 }

func newWorld(t *testing.T, seed uint64) *world {
	w := &world{t: t, rand: rand.New(rand.NewPCG(seed, 1)), origin: origintest.New(),
		images: map[string]*origintest.Image{}, granted: map[access]time.Duration{}}
	w.origin.RequireToken(origintest.TokenServer{Life: time.Second})
	w.origin.Private(repos[:2]...)
	for _, user := range users[1:] {
		w.origin.Account(user, password)
	}
	layers := []origintest.Layer{{Size: 100 << 10, Form: origintest.Raw}}
	for _, repo := range repos { // some have the same content
		w.images[repo] = w.origin.PutImage(repo, "1", origintest.Spec{Seed: w.rand.Uint64N(2), Layers: layers})
	}
	w.serveRegistry(seed)
	w.startCluster([]int{3, 3, 7, 2, 1}[seed%5])
	return w
}

// serveRegistry picks how the registry denies a repository: with a 404, or as distribution, Gitea or Harbor do.
func (w *world) serveRegistry(seed uint64) {
	server := w.origin.Server()
	w.oddity = habits.Oddities[(seed+seed/5)%uint64(len(habits.Oddities))] // each with every size of cluster
	w.oddity.Apply(w.origin)
	w.origin.Behave(origintest.Manners{Hides: seed%2 == 1})
	switch seed % 6 {
	case 2:
		server.Handler = habits.Gitea{Origin: w.origin}
	case 4:
		w.harbor = &habits.Harbor{Origin: w.origin}
		server.Handler = w.harbor
	}
	listener, err := w.network.Listen(originAddress)
	must(w.t, err)
	go func() { _ = server.Serve(listener) }() // it runs until it is closed
	w.t.Cleanup(func() { _ = server.Close() })
}

// work has clients pull while the registry is up and changes its mind. One member may be partitioned or stopped meanwhile.
func (w *world) work() {
	away := anyOf(w, w.members)
	if len(w.members) > 1 && w.oneIn(3) {
		w.t.Log(away.Self(), "stops")
		away.stop()
		defer away.start()
	} else if !w.oneIn(3) {
		w.t.Log(away.Self(), "is partitioned")
		away.isPartitioned.Store(true)
		defer away.isPartitioned.Store(false)
		w.hangUp()
	}
	time.Sleep(settling)
	for range 16 {
		if w.oneIn(4) {
			w.origin.Account(anyOf(w, users[1:]), password, anyOf(w, repos))
		}
		if w.oneIn(40) {
			w.origin.Private(publicRepo)
		}
		if m := anyOf(w, w.members); m.lists.Load() != nil {
			w.pullWhileUp(m, access{anyOf(w, users), anyOf(w, repos)})
		}
		time.Sleep(time.Minute) // the member asks the registry again after that, whatever its answer was
	}
}

func (w *world) pullWhileUp(m *member, a access) {
	want := w.origin.WouldServe(http.MethodHead, "/v2/"+a.repo+"/manifests/1", a.user)
	m.provokeOddity(a, want)
	err := m.pull(a, false)
	w.t.Logf("%v at %s: %v", a, m.Self(), err)
	if (err == nil) != want {
		w.t.Fatalf("the registry is up, and would serve that pull: %t", want)
	}
	delete(w.granted, a)
	if want {
		w.granted[a] = time.Duration(w.skipped.Load())
	}
}

// provokeOddity makes the request that the registry mishandles, unless pulls of shared layers already do.
func (m *member) provokeOddity(a access, mayPull bool) {
	switch m.oddity {
	case habits.Azure:
		m.request(a, http.MethodGet, "tags/list")
		time.Sleep(time.Second) // A denied list ends the permission, and only a later pull renews it.
	case habits.Nexus:
		layer := m.images[a.repo].Variants[0].Layers[0]
		res := m.request(a, http.MethodGet, "blobs/"+layer.Digest.String(), "bytes=100-199")
		if (res.Code == http.StatusPartialContent) != mayPull {
			m.t.Fatalf("%v at %s got %d for a range, want it to be served: %t", a, m.Self(), res.Code, mayPull)
		}
	}
}

// scaleDown removes half of the members after further pulls. Their handovers must change nothing about who gets what in an outage.
func (w *world) scaleDown() {
	w.work()
	time.Sleep(settling)
	if w.oneIn(2) {
		w.origin.When().Status(http.StatusServiceUnavailable)
	}
	for range len(w.members) / 2 {
		anyOf(w, w.running()).leave()
	}
	w.outage()
}

// outage has every client pull every image at every member. None of that may extend a permission.
func (w *world) outage() {
	rule := w.origin.When()
	defer w.oddity.Apply(w.origin)
	defer w.origin.Heal()
	if w.harbor != nil && w.oneIn(2) {
		w.harbor.IsDatabaseDown.Store(true)
		defer w.harbor.IsDatabaseDown.Store(false)
	} else {
		anyOf(w, []func() *origintest.Rule{rule.Drop, rule.Hang,
			func() *origintest.Rule { return rule.Status(http.StatusServiceUnavailable) },
			func() *origintest.Rule { return rule.Status(http.StatusTooManyRequests) },
		})()
	}
	time.Sleep(time.Second)
	for _, m := range w.running() {
		if w.oneIn(3) {
			m.stop()
			m.start()
		}
	}
	now := time.Duration(w.skipped.Add(int64(anyOf(w, []time.Duration{0, 45 * time.Hour}))))
	time.Sleep(settling)
	isPermitted := func(a access) bool {
		at, ok := w.granted[a]
		return ok && now-at < accessIfDown
	}
	for _, m := range w.running() {
		for _, repo := range repos {
			for _, user := range users {
				a := access{user, repo}
				awaitsChallenge := w.oneIn(2)
				w.checkPull(m, a, awaitsChallenge, isPermitted(a) || awaitsChallenge && isPermitted(access{"", repo}))
			}
		}
	}
}

func (w *world) checkPull(m *member, a access, awaitsChallenge, want bool) {
	began := time.Now()
	err := m.pull(a, awaitsChallenge)
	switch took := time.Since(began); {
	case (err == nil) != want:
		w.t.Fatalf("%v at %s in an outage, awaiting a challenge: %t: got %v, want it to pull: %t", a, m.Self(), awaitsChallenge, err, want)
	case want && took > longestPull && !awaitsChallenge:
		w.t.Fatalf("%v at %s took %v, want at most %v", a, m.Self(), took, longestPull)
	case want:
		w.served++
		return
	}
	w.refused++
	for _, path := range []string{"manifests/" + w.images[a.repo].Top.Digest.String(), "blobs/" + w.images[a.repo].Blobs[0].Digest.String()} {
		if res := m.request(a, http.MethodGet, path); res.Code < http.StatusBadRequest {
			w.t.Fatalf("%v at %s got %s in an outage, want an error", a, m.Self(), path)
		}
	}
}

// pull makes the requests of containerd, which sends credentials only after a challenge, or else those of Podman.
func (m *member) pull(a access, awaitsChallenge bool) error {
	image := m.images[a.repo]
	paths := []string{"manifests/1"}
	if awaitsChallenge {
		res := m.request(access{"", a.repo}, http.MethodHead, paths[0])
		if res.Code == http.StatusUnauthorized {
			res = m.request(a, http.MethodHead, paths[0])
		} else {
			a.user = ""
		}
		if res.Code != http.StatusOK {
			return fmt.Errorf("HEAD: %d", res.Code)
		}
		paths[0] = "manifests/" + res.Header().Get("Docker-Content-Digest")
	}
	for _, blob := range image.Blobs {
		paths = append(paths, "blobs/"+blob.Digest.String())
	}
	for i, part := range append([]origintest.Item{image.Top}, image.Blobs...) {
		if res := m.request(a, http.MethodGet, paths[i]); !bytes.Equal(res.Body.Bytes(), part.Content.Bytes()) {
			return fmt.Errorf("%s: %d %.200q", paths[i], res.Code, res.Body)
		}
	}
	return nil
}

func (m *member) request(a access, method, path string, ranges ...string) *httptest.ResponseRecorder {
	req := httptest.NewRequestWithContext(m.t.Context(), method, "/v2/"+a.repo+"/"+path, nil)
	if a.user != "" {
		req.SetBasicAuth(a.user, password)
	}
	for _, span := range ranges {
		req.Header.Add("Range", span)
	}
	res := httptest.NewRecorder()
	m.handler.ServeHTTP(res, req)
	return res
}
