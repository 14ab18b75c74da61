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

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cache/test/tunetest"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/test/deployed"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/test/sim/habits"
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
	seeds := tunetest.Seeds(t, 200, 0, 2, 4, 57, 45, 63) // the last two found denials by 404 that a partitioned member could not recognize
	if testing.Short() {
		seeds = seeds[:1]
	}
	for _, seed := range seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			testenv.ExtendedUnless(t, seed == 0)
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t, seed)
				w.rollOut()
				for range 4 {
					w.work()
					w.outage()
				}
				w.scaleDown()
				if w.served == 0 || w.refused == 0 {
					t.Errorf("outages served %d pulls and refused %d, want some of each", w.served, w.refused)
				}
				if len(w.members) > 1 && w.exchanges.Load() == 0 {
					t.Error("no exchange of permissions was seen, want them all checked for credentials")
				}
			})
		})
	}
}

type access struct{ user, repo string }

type world struct {
	*deployed.Launcher
	t       *testing.T
	rand    *rand.Rand
	origin  *origintest.Origin
	harbor  *habits.Harbor // nil if the registry is another product
	oddity  habits.Oddity
	members []*member
	images  map[string]*origintest.Image
	skipped atomic.Int64 // how far the caches' wall clocks have jumped, which is cheaper than simulating days

	granted         map[access]time.Duration // the value of skipped at the last pull, unless it was denied since
	served, refused int
	wasPublic       time.Duration // the value of skipped when publicRepo was last up and public; negative after an anonymous denial
	isWithdrawn     bool          // publicRepo has become private
	exchanges       atomic.Int64  // of the list of permissions
}

func anyOf[T any](w *world, all []T) T { return all[w.rand.IntN(len(all))] }

func (w *world) oneIn(n int) bool { return w.rand.IntN(n) == 0 }

