package membership_test

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
	"go.uber.org/zap/zaptest/observer"

	"github.com/tidepool-oci/tidepool/cluster/membership"
	"github.com/tidepool-oci/tidepool/cluster/test/clustertest"
)

// field is a simulated network with members, in virtual time.
type field struct {
	t    *testing.T
	net  *clustertest.Net
	all  map[string]*membership.Members
	log  *zap.Logger
	seen *observer.ObservedLogs
}

// inField runs a test in virtual time with a network latency of a millisecond or two.
func inField(t *testing.T, test func(t *testing.T, f *field)) {
	synctest.Test(t, func(t *testing.T) {
		f := &field{t: t, net: clustertest.New(11), all: map[string]*membership.Members{}}
		f.net.Delay(time.Millisecond, 2*time.Millisecond)
		core, seen := observer.New(zapcore.WarnLevel)
		f.log, f.seen = zap.New(core), seen
		t.Cleanup(func() {
			for _, m := range f.all {
				if err := m.Close(); err != nil {
					t.Error(err)
				}
			}
			time.Sleep(2 * time.Minute) // until memberlist's timers have expired
		})
		test(t, f)
	})
}

// host returns the address of host n.
func host(n int) netip.AddrPort { return netip.MustParseAddrPort(fmt.Sprintf("10.0.0.%d:7946", n)) }

// join starts a member on host n. change may modify its options.
func (f *field) join(name string, n int, change ...func(*membership.Options)) *membership.Members {
	f.t.Helper()
	transport, err := f.net.Listen(host(n))
	if err != nil {
		f.t.Fatal(err)
	}
	o := membership.Options{
		Name: name, Secrets: secrets(secretA), Bind: host(n).String(), Join: []string{host(1).String()},
		PeerAddr: ":5002", Zone: fmt.Sprint("r", n%2), Version: "v1", Transport: transport, Log: f.log,
	}
	for _, c := range change {
		c(&o)
	}
	m, err := membership.Join(f.t.Context(), o)
	if err != nil {
		f.t.Fatal(err)
	}
	f.all[name] = m
	return m
}

// joinAll starts n members and waits until all agree.
func (f *field) joinAll(n int, change ...func(*membership.Options)) {
	f.t.Helper()
	for i := range n {
		f.join(fmt.Sprint("m", i+1), i+1, change...).SetState(membership.Ready)
	}
	f.until("all agree", exchanged, f.agree)
}

// until waits for a condition and returns how long it took, in virtual time.
func (f *field) until(what string, within time.Duration, ok func() bool) time.Duration {
	f.t.Helper()
	start := time.Now()
	for !ok() {
		if time.Since(start) > within {
			f.t.Fatalf("%s: not within %v: %s", what, within, f)
		}
		time.Sleep(20 * time.Millisecond)
	}
	took := time.Since(start)
	f.t.Logf("%s: after %v", what, took)
	return took
}

// spreads waits until all members know of a change. Gossip must reach nearly all of them in the given time. The others
// learn it at the next state exchange. With fewer than ten members, each one sends a message four times, three of these
// at once, so that about once in two hundred runs, one of five misses it. With forty members, they send it more often,
// but it happens more often that one misses it.
func (f *field) spreads(what string, within time.Duration, known func(*membership.View) bool) {
	f.t.Helper()
	ignorant := func() (n int) {
		for _, m := range f.all {
			if !known(m.View()) {
				n++
			}
		}
		return n
	}
	f.until("nearly "+what, within, func() bool { return ignorant() <= 1+len(f.all)/20 })
	late := exchanged
	if len(f.all) > 32 {
		late *= 2 // from here on, memberlist exchanges states half as often
	}
	f.until(what, late, func() bool { return ignorant() == 0 })
}

// leaves waits until all know that a member has left.
func (f *field) leaves(name string) {
	f.t.Helper()
	f.spreads("all know that it left", 2*time.Second, func(v *membership.View) bool {
		_, there := v.Members[name]
		return !there
	})
}

// drains waits until all know that a member is draining.
func (f *field) drains(name string) {
	f.t.Helper()
	f.spreads("all know that it drains", 3*time.Second, func(v *membership.View) bool {
		return v.Members[name].State == membership.Draining && len(v.Ring.Owners(1, 9)) == len(f.all)-1
	})
}

// agree reports whether all members know each other and have the same ring.
func (f *field) agree() bool { return f.agreeAmong(slices.Collect(maps.Keys(f.all))...) }

// agreeAmong reports whether these members know each other and no others.
func (f *field) agreeAmong(names ...string) bool {
	for _, name := range names {
		v := f.all[name].View()
		if len(v.Members) != len(names) {
			return false
		}
		for _, other := range names {
			if v.Members[other] != f.all[other].View().Members[other] {
				return false
			}
		}
		if !slices.Equal(v.Ring.Owners(1, 9), f.all[names[0]].View().Ring.Owners(1, 9)) {
			return false
		}
	}
	return true
}

// String lists the members that each member does not know.
func (f *field) String() string {
	s := ""
	for _, name := range slices.Sorted(maps.Keys(f.all)) {
		v := f.all[name].View()
		s += fmt.Sprint(name, " knows ", len(v.Members), ", not")
		for other := range f.all {
			if _, knows := v.Members[other]; !knows {
				s += " " + other
			}
		}
		s += "; "
	}
	return s[:min(len(s), 2000)]
}

// kill stops a member without notice.
func (f *field) kill(name string) {
	f.t.Helper()
	if err := f.all[name].Close(); err != nil {
		f.t.Error(err)
	}
	delete(f.all, name)
}

// dials returns how often host n is called in a minute. It first waits until messages on their way have arrived.
func (f *field) dials(n int) int {
	time.Sleep(time.Second)
	before := f.net.Dials(host(n))
	time.Sleep(time.Minute)
	return f.net.Dials(host(n)) - before
}

func addrs(hosts ...int) []netip.Addr {
	var all []netip.Addr
	for _, n := range hosts {
		all = append(all, host(n).Addr())
	}
	return all
}
