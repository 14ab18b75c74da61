package membership_test

import (
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/tidepool-oci/tidepool/cluster/membership"
)

// withoutProtocol returns the metadata of a ready member of 1.6.0 or earlier.
func withoutProtocol(version string) says {
	return append(says{1, 4, 1, 1, 5, byte(len(version))}, version...)
}

func TestOutdatedMembersAreKeptOffTheRingAndNamed(t *testing.T) {
	for _, c := range []struct {
		name  string
		meta  says
		named string // empty: it is accepted
	}{
		{"a custom version with a protocol", append(withoutProtocol("corp-7"), 9, 1, 1), ""},
		{"1.8.0", append(withoutProtocol("1.8.0"), 9, 1, 1), ""},
		{"1.7.0", append(withoutProtocol("1.7.0"), 9, 1, 1), "other (1.7.0)"},
		{"1.6.0", withoutProtocol("1.6.0"), "other (1.6.0)"},
		{"a custom version", withoutProtocol("corp-7"), "other (corp-7)"},
		{"no version", withoutProtocol(""), "other (unknown version)"},
	} {
		t.Run(c.name, func(t *testing.T) {
			inField(t, func(t *testing.T, f *field) {
				f.joinAll(1)
				m, other := f.all["m1"], f.bare("other", 2, c.meta)
				defer other.Shutdown()
				other.Join([]string{host(1).String()})
				time.Sleep(time.Second)

				v, isAccepted := m.View(), c.named == ""
				_, isMember := v.Members["other"]
				if isMember != isAccepted || (len(v.Ring.All()) == 2) != isAccepted || v.IsOutdated("other") == isAccepted {
					t.Errorf("the view is %+v, want accepted: %t", v, isAccepted)
				}
				if err := m.Trouble(); (err == nil) != isAccepted || err != nil && !strings.Contains(err.Error(), c.named) {
					t.Errorf("the problem is %v, want %q", err, c.named)
				}

				other.Leave(time.Second)
				f.until("it is forgotten", exchanged, func() bool { return len(m.View().Members) == 1 && m.View().OutdatedError() == nil })
			})
		})
	}
}

// withEvents is a memberlist delegate that sends encoded events in each state exchange.
type withEvents struct {
	says
	state []byte
}

func (d withEvents) LocalState(bool) []byte { return d.state }

// The first event arrives with the state exchange that introduces its sender, and the second one as a message of its own.
func TestEventsOfOutdatedMembersAreIgnored(t *testing.T) {
	for version, want := range map[string]int{"1.6.0": 0, "1.7.0": 0, "1.8.0": 1} {
		t.Run(version, func(t *testing.T) {
			inField(t, func(t *testing.T, f *field) {
				var e ears
				f.joinAll(2, e.on)
				_, state := membership.EncodeEvent(t, "other", moved("exchanged"))
				message, _ := membership.EncodeEvent(t, "other", moved("sent"))
				meta := withoutProtocol(version)
				if version != "1.6.0" {
					meta = append(meta, 9, 1, 1)
				}
				other := f.bareWith("other", 3, withEvents{meta, state})
				defer other.Shutdown()
				other.Join([]string{host(1).String()})
				other.SendReliable(&memberlist.Node{Name: "m1", Addr: host(1).Addr().AsSlice(), Port: host(1).Port()}, message)
				time.Sleep(2 * exchanged)
				for name := range f.all {
					for _, repo := range []string{"exchanged", "sent"} {
						if got := e.of(name, repo); got != want {
							t.Errorf("%s got the %s event %d times, want %d", name, repo, got, want)
						}
					}
				}
			})
		})
	}
}

func TestOutdatedMemberIsAcceptedAfterItsUpgrade(t *testing.T) {
	inField(t, func(t *testing.T, f *field) {
		var e ears
		f.joinAll(1, e.on)
		m, old := f.all["m1"], f.bare("m2", 2, withoutProtocol("1.6.0"))
		old.Join([]string{host(1).String()})
		f.until("it is refused", exchanged, func() bool { return m.View().IsOutdated("m2") })
		old.Shutdown()
		f.join("m2", 2).SetState(membership.Ready)
		f.until("both agree", exchanged, f.agree)
		f.all["m2"].Tell(moved("upgraded"))
		f.until("its events count", exchanged, func() bool { return e.of("m1", "upgraded") == 1 })
		if err := m.Trouble(); err != nil {
			t.Error(err)
		}
	})
}
