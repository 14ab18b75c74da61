package membership_test

import (
	"bytes"
	"crypto/hkdf"
	"crypto/sha256"
	"io"
	"log"
	"maps"
	"net/netip"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cluster/membership"
)

// TestStrangersNeverJoin checks that a process without the right key or with another label never joins, however often
// it tries. Members notice it only in their counters.
// Guards against memberlist-security.
func TestStrangersNeverJoin(t *testing.T) {
	testenv.Slow(t)
	attempts := uint64(1000)
	if os.Getenv("TIDEPOOL_LONG") != "" {
		attempts = 10000
	}
	// These are hosts 1 to 3.
	inside := func(o *membership.Options) { o.Networks = []netip.Prefix{netip.MustParsePrefix("10.0.0.0/30")} }
	for what, change := range map[string]func(*membership.Options){
		"another key":   func(o *membership.Options) { o.Secrets = secrets(secretB) },
		"another label": func(o *membership.Options) { o.Label = "other" },
		"elsewhere":     func(o *membership.Options) { o.PeerAddr = "10.0.0.2:5002" }, // its peer listener would be allowed
	} {
		t.Run(what, func(t *testing.T) {
			inField(t, func(t *testing.T, f *field) {
				f.joinAll(3, inside)
				before := f.all["m1"].View()
				stranger := f.join("m4", 4, change, func(o *membership.Options) { o.Rejoin = 100 * time.Millisecond })
				stranger.SetState(membership.Ready)
				time.Sleep(time.Duration(attempts) * 120 * time.Millisecond)
				if f.all["m1"].View() != before {
					t.Errorf("it is in: %s", f)
				}
				if lone := what != "elsewhere"; lone != (stranger.Trouble() != nil && strings.Contains(stranger.Trouble().Error(), "the same secret")) {
					t.Errorf("its trouble: %v", stranger.Trouble())
				}
				if err := f.all["m1"].Trouble(); err != nil {
					t.Errorf("a member's trouble: %v", err)
				}
				tries := f.all["m1"].Stats().Refused
				t.Logf("%d were counted", tries)
				if tries < attempts && what != "elsewhere" {
					t.Errorf("%d tries were counted, want %d", tries, attempts)
				}
			})
		})
	}
}

// TestOneWithoutAKeyNeverJoins uses plain memberlist without a key, because Join refuses that outside loopback.
// Guards against memberlist-security, CVE-2023-28840, CVE-2023-28841, CVE-2023-28842.
func TestOneWithoutAKeyNeverJoins(t *testing.T) {
	inField(t, func(t *testing.T, f *field) {
		f.joinAll(3)
		before := f.all["m1"].View()
		transport, err := f.net.Listen(host(4))
		if err != nil {
			t.Fatal(err)
		}
		c := memberlist.DefaultLANConfig()
		c.Name, c.Label, c.Transport, c.Logger = "m4", "tidepool", transport, log.New(io.Discard, "", 0)
		list, err := memberlist.Create(c)
		if err != nil {
			t.Fatal(err)
		}
		defer list.Shutdown()
		for range 100 {
			if n, err := list.Join([]string{host(1).String()}); n > 0 || err == nil {
				t.Fatalf("it joined %d", n)
			}
		}
		time.Sleep(time.Minute)
		if f.all["m1"].View() != before || list.NumMembers() != 1 {
			t.Errorf("it is in: %s", f)
		}
	})
}

// TestGossipIsEncrypted checks that names cannot be read from the packets.
// Guards against CVE-2023-28840, CVE-2023-28841, CVE-2023-28842.
func TestGossipIsEncrypted(t *testing.T) {
	inField(t, func(t *testing.T, f *field) {
		var said int
		var plain [][]byte
		f.net.Tap(func(b []byte) {
			said += len(b)
			for _, word := range []string{"marsh", "mallow", ":5002"} { // shorter words turn up in ciphertext by chance
				if bytes.Contains(b, []byte(word)) {
					plain = append(plain, bytes.Clone(b))
				}
			}
		})
		f.join("marsh", 1).SetState(membership.Ready)
		f.join("mallow", 2).SetState(membership.Ready)
		f.until("they agree", exchanged, f.agree)
		time.Sleep(5 * time.Minute)
		f.net.Tap(nil)
		if said < 10000 || len(plain) > 0 {
			t.Errorf("of %d bytes %d messages had a name in plain: %.300q", said, len(plain), plain)
		}
	})
}

