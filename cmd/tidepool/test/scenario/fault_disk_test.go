package scenario

import (
	"context"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// file returns the path of stored content.
func (w *pool) file(d cache.Digest) string {
	return filepath.Join(w.plan.dir, "store", "blobs", d.Algorithm(), d.Hex()[:2], d.Hex())
}

// settled waits until all new content is committed.
func (w *pool) settled() { time.Sleep(time.Second) }

// diskFull checks that pulls work without being stored while the disk is full, and that the health gives the reason.
// When there is space again, content is stored.
func diskFull(t *testing.T) {
	o := origintest.New()
	held := o.PutImage(repo, "held", origintest.Spec{})
	img := o.PutImage(repo, "latest", origintest.Spec{Seed: 1, Layers: []origintest.Layer{{Size: 6 << 20, Form: origintest.Raw}, {Size: 1 << 20, Form: origintest.Raw}}})
	disk := new(diskFS)
	w := inBubble(t, o, plan{environment: server.Environment{FS: disk}})
	w.pulls("held", held)
	w.settled()
	disk.full.Store(true)
	for range 3 {
		w.pulls("latest", img)
		w.pulls("held", held)
		time.Sleep(15 * time.Second)
	}
	health := w.admin("/healthz?verbose")
	if !strings.Contains(string(health.body), syscall.ENOSPC.Error()) {
		t.Errorf("health: %d %s", health.status, health.body)
	}
	w.admin("/readyz").is(t, http.StatusOK)
	disk.full.Store(false)
	time.Sleep(time.Minute)
	w.pulls("latest", img)
	w.settled()
	o.When().Drop()
	w.pulls("latest", img)
	w.keepsOnlyTruth()
}

// bitFlip changes a bit of stored files. After an unclean stop, no complete response may have the wrong bytes. After a
// clean one, the scrub must find them.
func bitFlip(t *testing.T) {
	o := origintest.New()
	small := o.PutBlob(repo, origintest.Synthetic(1, 10<<10))
	large := o.PutBlob(repo, origintest.Synthetic(2, 3<<20))
	img := o.PutImage(repo, "latest", origintest.Spec{})
	all := []*origintest.Content{small, large, img.Top.Content}
	w := inBubble(t, o, plan{scrub: "8MiB/s"})
	pull := func() {
		w.get(blobPath(small.Digest())).brings(t, small)
		w.get(blobPath(large.Digest())).brings(t, large)
		w.pulls("latest", img)
		w.settled()
	}
	pull()
	w.close()
	if err := os.RemoveAll(filepath.Join(w.plan.dir, "store", "CLEAN")); err != nil {
		t.Fatal(err)
	}
	flip(t, w, all)
	w.open()
	if a := w.get(blobPath(large.Digest())); a.err == nil {
		a.brings(t, large)
	}
	pull()
	w.keepsOnlyTruth()

	w.close()
	flip(t, w, all)
	w.open() // after a clean end, when nothing else would doubt what is there
	time.Sleep(10 * time.Second)
	w.keepsOnlyTruth()
	pull()
	w.keepsOnlyTruth()
}

// flip changes a bit in the middle of each stored file.
func flip(t *testing.T, w *pool, all []*origintest.Content) {
	t.Helper()
	for _, c := range all {
		f, err := os.OpenFile(w.file(c.Digest()), os.O_RDWR, 0)
		if err != nil {
			t.Fatal(err)
		}
		b := make([]byte, 1)
		if _, err = f.ReadAt(b, c.Size()/2); err == nil {
			b[0] ^= 4
			_, err = f.WriteAt(b, c.Size()/2)
		}
		if err != nil {
			t.Fatal(err)
		}
		_ = f.Close()
	}
}

// replaced removes stored files, or replaces them by shorter or empty ones, directories, links or pipes.
func replaced(t *testing.T) {
	o := origintest.New()
	w := inBubble(t, o, plan{flags: map[string][]string{"memory": {"64KiB"}}})
	const foreignText = "a file of somebody else\n"
	foreign := filepath.Join(t.TempDir(), "foreign")
	check(t, os.WriteFile(foreign, []byte(foreignText), 0o600))
	defer func() {
		if text, err := os.ReadFile(foreign); string(text) != foreignText {
			t.Errorf("the target of the symlink has %.100q (%v), want it unchanged", text, err)
		}
	}()
	for i, spoil := range []func(name string) error{
		func(name string) error { return os.Truncate(name, 100) },
		func(name string) error { return os.Truncate(name, 0) },
		func(name string) error { return os.Truncate(name, 5<<20) },
		os.Remove,
		func(name string) error { return replace(name, os.Mkdir(name+".new", 0o700)) },
		func(name string) error { return replace(name, os.Symlink(foreign, name+".new")) },
		func(name string) error { return replace(name, syscall.Mkfifo(name+".new", 0o600)) },
	} {
		blob := o.PutBlob(repo, origintest.Synthetic(uint64(i), 1<<20))
		w.get(blobPath(blob.Digest())).brings(t, blob)
		w.settled()
		if err := spoil(w.file(blob.Digest())); err != nil {
			t.Fatal(err)
		}
		for range 3 {
			w.get(blobPath(blob.Digest())).brings(t, blob)
			w.settled()
		}
	}
	w.close()
	w.open()
	for i := range 7 {
		blob := origintest.Synthetic(uint64(i), 1<<20)
		w.get(blobPath(blob.Digest())).brings(t, blob)
	}
	w.keepsOnlyTruth()
}

// replace renames name.new to name. err is the result of creating name.new.
func replace(name string, err error) error {
	if err == nil {
		err = os.Remove(name)
	}
	if err == nil {
		err = os.Rename(name+".new", name)
	}
	return err
}

// slowDisk has a disk whose writes take five seconds. A download is as slow as the disk, but needs one request and is
// complete. Stored content, in memory or on disk, must be served without delay, and so must HEAD requests.
func slowDisk(t *testing.T) {
	o := origintest.New()
	img := o.PutImage(repo, "latest", origintest.Spec{})
	held := o.PutBlob(repo, origintest.Synthetic(1, blobSize))
	cold := o.PutBlob(repo, origintest.Synthetic(2, 4*blobSize))
	disk := new(diskFS)
	w := inBubble(t, o, plan{environment: server.Environment{FS: disk}})
	w.pulls("latest", img)
	w.get(blobPath(held.Digest())).brings(t, held)
	w.settled()
	disk.slow.Store(int64(5 * time.Second))
	got := make(chan answered)
	for range 2 {
		go func() { got <- w.get(blobPath(cold.Digest())) }()
	}
	time.Sleep(7 * time.Second)
	began := time.Now()
	w.pulls("latest", img)
	w.get(blobPath(held.Digest())).brings(t, held)
	w.head(blobPath(cold.Digest())).is(t, http.StatusOK)
	if took := time.Since(began); took > time.Second {
		t.Errorf("who wants something else waited for %v", took)
	}
	for range 2 {
		a := <-got
		a.brings(t, cold)
		if a.took < 10*time.Second || a.took > 2*time.Minute {
			t.Errorf("took %v", a.took)
		}
	}
	if c := o.Sent(cold.Digest()); c.Repeated() > 0 {
		t.Errorf("%d bytes came twice", c.Repeated())
	}
	disk.slow.Store(0)
	w.keepsOnlyTruth()
}

// twoProcesses checks that a second server on the same directory gets an error that says so, and changes nothing.
func twoProcesses(t *testing.T) {
	o := origintest.New()
	img := o.PutImage(repo, "latest", origintest.Spec{})
	w := inBubble(t, o)
	w.pulls("latest", img)
	cfg := w.host.Config
	cfg.Listen, cfg.Admin = "127.0.0.1:6000", "127.0.0.1:6001"
	other := w.plan.environment
	other.Listen, other.Dial = w.listener, w.plan.net.DialContext
	second, err := server.Start(context.WithoutCancel(t.Context()), cfg, zap.NewNop(), other)
	if err == nil {
		_ = second.Stop(t.Context())
		t.Fatal("two tidepools use one directory")
	}
	for _, part := range []string{w.plan.dir, "another", "--data"} {
		if !strings.Contains(err.Error(), part) {
			t.Errorf("%v: does not say %q", err, part)
		}
	}
	w.pulls("latest", img)
	w.keepsOnlyTruth()
}
