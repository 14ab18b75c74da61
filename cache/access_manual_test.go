package cache

import (
	"context"
	"errors"
	"io"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
)

const (
	siteAccessFor   = 5 * time.Minute
	siteIfDown      = 2 * day
	siteEventBegins = 10 * time.Minute // after the last confirmation
)

// accessMode is a column of the manual's table.
type accessMode int

const (
	publicContent accessMode = iota
	sharedCredentials
	callerCredentials
)

// accessSite is a cache from which a client has just pulled one image.
type accessSite struct {
	*Cache
	t                   *testing.T
	registry            *fakeRegistry
	client              context.Context
	tag, manifest, blob Ref
	confirmed           time.Time
	isOffline           atomic.Bool
	skipped             atomic.Int64 // how far the wall clock is ahead
}

func newAccessSite(t *testing.T, mode accessMode, keep bool, change ...func(*Options)) *accessSite {
	s := &accessSite{t: t, registry: newFakeRegistry(), client: t.Context(), confirmed: time.Now()}
	s.blob = s.registry.addBlob("reg.test", "team/a", randomBytes(1, 100<<10))
	image := imageOf("1", s.blob)
	s.tag = s.registry.addTag("reg.test", "team/a", "1", image)
	s.manifest = s.tag.At(Sum(image))
	o := Options{
		ScrubRate: -1, Absence: -1,
		Now:           func() time.Time { return time.Now().Add(time.Duration(s.skipped.Load())) },
		Aging:         func(Ref) Aging { return Aging{Fresh: 5 * time.Minute, Stale: Forever, Keep: keep} },
		Private:       func(string) bool { return mode == sharedCredentials },
		CallersIfDown: func(string) time.Duration { return siteIfDown },
		Offline:       func(string) bool { return s.isOffline.Load() },
	}
	if mode == callerCredentials {
		o.Callers = func(string) time.Duration { return siteAccessFor }
		s.client = content.WithLogin(WithCaller(s.client, "alice"), Login{Username: "alice", Password: "secret"})
	}
	for _, f := range change {
		f(&o)
	}
	s.Cache = open(t, s.registry, o)
	for _, ref := range []Ref{s.tag, s.manifest, s.blob} {
		if err := s.get(ref); err != nil {
			t.Fatal(err)
		}
	}
	synctest.Wait()
	return s
}

// reachAge lets the pull grow old. Most of that is a jump of the wall clock, so that the background work of a month need not run. Only
// grants in memory and backoffs expire by the monotonic clock.
func (s *accessSite) reachAge(age time.Duration) {
	time.Sleep(min(age, siteAccessFor+time.Second))
	s.skipped.Store(int64(age - time.Since(s.confirmed)))
}

func (s *accessSite) get(ref Ref) error { return s.getAs(s.client, ref, Whole) }

func (s *accessSite) getAs(ctx context.Context, ref Ref, want Want) error {
	b, err := s.Open(ctx, ref, want)
	if err != nil {
		return err
	}
	return errors.Join(b.SendRange(ctx, io.Discard, 0, -1), b.Close())
}

// respond has the registry fail every request for which failure returns an error.
func (s *accessSite) respond(failure func(Ref) error) {
	s.registry.set(func(r *fakeRegistry) {
		r.head = func(req request) error { return failure(req.ref) }
		r.fault = func(req request) fault { return fault{err: failure(req.ref)} }
	})
}

func (s *accessSite) failWith(err error) { s.respond(func(Ref) error { return err }) }

func (s *accessSite) pin() {
	parts := []Part{{Ref: s.tag, AsOf: time.Now()}, {Ref: s.manifest}, {Ref: s.blob}}
	for i, part := range parts {
		found, err := s.Stat(s.client, part.Ref)
		if err != nil {
			s.t.Fatal(err)
		}
		parts[i].Desc = found.Desc
	}
	if err := s.Pin(s.t.Context(), Pin{Owner: "test", Ref: s.tag, Parts: parts}); err != nil {
		s.t.Fatal(err)
	}
}

// upstreamEvent is a row of the manual's table that says what the upstream does.
type upstreamEvent struct {
	begin func(*accessSite, accessMode)
	// thenUnreachable has the upstream become unreachable after the first pull that follows.
	thenUnreachable bool
	onlyTheTag      bool
}

func refuseEverything(s *accessSite, mode accessMode) {
	if mode == callerCredentials { // a client's own rejected credentials are no outage
		s.failWith(ErrDenied)
	} else {
		s.failWith(content.ErrRefusing)
	}
}

// upstreamEvents has the rows by the first words of their labels.
var upstreamEvents = map[string]upstreamEvent{
	"is unreachable":        {begin: func(s *accessSite, _ accessMode) { s.failWith(ErrUnavailable) }},
	"denies everything":     {begin: refuseEverything},
	"does so and then":      {begin: refuseEverything, thenUnreachable: true},
	"denies one repository": {begin: func(s *accessSite, _ accessMode) { s.failWith(ErrDenied) }},
	"has deleted a tag": {onlyTheTag: true, begin: func(s *accessSite, _ accessMode) {
		s.respond(func(ref Ref) error {
			if ref.Tag != "" {
				return ErrNotFound
			}
			return nil
		})
	}},
}

// promise is a cell of the manual's table.
type promise struct {
	servedFor   time.Duration // after the last confirmation
	err         error         // for the tag, once that time has passed; nil: any
	digestsStay bool          // the limit applies only to the tag
}

