package sim

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"hash/fnv"
	"io"
	"sync"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/test/networktest"
)

// behavior is how a registry answers.
type behavior uint8

const (
	well     behavior = iota
	slow              // its first byte takes seconds
	paced             // its bytes trickle
	broken            // 5xx
	limiting          // 429
	silent            // nothing, until whoever asks gives up
	cutting           // half of its bodies break off
	lying             // half of its bodies have a wrong byte
	moods
)

func (m behavior) String() string {
	return [...]string{"well", "slow", "paced", "broken", "limiting", "silent", "cutting", "lying"}[m]
}

// good says whether who asks gets what there is, sooner or later.
func (m behavior) good() bool { return m <= paced }

const (
	// giveUp is how long a member waits for a word of the registry, and for the next byte: about what the way out to real
	// registries has.
	giveUp = 15 * time.Second
	// connect is how long it tries to reach the registry at all.
	connect = 5 * time.Second
	// stride is how much a paced registry sends at a time.
	stride = 32 << 10
)

// registry has the corpus, and notes what it is asked for.
type hub struct {
	corpus *corpus
	net    *networktest.Net
	seed   uint64

	mu     sync.Mutex
	mood   behavior
	takes  time.Duration // of a slow registry, until its first byte; of a paced one, for each stride
	since  time.Time     // since when it is good; zero: it is not
	asked  int           // requests, to tell one from another
	ledger *ledger
}

// hubHost is where the registry is on the network.
const hubHost = "hub"

func newHub(seed uint64, c *corpus, n *networktest.Net) *hub {
	return &hub{corpus: c, net: n, seed: seed, since: time.Now(), ledger: newLedger()}
}

// turn changes its mood.
func (h *hub) turn(m behavior, takes time.Duration) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.takes = takes
	if !m.good() {
		h.since = time.Time{}
	} else if h.since.IsZero() {
		h.since = time.Now()
	}
	h.mood = m
}

// state is its mood, and since when it is good.
func (h *hub) state() (behavior, time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.mood, h.since
}

// ledger is what was asked of the registry in one step, and what it sent.
type ledger struct {
	sent  map[content.Digest]int64 // bytes of bodies that a member took
	opens map[content.Digest]int   // GETs
	by    map[content.Digest][]string
	gets  int
}

func newLedger() *ledger {
	return &ledger{sent: map[content.Digest]int64{}, opens: map[content.Digest]int{}, by: map[content.Digest][]string{}}
}

// account returns what was noted since the last time.
func (h *hub) account() *ledger {
	h.mu.Lock()
	defer h.mu.Unlock()
	l := h.ledger
	h.ledger = newLedger()
	return l
}

// uplink is one running member's way to the registry. It implements content.Source.
type uplink struct {
	hub  *hub
	host string
	dead <-chan struct{} // closed when the member has crashed: it asks nobody any more

	mu    sync.Mutex
	fails int       // in a row
	until time.Time // it is not asked before
	why   string
}

const (
	// patience is how many failures in a row, however quick, have a registry be left alone; silence does at once, and for up
	// to mostRest: as the way out to real registries has it.
	patience, mostRest = 3, 15 * time.Second
)

// outage says that the registry is left alone for now.
func (u *uplink) outage() error {
	u.mu.Lock()
	defer u.mu.Unlock()
	if time.Now().Before(u.until) {
		return &content.OutageError{Registry: registry, Until: u.until, Why: u.why}
	}
	return nil
}

// worked notes how a request went.
func (u *uplink) worked(err error, silence bool) error {
	u.mu.Lock()
	defer u.mu.Unlock()
	if err == nil {
		u.fails = 0
		return nil
	}
	if u.fails++; silence || u.fails >= patience {
		u.until, u.why = time.Now().Add(min(mostRest, time.Second<<min(u.fails, 4))), err.Error()
	}
	return err
}

// moment is what the registry does to one request.
type handling struct {
	behavior
	takes time.Duration
	luck  uint64
}

// arrive is a request that comes in.
func (u *uplink) arrive(d content.Digest, get bool) handling {
	h := u.hub
	h.mu.Lock()
	defer h.mu.Unlock()
	h.asked++
	if get {
		h.ledger.gets++
		h.ledger.opens[d]++
		h.ledger.by[d] = append(h.ledger.by[d], u.host)
	}
	f := fnv.New64a()
	_ = binary.Write(f, binary.LittleEndian, []uint64{h.seed, uint64(h.asked)}) // a hash takes all
	return handling{h.mood, h.takes, f.Sum64()}
}

// Resolve implements content.Source.
func (u *uplink) Resolve(ctx context.Context, ref content.Ref, want content.Want) (content.Answer, error) {
	a, _, _, err := u.ask(ctx, ref, false)
	if err == nil && a.Digest == want.Known {
		err = content.ErrUnchanged
	}
	return a, err
}

