package cluster

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cluster/internal/transport"
	"github.com/tidepool-oci/tidepool/cluster/membership"
)

// TestEachByteOnce checks that each object is fetched once and has one owner if all members get requests for
// everything. There are five and ten members only in the long tests.
func TestEachByteOnce(t *testing.T) {
	raceOnlyInShort(t)
	for _, n := range []int{1, 3, 5, 10} {
		if !long && n > 3 {
			continue
		}
		inBubble(t, fmt.Sprint(n), func(t *testing.T) {
			w := newRegistry()
			refs := w.corpus(8, 3, 200<<10)
			c := newCluster(t, w, n)
			for range 2 { // uncached, then cached
				c.pullAll(c.nodes, refs)
			}
			if n, what := most(w.gets); n != 1 || len(w.gets) != len(refs) {
				t.Errorf("%s was fetched %d times; %d things of %d", what, n, len(w.gets), len(refs))
			}
			time.Sleep(2 * time.Minute)
			var held, distinct int64
			for _, b := range w.blobs {
				distinct += int64(len(b))
			}
			for _, n := range c.nodes {
				held += n.store.Stats().DiskBytes - n.store.Stats().HotCopyBytes
			}
			if ratio := float64(held) / float64(distinct); ratio < 1 || ratio > 1.01 {
				t.Errorf("%.2f times what there is is kept", ratio)
			}
			time.Sleep(6 * time.Minute) // the tags are stale then
			w.forget()
			for range 2 {
				c.pullAll(c.nodes, refs)
			}
			if n, what := most(w.heads); n != 1 || len(w.heads) != 8 || len(w.gets) != 0 {
				t.Errorf("aged: %s was asked for %d times; %d tags of 8; %v fetched", what, n, len(w.heads), w.gets)
			}
			w.mu.Lock()
			w.down = true
			w.mu.Unlock()
			time.Sleep(6 * time.Minute)
			c.pullAll(c.nodes, refs)
		})
	}
}

// TestSlowRegistry checks that a slow registry is not taken for a dead member, so that no other member asks it.
func TestSlowRegistry(t *testing.T) {
	testenv.Slow(t)
	inBubble(t, "", func(t *testing.T) {
		w := newRegistry()
		w.slow, w.pace = 20*time.Second, 10*time.Millisecond
		refs := w.corpus(4, 2, 500<<10)
		c := newCluster(t, w, 5)
		c.pullAll(c.nodes, refs)
		if n, what := most(w.gets); n != 1 {
			t.Errorf("%s was fetched %d times", what, n)
		}
	})
}

// TestDeadMembers checks that requests are served quickly if the owner is dead or does not respond.
func TestDeadMembers(t *testing.T) {
	raceOnlyInShort(t)
	for name, kill := range map[string]func(c *fakeCluster, n *node){
		"gone": func(_ *fakeCluster, n *node) { n.stop() },
		// It accepts connections, but does not respond.
		"stopped": func(c *fakeCluster, n *node) { n.stop(); _, _ = c.net.Listen(n.Addr) },
	} {
		inBubble(t, name, func(t *testing.T) {
			w := newRegistry()
			refs := w.corpus(10, 3, 100<<10)
			c := newCluster(t, w, 3)
			dead := c.nodes[2]
			kill(c, dead)
			began := time.Now()
			c.pullAll(c.nodes[:2], refs)
			if took := time.Since(began); took > 5*time.Second {
				t.Errorf("it took %v", took)
			}
			if n, what := most(w.gets); n > 2 {
				// The next member may fetch twice, if it was waiting itself when another member asked it.
				t.Errorf("%s was fetched %d times", what, n)
			}
			for _, n := range c.nodes[:2] {
				if left := n.router.Remotes.Exclusions(); len(left) != 1 || left[dead.Name] == 0 {
					t.Errorf("%s has left alone %v, want %s and nobody else", n.Name, left, dead.Name)
				}
			}
		})
	}
}

