package cache

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/catalog"
	"github.com/tidepool-oci/tidepool/cache/internal/cleanup"
	"github.com/tidepool-oci/tidepool/cache/internal/disk"
	"github.com/tidepool-oci/tidepool/cache/signature"
	"github.com/tidepool-oci/tidepool/cache/test/testenv"
)

type testSigner struct{ signature.Signer }

func (testSigner) ID() string     { return "a" }
func (testSigner) String() string { return "a" }

// TestSignedWhileStored checks that it is known for as long as an image is stored that it is signed. The signature may be evicted before.
func TestSignedWhileStored(t *testing.T) {
	testenv.Slow(t)
	synctest.Test(t, func(t *testing.T) {
		c := mustOpen(t, newFakeRegistry(), Options{Dir: t.TempDir(), ScrubRate: -1, FS: steadyDisk{}})
		stored, gone := manifestOf(1), manifestOf(2)
		if err := c.disk.StoreBytes(Sum(stored), stored, disk.Kept); err != nil {
			t.Fatal(err)
		}
		key := func(d Digest) string { return catalog.SignedHint + d.Key() + testSigner{}.ID() }
		for _, d := range []Digest{Sum(stored), Sum(gone)} {
			c.LeaveHint(key(d), "yes")
		}
		time.Sleep(cleanup.RecordTTL + 2*cleanup.Interval)
		if kept, lost := c.Hint(key(Sum(stored))), c.Hint(key(Sum(gone))); kept == "" || lost != "" {
			t.Errorf("the hint of the stored image is %q, and that of the other one %q; want only the first", kept, lost)
		}
		mustClose(t, c)
	})
}

// TestUnsignedAfterMember checks that clients do not get an unsigned image that another member, which checks by itself, got a moment ago.
func TestUnsignedAfterMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		registry := newFakeRegistry()
		rule := &AdmitRule{SignedBy: []signature.Signer{testSigner{}}}
		c := mustOpen(t, registry, Options{Dir: t.TempDir(), ScrubRate: -1, Admit: func(Ref) *AdmitRule { return rule }})
		tag := registry.addTag("docker.io", "library/a", "1", manifestOf(1))
		for _, ref := range []Ref{tag, tag.At(Sum(manifestOf(1)))} {
			for range 3 {
				b, err := c.Open(Request{For: content.ForMember}.WithDirect().Context(t.Context()), ref, Whole)
				if err != nil {
					t.Fatal(err)
				}
				_ = b.Close()
			}
			if _, err := c.Open(t.Context(), ref, Whole); !errors.Is(err, content.ErrUnsigned) {
				t.Errorf("%s: %v", ref, err)
			}
		}
		mustClose(t, c)
	})
}
