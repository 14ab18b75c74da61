package membership

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"reflect"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache"
)

// imageName returns the reference to an image.
func imageName(repo, tag string) cache.Ref {
	return cache.Ref{Registry: "docker.io", Repo: repo, Kind: cache.KindManifest, Tag: tag}
}

// said returns events of each kind.
func said() []Event {
	d := cache.Sum([]byte("content"))
	at := time.Unix(1_790_000_000, 7)
	all := []Event{
		{Kind: Moved, Ref: imageName("library/app", "1"), Digests: []cache.Digest{d}, AsOf: at.Add(-time.Second)},
		{Kind: Moved, Ref: imageName("library/app", "1"), AsOf: at},
		{Kind: Limited, Of: "abc", Body: []byte(`{"limit":1}`)},
	}
	for i := range all {
		all[i].From, all[i].At = "m1", at.Add(time.Duration(i))
	}
	return all
}

func TestEventIsReadAsItWasWritten(t *testing.T) {
	for _, e := range said() {
		b, err := e.encode()
		if err != nil {
			t.Fatalf("%+v: %v", e, err)
		}
		got, err := decodeEvent(b)
		if err != nil || !reflect.DeepEqual(got, e) {
			t.Errorf("%v\n got %+v\nwant %+v", err, got, e)
		}
		newer, err := decodeEvent(append(bytes.Clone(b), 200, 3, 'n', 'e', 'w'))
		if err != nil || !reflect.DeepEqual(newer, e) {
			t.Errorf("with a field of a newer version: %v, %+v", err, newer)
		}
	}
}

func TestEventsThatCannotBe(t *testing.T) {
	d := cache.Sum(nil)
	for name, change := range map[string]func(*Event){
		"not a kind":             func(e *Event) { e.Kind = 0 },
		"nobody's":               func(e *Event) { e.From = "" },
		"a stranger's name":      func(e *Event) { e.From = "M 1" },
		"no time":                func(e *Event) { e.At = time.Unix(0, 0) },
		"no tag":                 func(e *Event) { e.Ref.Tag = "" },
		"no repository":          func(e *Event) { e.Ref.Repo = "../.." },
		"no registry":            func(e *Event) { e.Ref.Registry = "" },
		"two digests":            func(e *Event) { e.Digests = []cache.Digest{d, d} },
		"not said when":          func(e *Event) { e.AsOf = time.Time{} },
		"limits without a word":  func(e *Event) { e.Kind = Limited },
		"longer than a message":  func(e *Event) { e.Kind, e.Body = Limited, make([]byte, maxEventSize) },
		"a repository too large": func(e *Event) { e.Ref.Repo = strings.Repeat("a", 600) },
	} {
		e := said()[0]
		change(&e)
		if _, err := e.encode(); err == nil {
			t.Errorf("%s: written", name)
		}
	}
}

// talkers returns events without a network.
func talkers(heard func(context.Context, Event)) *events {
	m := &Members{o: Options{Name: "self", Heard: heard, Log: zap.NewNop()}}
	m.view.Store(&View{})
	m.events = newEvents(m)
	return m.events
}

// tells returns e as it is received from a member.
func tells(t testing.TB, e Event) []byte {
	b, err := e.encode()
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// TestJournal checks that a repeated event is new only once, in any order and from any member. Events that were removed
// to make room are not new again.
func TestJournal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		heard := map[string]int{}
		s := talkers(func(_ context.Context, e Event) { heard[e.Ref.Repo]++ })
		var all [][]byte
		for i := range maxSubjects + 100 {
			all = append(all, tells(t, Event{Kind: Moved, AsOf: time.Now(), From: "m1", At: time.Now(), Ref: imageName(fmt.Sprintf("r%d", i), "1")}))
			time.Sleep(time.Second)
		}
		order := rand.New(rand.NewPCG(1, 2))
		for range 3 {
			for _, raw := range all {
				s.receive(t.Context(), raw, true)
			}
			order.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
		}
		for repo, n := range heard {
			if n != 1 {
				t.Fatalf("%s was heard %d times", repo, n)
			}
		}
		if len(heard) != len(all) || len(s.latest.entries) != maxSubjects {
			t.Errorf("%d of %d were heard, %d are remembered", len(heard), len(all), len(s.latest.entries))
		}
		time.Sleep(eventTTL)
		if state := s.latest.append(nil, time.Now()); len(state) != 0 {
			t.Errorf("%d bytes of expired events are told", len(state))
		}
		late := talkers(func(context.Context, Event) { t.Error("it was told of an expired event") })
		late.receive(t.Context(), all[0], true)
	})
}

// TestClockSetBack checks that a member whose clock was a year ahead can send and receive events after the clock is
// corrected.
func TestClockSetBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		heard := 0
		s := talkers(func(context.Context, Event) { heard++ })
		wrong := time.Now().AddDate(1, 0, 0)
		own := Event{Kind: Moved, AsOf: time.Now(), From: s.self, At: wrong, Ref: imageName("app", "1")}
		s.last = wrong
		s.latest.add(loggedEvent{own, tells(t, own)}, wrong)
		s.receive(t.Context(), tells(t, Event{Kind: Moved, AsOf: time.Now(), From: "m1", At: time.Now(), Ref: own.Ref}), false)
		if heard != 1 {
			t.Error("what another says of the same is no news, until next year")
		}
		time.Sleep(time.Second)
		s.send(Event{Kind: Moved, AsOf: time.Now(), Ref: own.Ref})
		if at := s.latest.entries[own.subject()].At; !at.Equal(time.Now()) {
			t.Errorf("it says something as of %s, at %s", at, time.Now())
		}
	})
}