// Open implements content.Source.
func (u *uplink) Open(ctx context.Context, ref content.Ref, want content.Want) (content.Answer, error) {
	a, b, does, err := u.ask(ctx, ref, true)
	if err != nil {
		return a, err
	}
	end := int64(len(b))
	if want.N >= 0 {
		end = min(end, want.Off+want.N)
	}
	a.Off = want.Off
	if want.Off > end {
		return a, fmt.Errorf("%s: it has %d bytes, asked from %d on: %w", ref, len(b), want.Off, content.ErrCorrupt)
	}
	b = b[want.Off:end]
	s := &sending{up: u, ctx: ctx, digest: a.Digest, left: b}
	switch {
	case does.behavior == cutting && does.luck%2 == 0 && len(b) > 0:
		s.left, s.cut = b[:does.luck/2%uint64(len(b))], true
	case does.behavior == lying && does.luck%2 == 0 && len(b) > 0:
		s.left = bytes.Clone(b)
		s.left[does.luck/2%uint64(len(b))] ^= 1
	case does.behavior == paced:
		s.pace = does.takes
	}
	a.Body = s
	return a, nil
}

// ask is a request up to the head of its answer.
func (u *uplink) ask(ctx context.Context, ref content.Ref, get bool) (content.Answer, []byte, handling, error) {
	if err := u.outage(); err != nil {
		return content.Answer{}, nil, handling{}, err
	}
	if !u.reach(ctx, connect) {
		if ctx.Err() != nil {
			return content.Answer{}, nil, handling{}, ctx.Err()
		}
		return content.Answer{}, nil, handling{}, u.worked(fmt.Errorf("%s: the hub cannot be reached: %w", ref, content.ErrUnavailable), true)
	}
	d, b, found := u.hub.corpus.now(ref)
	does := u.arrive(d, get)
	var err error
	wait := 20 * time.Millisecond
	switch does.behavior {
	case slow:
		wait = does.takes
	case broken:
		err = fmt.Errorf("%s: 503 of the hub: %w", ref, content.ErrUnavailable)
	case limiting:
		err = &content.LimitedError{Registry: registry, Of: content.LimitOnRequests, Until: time.Now().Add(time.Minute)}
	case silent:
		wait, err = giveUp, fmt.Errorf("%s: the hub says nothing: %w", ref, content.ErrUnavailable)
	default:
	}
	if e := u.pause(ctx, wait); e != nil {
		return content.Answer{}, nil, does, e
	}
	if does.behavior != limiting { // of which the ledger of limits knows
		err = u.worked(err, does.behavior == silent)
	}
	if err == nil && !found {
		err = fmt.Errorf("%s: %w", ref, content.ErrNotFound)
	}
	if err != nil {
		return content.Answer{}, nil, does, err
	}
	a := content.Answer{Digest: d, Size: int64(len(b))}
	if ref.Kind == content.KindManifest {
		a.MediaType = manifestType
	}
	return a, b, does, nil
}

// reach waits until the registry is heard of, for as long as a member does.
func (u *uplink) reach(ctx context.Context, patience time.Duration) bool {
	late := time.NewTimer(patience)
	defer late.Stop()
	for {
		changed := u.hub.net.Changed()
		if u.hub.net.Connected(u.host, hubHost) {
			return ctx.Err() == nil && !over(u.dead)
		}
		select {
		case <-changed:
		case <-late.C:
			return false
		case <-ctx.Done():
			return false
		case <-u.dead:
			return false
		}
	}
}

func (u *uplink) pause(ctx context.Context, d time.Duration) error {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	case <-u.dead:
		return content.ErrClosed
	}
}

func over(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// sending is a body on its way.
type sending struct {
	up     *uplink
	ctx    context.Context
	digest content.Digest
	left   []byte
	cut    bool          // it breaks off
	pace   time.Duration // for each stride
}

// Read implements io.Reader.
func (s *sending) Read(p []byte) (int, error) {
	if !s.up.reach(s.ctx, giveUp) {
		return 0, fmt.Errorf("the hub went silent: %w", content.ErrUnavailable)
	}
	if len(s.left) == 0 {
		if s.cut {
			return 0, fmt.Errorf("the hub breaks off: %w: %w", io.ErrUnexpectedEOF, content.ErrUnavailable)
		}
		return 0, io.EOF
	}
	n := min(len(p), len(s.left))
	if s.pace > 0 {
		n = min(n, stride)
		if err := s.up.pause(s.ctx, s.pace); err != nil {
			return 0, err
		}
	}
	copy(p, s.left[:n])
	s.left = s.left[n:]
	s.up.hub.mu.Lock()
	defer s.up.hub.mu.Unlock()
	s.up.hub.ledger.sent[s.digest] += int64(n)
	return n, nil
}

// Close implements io.Closer.
func (s *sending) Close() error { return nil }