// TestRotationDropsNobody replaces the secret in three steps, half a minute apart, at one member after the other. No
// view changes.
func TestRotationDropsNobody(t *testing.T) {
	testenv.Slow(t)
	inField(t, func(t *testing.T, f *field) {
		f.joinAll(5)
		before := map[string]uint64{}
		for name, m := range f.all {
			before[name] = m.View().Version
		}
		for _, step := range [][][]byte{secrets(secretA, secretB), secrets(secretB, secretA), secrets(secretB)} {
			for _, m := range f.all {
				if err := m.Follow(step); err != nil {
					t.Fatal(err)
				}
				time.Sleep(30 * time.Second)
			}
		}
		for name, m := range f.all {
			if n := m.View().Version - before[name]; n != 0 {
				t.Errorf("the view of %s changed %d times: %s", name, n, f)
			}
			if err := m.Follow(nil); err == nil {
				t.Error("no secret at all was taken")
			}
		}
		members := f.all
		f.all = map[string]*membership.Members{}
		f.join("m9", 9).SetState(membership.Ready) // with the old secret
		time.Sleep(10 * time.Minute)
		if len(f.all["m9"].View().Members) != 1 || len(members["m1"].View().Members) != 5 {
			t.Error("one with the old secret joined")
		}
		f.kill("m9")
		f.join("m9", 9, func(o *membership.Options) { o.Secrets = secrets(secretB) }).SetState(membership.Ready)
		maps.Copy(f.all, members)
		f.until("one with the new secret is in", exchanged, f.agree)
	})
}

// TestARemovedMemberIsOut checks that a member without the new secret is excluded once the old one is removed.
func TestARemovedMemberIsOut(t *testing.T) {
	testenv.Slow(t)
	inField(t, func(t *testing.T, f *field) {
		f.joinAll(4)
		for _, step := range [][][]byte{secrets(secretA, secretB), secrets(secretB, secretA), secrets(secretB)} {
			for _, name := range []string{"m1", "m2", "m3"} {
				if err := f.all[name].Follow(step); err != nil {
					t.Fatal(err)
				}
			}
			time.Sleep(time.Minute)
		}
		f.until("the three are by themselves", time.Minute, func() bool { return f.agreeAmong("m1", "m2", "m3") })
		later := 10 * time.Minute
		if os.Getenv("TIDEPOOL_LONG") != "" {
			later = time.Hour
		}
		time.Sleep(later)
		if !f.agreeAmong("m1", "m2", "m3") || !f.agreeAmong("m4") {
			t.Errorf("%v later: %s", later, f)
		}
	})
}

// bare starts plain memberlist with the cluster's key and any metadata.
func (f *field) bare(name string, n int, meta []byte) *memberlist.Memberlist {
	f.t.Helper()
	return f.bareWith(name, n, says(meta))
}

func (f *field) bareWith(name string, n int, delegate memberlist.Delegate) *memberlist.Memberlist {
	f.t.Helper()
	transport, err := f.net.Listen(host(n))
	if err != nil {
		f.t.Fatal(err)
	}
	c := memberlist.DefaultLANConfig()
	c.Name, c.Label, c.Transport, c.SecretKey, c.Logger = name, "tidepool", transport, gossipKey(f.t), log.New(io.Discard, "", 0)
	c.Delegate = delegate
	list, err := memberlist.Create(c)
	if err != nil {
		f.t.Fatal(err)
	}
	return list
}

// gossipKey derives the key of secretA independently, because members of different versions must derive the same key.
func gossipKey(t *testing.T) []byte {
	t.Helper()
	key, err := hkdf.Key(sha256.New, []byte(secretA), nil, "tidepool cluster gossip v1", 32)
	if err != nil {
		t.Fatal(err)
	}
	return key
}
