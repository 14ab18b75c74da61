package cluster

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// guard is a registry that requires each client's own login.
type guard struct {
	*fakeRegistry
	mu   sync.Mutex
	may  map[cache.Caller]bool
	seen map[cache.Caller]int // number of requests by caller
}

func (g *guard) admit(ctx context.Context, ref cache.Ref) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	caller := content.CallerOf(ctx)
	g.seen[caller]++
	if !g.may[caller] {
		return fmt.Errorf("%s: %q: %w", ref, caller, cache.ErrDenied)
	}
	return nil
}

func (g *guard) Resolve(ctx context.Context, ref cache.Ref, want cache.Want) (cache.Answer, error) {
	if err := g.admit(ctx, ref); err != nil {
		return cache.Answer{}, err
	}
	return g.fakeRegistry.Resolve(ctx, ref, want)
}

func (g *guard) Open(ctx context.Context, ref cache.Ref, want cache.Want) (cache.Answer, error) {
	if err := g.admit(ctx, ref); err != nil {
		return cache.Answer{}, err
	}
	return g.fakeRegistry.Open(ctx, ref, want)
}

// TestCallersOfMembers checks a registry that requires client logins. Content is downloaded once for all members, no
// client gets content through another member that it may not have, and no login is sent to a member.
func TestCallersOfMembers(t *testing.T) {
	raceOnlyInShort(t)
	inBubble(t, "", func(t *testing.T) {
		w := newRegistry()
		refs := w.corpus(3, 3, 200<<10)
		c := &fakeCluster{t: t, net: new(origintest.Net), fakeRegistry: w, secrets: [][]byte{[]byte("a secret of sixteen bytes and more")}}
		c.guard = &guard{fakeRegistry: w, may: map[cache.Caller]bool{"alice": true, "carol": true}, seen: map[cache.Caller]int{}}
		for range 4 {
			c.add()
		}
		c.agree()
		as := func(who cache.Caller) context.Context { return content.WithCaller(t.Context(), who) }
		outside := func(when string) {
			t.Helper()
			for _, n := range c.nodes {
				for _, who := range []cache.Caller{"bob", "", cache.Member} {
					for _, ref := range refs {
						err := n.pull(as(who), w, ref)
						if err == nil && who != cache.Member {
							t.Errorf("%s: %q has had %s from %s", when, who, ref, n.Name)
						}
					}
				}
			}
		}
		outside("cold")
		for _, who := range []cache.Caller{"alice", "carol"} {
			for _, n := range c.nodes {
				for _, ref := range refs {
					if err := n.pull(as(who), w, ref); err != nil {
						t.Error(err)
					}
				}
				time.Sleep(time.Minute)
			}
			outside("warm")
		}
		blobs := 0
		for _, ref := range refs {
			if ref.Kind == cache.KindBlob {
				blobs++
				if w.gets[ref.String()] != 1 {
					t.Errorf("%s was fetched %d times", ref, w.gets[ref.String()])
				}
				owner := c.nodes[0].view.Load().Ring.Owners(KeyOf(ref), 1)[0].Name
				i := slices.IndexFunc(c.nodes, func(n *node) bool { return n.Name == owner })
				if !c.nodes[i].store.Holds(ref.Digest) {
					t.Errorf("%s is not with its owner", ref)
				}
			}
		}
		if blobs != 9 {
			t.Fatalf("%d blobs", blobs)
		}
		if c.guard.seen[cache.Member] > 0 {
			t.Errorf("the registry was asked %d times in a member's name", c.guard.seen[cache.Member])
		}
		c.guard.mu.Lock()
		c.guard.may["alice"] = false
		c.guard.mu.Unlock()
		time.Sleep(11 * time.Minute) // longer than a permission is cached
		for _, n := range c.nodes {
			for _, ref := range refs {
				if err := n.pull(as("alice"), w, ref); !errors.Is(err, cache.ErrDenied) {
					t.Errorf("%s after she was put out: %s: %v", n.Name, ref, err)
				}
			}
		}
		outside("revoked")
		for _, n := range c.nodes { // the other client still has access
			if err := n.pull(as("carol"), w, refs[1]); err != nil {
				t.Error(err)
			}
		}
	})
}

// TestVouched checks that the parameter vouched is only valid in requests for stored content.
func TestVouched(t *testing.T) {
	for query, ok := range map[string]bool{
		"held=1&vouched=1": true, "vouched=1": false,
	} {
		r, err := http.NewRequest(http.MethodGet, "https://m"+openPath+"?registry=docker.io&repo=a&kind=blob&digest="+cache.Sum(nil).String()+"&"+query, nil)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := parseRequest(r); (err == nil) != ok {
			t.Errorf("%s: %v", query, err)
		}
	}
}

// TestCallersAskFew checks that only members that probably have the content are asked, however many members there are.
func TestCallersAskFew(t *testing.T) {
	inBubble(t, "", func(t *testing.T) {
		w := newRegistry()
		c := &fakeCluster{t: t, net: new(origintest.Net), fakeRegistry: w, secrets: [][]byte{[]byte("a secret of sixteen bytes and more")}}
		c.guard = &guard{fakeRegistry: w, may: map[cache.Caller]bool{"alice": true}, seen: map[cache.Caller]int{}}
		for range 9 {
			c.add()
		}
		c.agree()
		ref := w.blob(10<<10, 1)
		order := c.nodes[0].view.Load().Ring.Owners(KeyOf(ref), 9)
		for _, m := range order {
			n := c.nodes[slices.IndexFunc(c.nodes, func(n *node) bool { return n.Name == m.Name })]
			before := n.router.Stats().Asked
			a, err := n.router.Open(content.WithCaller(t.Context(), "alice"), ref, cache.Whole)
			if err != nil {
				t.Fatal(err)
			}
			_ = a.Body.Close()
			if asked := n.router.Stats().Asked - before; asked > maxPreviousOwners {
				t.Errorf("%s asked %d others", n.Name, asked)
			}
		}
	})
}