// TestJoin checks that a new member gets the content that it owns now from the former owners and not from the registry.
func TestJoin(t *testing.T) {
	testenv.Slow(t)
	inBubble(t, "", func(t *testing.T) {
		w := newRegistry()
		c, refs := newFullCluster(t, w, 3)
		c.add()
		c.agree()
		c.pullAll(c.nodes, refs)
		for what := range w.gets {
			t.Errorf("%s was fetched again", what)
		}
	})
}

// TestDisagreement checks that members with different rings do not wait for each other for ever and cause few
// additional requests.
func TestDisagreement(t *testing.T) {
	testenv.Slow(t)
	testenv.Extended(t)
	t.Parallel()
	seeds := uint64(20)
	if !long {
		seeds = 2
	}
	for seed := range seeds {
		inBubble(t, fmt.Sprint(seed), func(t *testing.T) {
			w := newRegistry()
			w.slow, w.pace = time.Second, 20*time.Millisecond
			refs := w.corpus(4, 2, 1<<20)
			c := newCluster(t, w, 4)
			r := rand.New(rand.NewPCG(seed, 0))
			for _, n := range c.nodes { // each sees itself and some of the others
				all := map[string]Member{n.Name: n.Member}
				for _, o := range c.nodes {
					if r.IntN(2) == 0 {
						all[o.Name] = o.Member
					}
				}
				n.sees(all)
			}
			began := time.Now()
			c.pullAll(c.nodes, refs)
			if took := time.Since(began); took > 30*time.Second {
				t.Errorf("it took %v", took)
			}
			if n, what := most(w.gets); n > 4 {
				t.Errorf("%s was fetched %d times by 4 members", what, n)
			}
		})
	}
	inBubble(t, "two, each of the other", func(t *testing.T) {
		w := newRegistry()
		w.slow, w.pace = time.Second, 20*time.Millisecond
		ref := w.blob(2<<20, 5)
		tag := w.image("library/x", "1", ref)
		c := newCluster(t, w, 2)
		for i, n := range c.nodes { // each believes that the other owns everything
			other := c.nodes[1-i].Member
			self := n.Member
			self.State = membership.Draining
			n.sees(map[string]Member{self.Name: self, other.Name: other})
		}
		began := time.Now()
		c.pullAll(c.nodes, []cache.Ref{ref, tag})
		if took := time.Since(began); took > 10*time.Second {
			t.Errorf("it took %v", took)
		}
		if n, what := most(w.gets); n > 2 {
			t.Errorf("%s was fetched %d times", what, n)
		}
	})
}

// TestLyingMember checks that corrupt bytes of a member reach no client.
func TestLyingMember(t *testing.T) {
	inBubble(t, "", func(t *testing.T) {
		w := newRegistry()
		refs := w.corpus(6, 3, 300<<10)
		c := newCluster(t, w, 3)
		liar := c.nodes[0]
		liar.setHandler(lying{liar.handler()})
		for _, n := range c.nodes[1:] {
			for _, ref := range refs {
				err := n.pull(t.Context(), w, ref)
				if errors.Is(err, cache.ErrCorrupt) { // it was cut off, so the client retries
					err = n.pull(t.Context(), w, ref)
				}
				if err != nil {
					t.Error(err)
				}
			}
		}
		if n, what := most(w.gets); n > 3 {
			t.Errorf("%s was fetched %d times", what, n)
		}
	})
}

// lying flips a bit in each body.
type lying struct{ http.Handler }

func (l lying) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	l.Handler.ServeHTTP(&flipping{ResponseWriter: w}, r)
}

type flipping struct {
	http.ResponseWriter
	n int
}

func (f *flipping) Unwrap() http.ResponseWriter { return f.ResponseWriter }

func (f *flipping) Write(p []byte) (int, error) {
	p = bytes.Clone(p)
	if f.n == 0 && len(p) > 7 {
		p[7] ^= 1
	}
	f.n += len(p)
	return f.ResponseWriter.Write(p)
}