var promises = map[string]promise{
	"Served": {servedFor: Forever},
	"Served for `access_for` plus [`access_if_down`](registries.md#while-the-registry-is-down)": {servedFor: siteAccessFor + siteIfDown},
	"Served for 7 days from the first denial":                                                   {servedFor: siteEventBegins + 7*day},
	"Served for 7 days from the first denial, or without limit in offline mode":                 {servedFor: siteEventBegins + 7*day},
	"Served for 24 hours plus `access_if_down` after the last confirmation":                     {servedFor: day + siteIfDown},
	"Denied":                        {err: ErrDenied},
	"Denied, also in later outages": {err: ErrDenied},
	"404, also in later outages":    {err: ErrNotFound},
	"404":                           {err: ErrNotFound},
	"Not served":                    {},
}

// manualTable returns the rows of the table in docs/reference-behavior.md, as a label and three cells each.
func manualTable(t *testing.T) (rows [][]string) {
	text, err := os.ReadFile("../docs/reference-behavior.md")
	if err != nil {
		t.Fatal(err)
	}
	_, table, ok := strings.Cut(string(text), "| The upstream | Public content | Private content, shared credentials | `access: caller` |\n")
	if !ok {
		t.Fatal("docs/reference-behavior.md has no table with the columns that this test knows")
	}
	table, _, _ = strings.Cut(table, "\n\n")
	for _, line := range strings.Split(table, "\n")[1:] {
		rows = append(rows, strings.Split(strings.Trim(line, "| "), " | "))
	}
	return rows
}

// withException returns the promise for a pinned or kept image, from the cell of that exception and the promise for other images.
func withException(t *testing.T, cell string, event upstreamEvent, usual promise) promise {
	switch cell {
	case "Served":
		return promises[cell]
	case "Served, but only by digest once the upstream has denied it":
		if errors.Is(usual.err, ErrDenied) {
			return promise{err: ErrDenied, digestsStay: true}
		}
		return promises["Served"]
	case "Pins do not apply to clients", "No effect":
		return usual
	case "As above, but a deleted tag is served for 24 hours after the last confirmation":
		if event.onlyTheTag {
			return promise{servedFor: day, err: ErrNotFound}
		}
		return usual
	}
	t.Fatalf("the manual says %q, which this test cannot check", cell)
	return usual
}

// TestManualSaysWhatIsServed runs every cell of the table "What is served, and for how long", just before and after each time limit.
func TestManualSaysWhatIsServed(t *testing.T) {
	skipInShort(t)
	rows := manualTable(t)
	pinned := rows[len(rows)-2]
	kept := rows[len(rows)-1]
	if len(rows) != len(upstreamEvents)+2 || !strings.Contains(pinned[0], "pinned") || !strings.Contains(kept[0], "on_delete: keep") {
		t.Fatalf("the table has the rows %q, want one for each event, one for pins and one for on_delete", rows)
	}
	for prefix, event := range upstreamEvents {
		i := slices.IndexFunc(rows, func(row []string) bool { return strings.HasPrefix(row[0], prefix) })
		if i < 0 {
			t.Fatalf("the table has no row that begins with %q", prefix)
		}
		for mode, column := range map[accessMode]string{publicContent: "public", sharedCredentials: "private", callerCredentials: "caller"} {
			cell := rows[i][1+mode]
			usual, ok := promises[cell]
			if !ok {
				t.Fatalf("the manual says %q, which this test cannot check", cell)
			}
			run := func(name string, event upstreamEvent, want promise) {
				t.Run(prefix+"/"+column+"/"+name, func(t *testing.T) {
					synctest.Test(t, func(t *testing.T) { checkPromise(t, mode, name, event, want) })
				})
			}
			run("plain", event, usual)
			run("pinned", event, withException(t, pinned[1+mode], event, usual))
			run("kept", event, withException(t, kept[1+mode], event, usual))
			if strings.HasSuffix(cell, "in offline mode") {
				run("offline", event, promises["Served"])
			}
			if strings.HasSuffix(cell, "also in later outages") {
				later := event
				later.thenUnreachable = true
				run("later outage", later, usual)
			}
		}
	}
}

func checkPromise(t *testing.T, mode accessMode, variant string, event upstreamEvent, want promise) {
	s := newAccessSite(t, mode, variant == "kept")
	if variant == "pinned" {
		s.pin()
	}
	event.begin(s, mode)
	refs := []Ref{s.tag, s.manifest, s.blob}
	if event.onlyTheTag {
		refs = refs[:1]
	}
	for _, age := range []time.Duration{
		siteEventBegins, day - time.Hour, day + time.Hour, 2*day - time.Hour, 2*day + time.Hour, 3*day - time.Hour, 3*day + time.Hour,
		7 * day, 7*day + time.Hour, 30 * day,
	} {
		s.reachAge(age)
		for _, ref := range refs {
			isDue := age < want.servedFor || want.digestsStay && ref != s.tag
			switch err := s.get(ref); {
			case isDue && err != nil:
				t.Fatalf("%v after its confirmation, %s is not served: %v", age, ref, err)
			case isDue:
			case err == nil:
				t.Fatalf("%v after its confirmation, %s is still served", age, ref)
			case ref == s.tag && want.err != nil && !errors.Is(err, want.err):
				t.Fatalf("%v after its confirmation, the error is %v, want %v", age, err, want.err)
			}
		}
		if event.thenUnreachable {
			s.failWith(ErrUnavailable)
			s.isOffline.Store(variant == "offline")
		}
	}
}