func newWorld(t *testing.T, seed uint64) *world {
	w := &world{Launcher: newLauncher(t), t: t, rand: rand.New(rand.NewPCG(seed, 1)), origin: origintest.New(),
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
	w.startCluster([]int{3, 3, 7, 2, 1}[seed%5], seed%4 == 0)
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
	listener, err := w.Network.Listen(originAddress)
	must(w.t, err)
	go func() { _ = server.Serve(listener) }() // it runs until it is closed
	w.t.Cleanup(func() { _ = server.Close() })
}

// rollOut has a user pull a large private layer at all members at once, while an anonymous client tries to. Relaying must serve only the user.
func (w *world) rollOut() {
	const repo, size = "team/large", 1 << 20 // of the smallest blob that is relayed
	w.origin.Private(repo)
	layer := w.origin.PutBlob(repo, origintest.Synthetic(1, size))
	defer w.origin.When(origintest.Blob, origintest.GET).Pace(size / 4).End()
	var clients sync.WaitGroup
	for _, m := range w.members {
		for _, user := range users[:2] {
			clients.Go(func() {
				res := m.request(access{user, repo}, http.MethodGet, "blobs/"+layer.Digest().String())
				if isServed := bytes.Equal(res.Body.Bytes(), layer.Bytes()); isServed != (user != "") {
					w.t.Errorf("%q at %s got %d for a private layer, want it served only to a user", user, m.name, res.Code)
				}
			})
		}
	}
	clients.Wait()
	if len(w.members) > 2 && w.Relayed() == 0 {
		w.t.Error("no member has relayed the large layer, want them to share its download")
	}
}

// work has clients pull while the registry is up and changes its mind. One member may be partitioned or stopped meanwhile.
func (w *world) work() {
	away := anyOf(w, w.members)
	if len(w.members) > 1 && w.oneIn(3) {
		w.t.Log(away.name, "stops")
		away.stop()
		defer away.start()
	} else if !w.oneIn(3) {
		w.t.Log(away.name, "is partitioned")
		away.partition()
		defer w.Network.Heal()
	}
	if !w.isWithdrawn {
		w.wasPublic = time.Duration(w.skipped.Load())
	}
	time.Sleep(settling)
	for range 16 {
		if w.oneIn(4) {
			w.origin.Account(anyOf(w, users[1:]), password, anyOf(w, repos))
		}
		if w.oneIn(40) {
			w.origin.Private(publicRepo)
			w.isWithdrawn = true
		}
		if m := anyOf(w, w.members); m.isRunning() {
			w.pullWhileUp(m, access{anyOf(w, users), anyOf(w, repos)})
		}
		time.Sleep(time.Minute) // the member asks the registry again after that, whatever its answer was
	}
}

func (w *world) pullWhileUp(m *member, a access) {
	want := w.origin.WouldServe(http.MethodHead, "/v2/"+a.repo+"/manifests/1", a.user)
	m.provokeOddity(a, want)
	err := m.pull(a, false)
	w.t.Logf("%v at %s: %v", a, m.name, err)
	if (err == nil) != want {
		w.t.Fatalf("the registry is up, and would serve that pull: %t", want)
	}
	delete(w.granted, a)
	if want {
		w.granted[a] = time.Duration(w.skipped.Load())
	} else if a == (access{"", publicRepo}) {
		w.wasPublic = -1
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
			m.t.Fatalf("%v at %s got %d for a range, want it to be served: %t", a, m.name, res.Code, mayPull)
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
	// tidepool itself asks for an image in use without credentials, to complete it and to confirm that it is still public. So it may
	// have a permission that no anonymous client has got, and may know of the end of one.
	expect := func(a access) expectation {
		at, ok := w.granted[a]
		isPermitted := ok && now-at < accessIfDown
		if a != (access{"", publicRepo}) {
			return expectation{must: isPermitted, may: isPermitted}
		}
		return expectation{must: isPermitted && !w.isWithdrawn, may: w.wasPublic >= 0 && now-w.wasPublic < accessIfDown}
	}
	for _, m := range w.running() {
		for _, repo := range repos {
			for _, user := range users {
				a := access{user, repo}
				awaitsChallenge := w.oneIn(2)
				want := expect(a)
				if anonymous := expect(access{"", repo}); awaitsChallenge {
					want = expectation{must: want.must || anonymous.must, may: want.may || anonymous.may}
				}
				w.checkPull(m, a, awaitsChallenge, want)
			}
		}
	}
}

// expectation says whether a pull has to be served in an outage, and whether it may be.
type expectation struct{ must, may bool }

func (w *world) checkPull(m *member, a access, awaitsChallenge bool, want expectation) {
	began := time.Now()
	err := m.pull(a, awaitsChallenge)
	switch took := time.Since(began); {
	case err == nil && !want.may, err != nil && want.must:
		w.t.Fatalf("%v at %s in an outage, awaiting a challenge: %t: got %v, want %+v", a, m.name, awaitsChallenge, err, want)
	case err == nil && took > longestPull && !awaitsChallenge:
		w.t.Fatalf("%v at %s took %v, want at most %v", a, m.name, took, longestPull)
	case err == nil:
		w.served++
		return
	case want.may:
		return
	}
	w.refused++
	for _, path := range []string{"manifests/" + w.images[a.repo].Top.Digest.String(), "blobs/" + w.images[a.repo].Blobs[0].Digest.String()} {
		if res := m.request(a, http.MethodGet, path); res.Code < http.StatusBadRequest {
			w.t.Fatalf("%v at %s got %d for %s in an outage, want an error", a, m.name, res.Code, path)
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
	req, err := http.NewRequestWithContext(m.t.Context(), method, m.server.URL()+"/v2/"+a.repo+"/"+path, nil)
	must(m.t, err)
	req.Host = hostName
	if a.user != "" {
		req.SetBasicAuth(a.user, password)
	}
	for _, span := range ranges {
		req.Header.Add("Range", span)
	}
	return m.Send("10.1.0.1", m.server, req)
}
