package access

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"net/netip"
	"runtime"
	"sync"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"
	"github.com/hashicorp/golang-lru/v2/simplelru"

	"github.com/tidepool-oci/tidepool/cache/base/merge"
	"github.com/tidepool-oci/tidepool/cache/base/system"
	"github.com/tidepool-oci/tidepool/proxy/access/accounts"
)

// passwords compares passwords. That takes long on purpose, so each is compared once, and those of one network one after the other.
//
// Wrong passwords delay the next ones for the same user from the same network. Nobody is refused: many clients may have one address,
// and another one's wrong passwords must not keep the user out. So right passwords are delayed too; otherwise an early answer would
// tell which one is right.
type passwords struct {
	known   simplelru.LRUCache[[32]byte, bool] // results by keyOf
	running merge.Group[[32]byte, bool]        // comparisons by keyOf
	secret  string                             // makes the keys useless to who finds them in a copy of the memory
	hashing chan struct{}                      // has an element for each comparison under way, so that logins do not take all processors

	mu      sync.Mutex // guards the rest
	turns   simplelru.LRUCache[netip.Prefix, chan struct{}]
	guesses simplelru.LRUCache[guessed, *guesses]
}

// guessed is what wrong passwords are counted by.
type guessed struct {
	network netip.Prefix // not valid: of clients whose address is not known
	user    string
}

type guesses struct {
	wrong int
	last  time.Time
}

const (
	// freeAttempts are the wrong passwords of a person who mistypes.
	freeAttempts = 3
	firstDelay   = 500 * time.Millisecond
	// maxDelay is less than clients wait for an answer.
	maxDelay = 8 * time.Second
	// forgetAfter is when wrong passwords do not count any more.
	forgetAfter = 10 * time.Minute
	// maxSources limits the memory. Whoever has so many addresses is not slowed down by any of them.
	maxSources = 10_000
)

func newPasswords() *passwords {
	p := &passwords{secret: rand.Text(), hashing: make(chan struct{}, max(1, runtime.GOMAXPROCS(0)/2))}
	p.known, _ = lru.New[[32]byte, bool](maxVerified) // they fail only for a size below 1
	p.turns, _ = simplelru.NewLRU[netip.Prefix, chan struct{}](maxSources, nil)
	p.guesses, _ = simplelru.NewLRU[guessed, *guesses](maxSources, nil)
	return p
}

// check reports whether a password is right. A result holds until the user's password changes. One that is saved somewhere comes
// again and again: that is no guessing. Requests with the same password at the same time share one comparison.
func (p *passwords) check(ctx context.Context, client netip.Addr, users accounts.Users, user, password string) (right bool, err error) {
	key := sha256.Sum256([]byte(p.secret + users.Version(user) + " " + user + ":" + password))
	if right, ok := p.known.Get(key); ok {
		return right, nil
	}
	right, _, err = p.running.Do(ctx, key, 0, func(ctx context.Context) (bool, error) {
		right, err := p.compare(ctx, guessed{NetworkOf(client), user}, func() bool { return users.Check(user, password) })
		if err == nil {
			p.known.Add(key, right)
		}
		return right, err
	})
	return right, err
}

// compare calls is when it is the client's turn.
func (p *passwords) compare(ctx context.Context, from guessed, is func() bool) (right bool, err error) {
	if err := system.Sleep(ctx, p.delay(from)); err != nil {
		return false, err
	}
	for _, free := range []chan struct{}{p.turn(from.network), p.hashing} {
		select {
		case free <- struct{}{}:
			defer func() { <-free }()
		case <-ctx.Done():
			return false, context.Cause(ctx)
		}
	}
	if right = is(); !right {
		p.count(from)
	}
	return right, nil
}

// turn returns what only one comparison of a network has at a time.
func (p *passwords) turn(network netip.Prefix) chan struct{} {
	p.mu.Lock()
	defer p.mu.Unlock()
	turn, ok := p.turns.Get(network)
	if !ok {
		turn = make(chan struct{}, 1)
		p.turns.Add(network, turn)
	}
	return turn
}

// delay returns how long the next password waits.
func (p *passwords) delay(from guessed) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	g, ok := p.guesses.Get(from)
	if !ok || g.wrong <= freeAttempts || time.Since(g.last) > forgetAfter {
		return 0
	}
	return min(maxDelay, firstDelay<<min(g.wrong-freeAttempts-1, 10))
}

// count records a wrong password. Right ones change nothing: one that is known must not buy more attempts at others.
func (p *passwords) count(from guessed) {
	p.mu.Lock()
	defer p.mu.Unlock()
	g, ok := p.guesses.Get(from)
	if !ok || time.Since(g.last) > forgetAfter {
		g = &guesses{}
		p.guesses.Add(from, g)
	}
	g.wrong, g.last = g.wrong+1, time.Now()
}

// NetworkOf returns the network by which a client is counted: its address, or the /64 of an IPv6 address, because the
// client can use all addresses in that. It is not valid if the address is not.
func NetworkOf(client netip.Addr) netip.Prefix {
	client = plain(client)
	bits := client.BitLen()
	if client.Is6() {
		bits = 64
	}
	network, _ := client.Prefix(bits) // fails only for an address that is not valid
	return network
}
