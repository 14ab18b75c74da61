package scenario

import (
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// hostingOn is hosting in an environment.
func hostingOn(t *testing.T, file string, e server.Environment) *pool {
	t.Helper()
	flags := map[string][]string{"hosted": {apps}, "default-upstream": {apps}}
	return inBubble(t, origintest.New(), plan{file: "access: {open: true}\n" + file, flags: flags, environment: e})
}

func orFatal(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// mentions checks the status of a response, and that its body has a text.
func (a answered) mentions(t *testing.T, status int, text string) {
	t.Helper()
	if a.status != status || !strings.Contains(string(a.body), text) {
		t.Errorf("got %d %s, want %d with %q", a.status, a.body, status, text)
	}
}

// TestVolumeGoesAway leaves an empty directory in the place of the data directory, as an unmount does.
func TestVolumeGoesAway(t *testing.T) {
	bubble(t, "", func(t *testing.T) {
		w := hostingOn(t, "", server.Environment{FS: new(diskFS)})
		image, dir, away := w.image("app", "1", "layer"), w.plan.dir, filepath.Join(t.TempDir(), "volume")
		orFatal(t, os.Rename(dir, away))
		orFatal(t, os.Mkdir(dir, 0o700))
		for range 2 { // at once, and after the disk was probed
			w.send("POST", "/v2/app/blobs/uploads/", nil).mentions(t, 503, "mount it again")
			w.send("PUT", "/v2/app/manifests/2", image, "Content-Type", imageType).is(t, 503)
			for _, path := range []string{"manifests/1", "manifests/2", "blobs/" + content.Sum([]byte("layer")).String()} {
				w.get("/v2/app/"+path).is(t, 503)
			}
			w.admin("/healthz").mentions(t, 503, "is not the directory")
			time.Sleep(time.Minute)
		}
		orFatal(t, os.Remove(dir)) // it must still be empty
		orFatal(t, os.Rename(away, dir))
		time.Sleep(time.Minute)
		w.admin("/healthz").is(t, 200)
		w.has("app/manifests/1", image)
		w.has("app/blobs/"+content.Sum([]byte("layer")).String(), []byte("layer"))
		w.image("app", "2", "another layer")
	})
}

// TestPullNoticesMissingVolume has a pull be the first to touch the data directory after an unmount.
func TestPullNoticesMissingVolume(t *testing.T) {
	for _, method := range []string{"GET", "HEAD"} {
		bubble(t, method, func(t *testing.T) {
			w := hostingOn(t, "", server.Environment{FS: new(diskFS)})
			w.image("app", "1", largeLayer(0))
			orFatal(t, os.Rename(w.plan.dir, filepath.Join(t.TempDir(), "volume")))
			orFatal(t, os.Mkdir(w.plan.dir, 0o700))
			if got := w.send(method, "/v2/app/blobs/"+content.Sum([]byte(largeLayer(0))).String(), nil); got.status != 503 && got.status != 200 {
				t.Errorf("got %d %s, want the layer or 503", got.status, got.body)
			}
		})
	}
}

// forbiddenFS denies access to some paths, as if they belonged to another user.
type forbiddenFS struct {
	steadyFS
	part atomic.Pointer[string]
}

func (f *forbiddenFS) check(path string) error {
	if part := f.part.Load(); part != nil && strings.Contains(path, *part) {
		return &fs.PathError{Op: "open", Path: path, Err: syscall.EACCES}
	}
	return nil
}

func (f *forbiddenFS) OpenFile(name string, flag int, perm fs.FileMode) (cache.File, error) {
	if err := f.check(name); err != nil {
		return nil, err
	}
	return f.steadyFS.OpenFile(name, flag, perm)
}

func (f *forbiddenFS) Rename(from, to string) error {
	if err := f.check(to); err != nil {
		return err
	}
	return os.Rename(from, to)
}

func TestFilesOfAnotherUser(t *testing.T) {
	bubble(t, "records", func(t *testing.T) {
		disk := new(forbiddenFS)
		w := hostingOn(t, "push: {rules: [{on: '**', immutable: true}]}", server.Environment{FS: disk})
		image := w.image("app", "1", "layer")
		w.close()
		disk.part.Store(new("/store/pins"))
		w.open()
		w.get("/v2/app/manifests/1").mentions(t, 503, "permission denied")
		w.send("PUT", "/v2/app/manifests/1", append(image, '\n'), "Content-Type", imageType).mentions(t, 503, "permission denied")
		w.close()
		disk.part.Store(nil)
		w.open()
		w.has("app/manifests/1", image)
	})
	bubble(t, "offline", func(t *testing.T) {
		disk := new(forbiddenFS)
		w := hostingOn(t, "offline: true", server.Environment{FS: disk})
		client := w.client
		w.client = &http.Client{Transport: importing{client.Transport}}
		w.image("ghcr.io/org/app", "1", "layer")
		w.client = client
		w.close()
		disk.part.Store(new("/store/pins"))
		w.open()
		w.get("/v2/ghcr.io/org/app/manifests/1").mentions(t, 503, "permission denied")
	})
	bubble(t, "blobs", func(t *testing.T) {
		disk := new(forbiddenFS)
		w := hostingOn(t, "", server.Environment{FS: disk})
		disk.part.Store(new("/store/blobs/"))
		w.send("PUT", w.begin("app")+"?digest="+content.Sum([]byte("layer")).String(), []byte("layer")).mentions(t, 403, "permission denied")
	})
	bubble(t, "macOS", func(t *testing.T) {
		w := hosting(t, "")
		w.image("app", "1", "layer")
		w.close()
		orFatal(t, os.WriteFile(filepath.Join(w.plan.dir, "store", "pins", "._0123.json"), []byte("\x00\x05\x16\x07"), 0o600))
		w.open()
		w.admin("/healthz").mentions(t, 200, "ok")
	})
}

func TestRetentionWithWrongClock(t *testing.T) {
	const day = 24 * time.Hour
	var offset atomic.Int64
	start := func(t *testing.T, rule string) (w *pool, restart func(time.Duration)) {
		offset.Store(0)
		now := func() time.Time { return time.Now().Add(time.Duration(offset.Load())) }
		w = hostingOn(t, "push: {untagged: 1h, rules: [{on: '**', "+rule+"}]}", server.Environment{Now: now})
		return w, func(by time.Duration) { w.close(); offset.Store(int64(by)); w.open() }
	}
	bubble(t, "behind", func(t *testing.T) {
		w, restart := start(t, "newest: 2")
		for tag := range 3 {
			time.Sleep(time.Minute)
			if tag == 2 {
				restart(-3 * time.Hour)
			}
			w.image("app", fmt.Sprint(tag+1), fmt.Sprint("layer ", tag))
		}
		time.Sleep(6 * time.Hour)
		w.hasTags("app", "2 3")
	})
	bubble(t, "ahead", func(t *testing.T) {
		testenv.Slow(t)
		w, restart := start(t, "keep: 90d")
		w.image("app", "1", "layer")
		for range 2 { // a restart does not end the wait
			restart(400 * day)
			time.Sleep(3 * time.Hour)
			w.hasTags("app", "1")
			w.admin("/healthz").mentions(t, 200, "correct the clock")
		}
		restart(0)
		w.admin("/healthz").mentions(t, 200, "ok")
		restart(400 * day)
		time.Sleep(4 * day) // nobody corrects it, so the server was switched off for so long
		w.get("/v2/app/manifests/1").is(t, 404)
	})
}

func TestLostMetadataIsReported(t *testing.T) {
	for name, x := range map[string]struct {
		damage func(path string) error
		says   string
	}{
		"lost":    {os.Remove, "was lost"},
		"emptied": {func(path string) error { return os.Truncate(path, 0) }, "was lost"},
		"corrupt": {func(path string) error { return os.WriteFile(path, []byte("no database"), 0o600) }, "was lost"},
		"unusable": {func(path string) error {
			_ = os.Remove(path)
			return os.Symlink(filepath.Join(path+".none", "db"), path)
		}, "facts.db"},
	} {
		bubble(t, name, func(t *testing.T) {
			w := inBubble(t, origintest.New())
			w.admin("/healthz").mentions(t, 200, "ok")
			w.close()
			orFatal(t, x.damage(filepath.Join(w.plan.dir, "store", "facts.db")))
			w.open()
			w.admin("/healthz").mentions(t, 200, x.says)
			w.admin("/api/v1/status").mentions(t, 200, x.says)
			w.close()
			w.open()
			w.admin("/healthz").mentions(t, 200, x.says)
		})
	}
}

func TestMetadataReplacedWhileInUseIsReported(t *testing.T) {
	bubble(t, "", func(t *testing.T) {
		w := inBubble(t, origintest.New())
		path := filepath.Join(w.plan.dir, "store", "facts.db")
		orFatal(t, os.WriteFile(path+".new", nil, 0o600))
		orFatal(t, os.Rename(path+".new", path))
		w.admin("/healthz").mentions(t, 200, "was removed or replaced")
		w.close()
		w.open()
		w.admin("/healthz").mentions(t, 200, "was lost")
		time.Sleep(day)
		if a := w.admin("/healthz"); string(a.body) != "ok\n" {
			t.Errorf("a day later: %s, want ok", a.body)
		}
	})
}

func TestDataMustExist(t *testing.T) {
	bubble(t, "", func(t *testing.T) {
		w := inBubble(t, origintest.New())
		w.close()
		w.plan.file = "data_must_exist: true"
		w.open()
		cfg := w.configuration()
		cfg.Data = filepath.Join(t.TempDir(), "data")
		_, err := server.Start(t.Context(), cfg, w.plan.log, server.Environment{})
		if _, made := os.Stat(cfg.Data); err == nil || !strings.Contains(err.Error(), "mount") || made == nil {
			t.Errorf("without a store: %v, want an error that mentions the mount, and no new directory", err)
		}
	})
}

// TestWhyOfImportedImage asks each member about images of a configured registry and of another one.
func TestWhyOfImportedImage(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	all := membersOf(t, origintest.New(), 3, "access: {open: true}\noffline: true\n")
	client := all[0].client
	all[0].client = &http.Client{Transport: importing{client.Transport}}
	names := []string{"docker.io/org/app", "registry.site/app"}
	for _, name := range names {
		all[0].image(name, "1", "layer")
	}
	all[0].client = client
	for _, w := range all {
		for _, name := range names {
			w.why(name+":1", nil, 200, "was pushed or imported here")
			w.admin("/api/v1/ring?image="+name+":1").mentions(t, 200, name)
		}
	}
}

// TestShareOfCacheSurvivesRestarts restarts a server while another program takes each byte that eviction frees.
func TestShareOfCacheSurvivesRestarts(t *testing.T) {
	testenv.Slow(t)
	bubble(t, "", func(t *testing.T) {
		o := origintest.New()
		w, d := onSharedDisk(t, o)
		for i := range 8 {
			data := []byte(largeLayer(i))
			o.PutBlob("library/app", origintest.Bytes(data))
			w.has("library/app/blobs/"+content.Sum(data).String(), data)
		}
		for range 3 {
			for range 12 {
				time.Sleep(time.Minute)
				d.fill()
			}
			w.close()
			w.open()
		}
		time.Sleep(time.Minute)
		if w.store.Stats().DiskBytes < 6<<20 {
			t.Errorf("%d MiB of 16 are left, want about half", w.store.Stats().DiskBytes>>20)
		}
	})
}