// TestStates checks that the logged events of one member reach another, within the size limit.
func TestStates(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		one, heard := talkers(nil), 0
		two := talkers(func(context.Context, Event) { heard++ })
		two.self = "other"
		for i := range 2000 {
			time.Sleep(time.Millisecond)
			one.send(Event{Kind: Limited, Of: fmt.Sprint(i), Body: bytes.Repeat([]byte("x"), 900)})
			one.send(Event{Kind: Moved, AsOf: time.Now(), Ref: imageName(fmt.Sprint("r", i), strings.Repeat("t", 128))})
		}
		state := delegate{&Members{events: one}}.LocalState(false)
		delegate{&Members{events: two}}.MergeRemoteState(state, false)
		two.mergeState(t.Context(), <-two.states)
		if len(state) > maxStateSize || heard != maxSubjects {
			t.Errorf("%d bytes, %d events", len(state), heard)
		}
		delegate{&Members{events: two}}.MergeRemoteState(make([]byte, maxStateSize+1), false)
		two.mergeState(t.Context(), []byte{5, 1, 2})
		if n := two.count.refused.Load(); n != 2 || len(two.states) > 0 {
			t.Errorf("%d refused, %d wait", n, len(two.states))
		}
	})
}

// TestNonsense checks that a sender with the key cannot do harm by invalid events, too many events, or events from the
// future.
func TestNonsense(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		heard := 0
		s := talkers(func(context.Context, Event) { heard++ })
		g := delegate{&Members{events: s}}
		random := rand.New(rand.NewPCG(3, 4))
		for range 1000 {
			b := make([]byte, random.IntN(2*maxEventSize))
			for i := range b {
				b[i] = byte(random.Uint32())
			}
			g.NotifyMsg(append([]byte{eventVersion}, b...))
		}
		for len(s.inbox) > 0 {
			s.receive(t.Context(), <-s.inbox, false)
		}
		s.receive(t.Context(), tells(t, Event{Kind: Moved, AsOf: time.Now(), From: "m1", At: time.Now().Add(maxClockSkew + time.Second),
			Ref: imageName("r", "1")}), true)
		if n := s.count.refused.Load(); heard != 0 || n != 1001 {
			t.Errorf("%d heard, %d refused", heard, n)
		}
		for i := range 5000 { // a flood: accepted are as many as one member may send
			s.receive(t.Context(), tells(t, Event{Kind: Moved, From: "m1", At: time.Now().Add(time.Duration(i)), Ref: imageName(fmt.Sprint("r", i), "1"), AsOf: time.Now()}), false)
		}
		for range 2 * maxInbox {
			g.NotifyMsg([]byte{eventVersion})
		}
		if heard > 2*sendBurst || s.count.dropped.Load() < 4000 || s.broadcasts.NumQueued() > maxBroadcasts || len(s.latest.entries) > maxSubjects {
			t.Errorf("%d heard, %d dropped, %d to be passed on, %d remembered", heard, s.count.dropped.Load(), s.broadcasts.NumQueued(), len(s.latest.entries))
		}
		s.receive(t.Context(), tells(t, Event{Kind: Moved, AsOf: time.Now(), From: "m2", At: time.Now(), Ref: imageName("other", "1")}), false)
		if heard > 2*sendBurst+1 {
			t.Errorf("%d heard", heard)
		}
	})
}

// TestEventOfANewerVersion checks that an event of an unknown kind is passed on and otherwise ignored.
func TestEventOfANewerVersion(t *testing.T) {
	s := talkers(func(_ context.Context, e Event) { t.Errorf("heard %+v", e) })
	raw := append(tells(t, Event{Kind: 99, From: "m1", At: time.Now()}), 250, 1, 7)
	s.receive(t.Context(), raw, false)
	if out := s.broadcasts.GetBroadcasts(1, 1300); len(out) != 1 || !bytes.Equal(out[0], raw) {
		t.Errorf("%q is passed on", out)
	}
}

func FuzzEvent(f *testing.F) {
	for _, e := range said() {
		f.Add(tells(f, e))
	}
	f.Add([]byte{eventVersion, tagKind, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 1})
	f.Fuzz(func(t *testing.T, b []byte) {
		e, err := decodeEvent(b)
		if err != nil {
			return
		}
		if again, err := e.encode(); err == nil { // it may be longer than b
			if back, err := decodeEvent(again); err != nil || !reflect.DeepEqual(back, e) {
				t.Errorf("%v\n got %+v\nwant %+v", err, back, e)
			}
		}
		if len(e.subject()) > 2*maxEventSize {
			t.Errorf("a subject of %d bytes", len(e.subject()))
		}
		s := talkers(nil)
		state := append([]byte{}, b...)
		s.mergeState(t.Context(), state)
		s.receive(t.Context(), b, false)
		if raw, rest, ok := nextEvent(b); ok && len(raw)+len(rest) >= len(b) {
			t.Errorf("%d bytes are %d and %d", len(b), len(raw), len(rest))
		}
	})
}
