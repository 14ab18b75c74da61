package membership_test

import (
	"strings"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cluster/membership"
)

func labelled(label string) func(*membership.Options) {
	return func(o *membership.Options) { o.Cluster = label }
}

// TestLabelsKeepClustersApart has two clusters with the same secret and the same member names, like pods of two
// releases. One member gets the address of a dead member of the other cluster, which goes on calling that address for a
// day.
func TestLabelsKeepClustersApart(t *testing.T) {
	testenv.Slow(t)
	inField(t, func(t *testing.T, f *field) {
		for i, name := range []string{"pool-0", "pool-1", "pool-2"} {
			f.join(name, i+1, labelled("a/pool")).SetState(membership.Ready)
		}
		f.until("the first agree", exchanged, f.agree)
		f.kill("pool-2")
		f.until("the death is known", time.Minute, f.agree)
		first := f.all
		f.all = map[string]*membership.Members{}
		join := func(o *membership.Options) { o.Join = []string{host(3).String()} }
		f.join("pool-0", 3, labelled("b/pool"), join).SetState(membership.Ready)
		f.join("pool-1", 4, labelled("b/pool"), join).SetState(membership.Ready)
		f.until("the second agree", exchanged, f.agree)
		before := f.all["pool-0"].View().Version
		time.Sleep(time.Hour)
		if !f.agree() || f.all["pool-0"].View().Version != before {
			t.Errorf("the second cluster has changed: %s", f)
		}
		f.all, first = first, f.all
		if !f.agree() {
			t.Errorf("the first cluster has changed: %s", f)
		}
		for name, m := range first {
			f.all["second "+name] = m // so that it is closed
		}
	})
}

// TestNamesakeInAnotherCluster moves a member to another address after its death. Before the others notice the death, a
// member of another cluster with the same name gets the old address. It must not answer for the dead member.
func TestNamesakeInAnotherCluster(t *testing.T) {
	inField(t, func(t *testing.T, f *field) {
		for i, name := range []string{"pool-0", "pool-1", "pool-2"} {
			f.join(name, i+1, labelled("a/pool")).SetState(membership.Ready)
		}
		f.until("the first agree", exchanged, f.agree)
		f.kill("pool-2")
		second := f.join("pool-2", 3, labelled("b/pool"), func(o *membership.Options) { o.Join = nil })
		delete(f.all, "pool-2")
		f.join("pool-2", 9, labelled("a/pool")).SetState(membership.Ready)
		f.until("the first agree again", time.Minute, f.agree)
		f.all["second"] = second // so that it is closed
		if n := len(second.View().Members); n != 1 {
			t.Errorf("the other cluster has %d members", n)
		}
	})
}

// TestLabelIsGivenToARunningCluster adds a label to the members one at a time, and removes it again. It stays one
// cluster all the time.
func TestLabelIsGivenToARunningCluster(t *testing.T) {
	inField(t, func(t *testing.T, f *field) {
		f.joinAll(4)
		for _, label := range []string{"a/pool", ""} {
			for n, name := range []string{"m1", "m2", "m3", "m4"} {
				f.kill(name)
				f.join(name, n+1, labelled(label), func(o *membership.Options) { o.Join = []string{host(1).String(), host(2).String()} }).SetState(membership.Ready)
				f.until("all agree", exchanged, f.agree)
			}
			time.Sleep(5 * time.Minute) // until they use a key of their own
		}
	})
}

func TestIdentitiesOfOtherClusters(t *testing.T) {
	for _, c := range []struct {
		client, server string
		ok             bool
	}{
		{"a/pool", "a/pool", true}, {"a/pool", "b/pool", false}, {"a/pool", "", true}, {"", "b/pool", true}, {"", "", true}, {"a b", "a%20b", false},
	} {
		client, err := membership.IdentifyIn(c.client, "one", secrets(secretA))
		if err != nil {
			t.Fatal(err)
		}
		server, err := membership.IdentifyIn(c.server, "two", secrets(secretA))
		if err != nil {
			t.Fatal(err)
		}
		_, _, err = meet(t, server.Server(), client.Client("two"))
		if (err == nil) != c.ok {
			t.Errorf("a member of %q asks one of %q: %v", c.client, c.server, err)
		}
	}
	for _, label := range []string{strings.Repeat("l", 129), "a\nb"} {
		if _, err := membership.IdentifyIn(label, "one", secrets(secretA)); err == nil {
			t.Errorf("the label %q was taken", label)
		}
	}
}

// TestRotationWithALabel checks that replacing the secrets of a cluster with a label loses no member.
func TestRotationWithALabel(t *testing.T) {
	inField(t, func(t *testing.T, f *field) {
		f.joinAll(3, labelled("a/pool"))
		time.Sleep(5 * time.Minute)
		before := f.all["m1"].View().Version
		for _, step := range [][][]byte{secrets(secretA, secretB), secrets(secretB, secretA), secrets(secretB)} {
			for _, m := range f.all {
				if err := m.Follow(step); err != nil {
					t.Fatal(err)
				}
				time.Sleep(30 * time.Second)
			}
		}
		if n := f.all["m1"].View().Version - before; n != 0 || !f.agree() {
			t.Errorf("the view changed %d times: %s", n, f)
		}
	})
}