// TestErrors checks that all members return the error that the registry returned to the owner.
func TestErrors(t *testing.T) {
	inBubble(t, "", func(t *testing.T) {
		w := newRegistry()
		c := newCluster(t, w, 3)
		missing := cache.Ref{Registry: "docker.io", Repo: "library/none", Kind: cache.KindManifest, Tag: "1"}
		for _, n := range c.nodes {
			if err := n.pull(t.Context(), w, missing); !errors.Is(err, cache.ErrNotFound) {
				t.Errorf("%s: %v", n.Name, err)
			}
		}
		w.down = true
		missing.Tag = "2"
		for _, n := range c.nodes {
			if err := n.pull(t.Context(), w, missing); !errors.Is(err, cache.ErrUnavailable) || errors.Is(err, cache.ErrNotFound) {
				t.Errorf("%s: %v", n.Name, err)
			}
		}
	})
}

// TestPinnedHere checks that a member has what it pinned, whoever owns it, even without the other members and the
// registry.
func TestPinnedHere(t *testing.T) {
	raceOnlyInShort(t)
	inBubble(t, "", func(t *testing.T) {
		w := newRegistry()
		refs := w.corpus(3, 3, 200<<10)
		c := newCluster(t, w, 5)
		c.pullAll(c.nodes, refs)
		n := c.nodes[0]
		ahead := content.WithKeep(content.WithUrgency(t.Context(), cache.Warming), content.ForPin)
		for i := 0; i < len(refs); i += 4 { // an image and its layers
			b, err := n.store.Open(ahead, refs[i], cache.Whole)
			if err != nil {
				t.Fatal(err)
			}
			p := cache.Pin{Ref: refs[i], Owner: "test", Parts: []cache.Part{{Ref: refs[i], Desc: b.Desc, AsOf: b.AsOf}, {Ref: refs[i].At(b.Digest), Desc: b.Desc}}}
			_ = b.Close()
			for _, ref := range refs[i+1 : i+4] {
				l, err := n.store.Open(ahead, ref, cache.Whole)
				if err == nil {
					err = errors.Join(l.Prove(ahead), l.Close())
				}
				if err != nil {
					t.Fatal(err)
				}
				p.Parts = append(p.Parts, cache.Part{Ref: ref, Desc: l.Desc})
			}
			if err := n.store.Pin(t.Context(), p); err != nil {
				t.Error(err)
			}
		}
		w.down = true
		for _, other := range c.nodes[1:] {
			other.stop()
		}
		time.Sleep(time.Hour)
		c.pullAll(c.nodes[:1], refs)
	})
}

// TestRotationBreaksNoQuestion replaces a secret at one member after the other while connections that use it are open.
// Each request gets a response.
// Guards against CVE-2025-68121.
func TestRotationBreaksNoQuestion(t *testing.T) {
	testenv.Slow(t)
	inBubble(t, "", func(t *testing.T) {
		w := newRegistry()
		refs := w.corpus(10, 3, 50<<10)
		c := newCluster(t, w, 3)
		old, young := c.secrets[0], []byte("another secret of sixteen bytes and more")
		for _, secrets := range [][][]byte{{old, young}, {young, old}, {young}} {
			for _, n := range c.nodes {
				c.pullAll(c.nodes, refs)
				if err := n.who.Follow(secrets); err != nil {
					t.Fatal(err)
				}
				c.allSay(t)
			}
		}
		c.pullAll(c.nodes, refs)
		for _, n := range c.nodes {
			if s := n.router.Stats(); s.Silent > 0 || s.Told == 0 {
				t.Errorf("%s: %+v", n.Name, s)
			}
		}
		time.Sleep(transport.IdleTimeout) // unused connections take five seconds to close
	})
}

// allSay checks that all members respond to status requests of all others.
func (c *fakeCluster) allSay(t *testing.T) {
	t.Helper()
	for _, n := range c.nodes {
		if said := n.router.Remotes.Doing(t.Context(), n.view.Load()); len(said) != len(c.nodes)-1 {
			t.Errorf("to %s only %d of the others say how they do", n.Name, len(said))
		}
	}
}
