package scenario

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/imagename"
	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/pins"
	"github.com/tidepool-oci/tidepool/proxy/admin"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// sharedDisk is a small file system that another program writes to.
type sharedDisk struct {
	diskFS
	dir    string
	others atomic.Int64 // bytes
}

const sharedDiskSize = 40 << 20

func (d *sharedDisk) Space(string) (free, total int64, err error) {
	free = sharedDiskSize - d.others.Load()
	_ = filepath.WalkDir(d.dir, func(_ string, e fs.DirEntry, err error) error { // files come and go
		if err == nil && e.Type().IsRegular() && e.Name() != "facts.db" {
			if fi, err := e.Info(); err == nil {
				free -= fi.Size()
			}
		}
		return nil
	})
	return max(0, free), sharedDiskSize, nil
}

// fill lets the other program take all that is free.
func (d *sharedDisk) fill() {
	free, _, _ := d.Space("")
	d.others.Add(free)
}

func (d *sharedDisk) OpenFile(name string, flag int, perm fs.FileMode) (cache.File, error) {
	f, err := d.diskFS.OpenFile(name, flag, perm)
	if _, writes := f.(*fillable); writes {
		f = sharedFile{f, d}
	}
	return f, err
}

type sharedFile struct {
	cache.File
	disk *sharedDisk
}

func (f sharedFile) WriteAt(p []byte, off int64) (int, error) {
	if free, _, _ := f.disk.Space(""); free < int64(len(p)) {
		return 0, syscall.ENOSPC
	}
	return f.File.WriteAt(p, off)
}

func onSharedDisk(t *testing.T, o *origintest.Origin) (*pool, *sharedDisk) {
	d := &sharedDisk{dir: t.TempDir()}
	return inBubble(t, o, plan{file: withApps + "push: {replaced: 2h}", dir: d.dir, environment: server.Environment{FS: d}}), d
}

func largeLayer(i int) string { return strings.Repeat(fmt.Sprintf("%4d", i), 512<<10) }

// TestDeletesOnDiskThatOthersFill has another program take each byte that a deletion frees.
func TestDeletesOnDiskThatOthersFill(t *testing.T) {
	testenv.Slow(t)
	testenv.Extended(t)
	t.Parallel()
	const app = apps + "/app"
	start := func(t *testing.T) (*pool, *sharedDisk) {
		w, d := onSharedDisk(t, origintest.New())
		for i := range 8 {
			w.image(app, fmt.Sprint(i), largeLayer(i))
		}
		return w, d
	}
	bubble(t, "each is recorded", func(t *testing.T) {
		w, d := start(t)
		for i := range 8 {
			d.fill()
			w.send("DELETE", fmt.Sprint("/v2/"+app+"/manifests/", i), nil).is(t, 202)
		}
	})
	bubble(t, "deleted images stand in for the reserve", func(t *testing.T) {
		w, d := start(t)
		w.send("DELETE", "/v2/"+app+"/manifests/0", nil).is(t, 202)
		if err := os.Remove(filepath.Join(d.dir, "store", "reserve")); err != nil {
			t.Fatal(err)
		}
		d.fill()
		w.send("DELETE", "/v2/"+app+"/manifests/1", nil).is(t, 202)
	})
	bubble(t, "the answer names a full disk", func(t *testing.T) {
		w, d := start(t)
		d.others.Store(sharedDiskSize)
		a := w.send("DELETE", "/v2/"+app+"/manifests/0", nil)
		a.refuses(t, 403, "DENIED")
		if !strings.Contains(string(a.body), "so full") {
			t.Errorf("%s", a.body)
		}
		w.get("/v2/"+app+"/manifests/0").is(t, 200)
	})
	bubble(t, "a push takes the space of several", func(t *testing.T) {
		w, d := start(t)
		for i := range 6 {
			w.send("DELETE", fmt.Sprint("/v2/"+app+"/manifests/", i), nil).is(t, 202)
		}
		d.fill()
		time.Sleep(time.Minute)
		w.image(app, "new", largeLayer(10))
	})
}

// TestReplacedImagesMakeRoom pushes one tag until more than the disk was pushed. The oldest images go.
func TestReplacedImagesMakeRoom(t *testing.T) {
	testenv.Slow(t)
	testenv.Extended(t)
	t.Parallel()
	bubble(t, "", func(t *testing.T) {
		w, d := onSharedDisk(t, origintest.New())
		var images [][]byte
		has := func(i, status int) {
			t.Helper()
			w.get("/v2/"+apps+"/app/manifests/"+content.Sum(images[i]).String()).is(t, status)
		}
		for i := range 20 {
			images = append(images, w.image(apps+"/app", "latest", largeLayer(i)))
			time.Sleep(5*time.Minute + time.Second) // the time after which a pull counts again
			has(0, 200)                             // a deployment uses it
		}
		has(1, 404)
		has(18, 200)
		for i := range 10 { // now they cannot make up for what others take
			w.image(apps+"/kept", fmt.Sprint(i), largeLayer(100+i))
		}
		d.others.Store(sharedDiskSize)
		time.Sleep(time.Minute)
		w.send("POST", "/v2/"+apps+"/app/blobs/uploads/", nil).refuses(t, 403, "DENIED")
		has(19, 200)
	})
}

// TestShareOfCacheStays lets another program take each byte that eviction frees.
func TestShareOfCacheStays(t *testing.T) {
	testenv.Slow(t)
	bubble(t, "", func(t *testing.T) {
		o := origintest.New()
		w, d := onSharedDisk(t, o)
		pull := func(i int) {
			data := []byte(largeLayer(i))
			o.PutBlob("library/app", origintest.Bytes(data))
			w.has("library/app/blobs/"+content.Sum(data).String(), data)
		}
		for i := range 10 {
			pull(i)
		}
		time.Sleep(time.Minute)
		for i := range 60 {
			d.fill()
			time.Sleep(20 * time.Second)
			if i%10 == 0 {
				pull(100 + i)
			}
		}
		d.fill()
		time.Sleep(20 * time.Second)
		if s, err := w.store.Stats(), w.store.Health(); s.DiskBytes < 8<<20 || err == nil || !strings.Contains(err.Error(), "the disk is full") {
			t.Errorf("%d MiB of 20 are left: %v", s.DiskBytes>>20, err)
		}
		d.others.Store(0)
		time.Sleep(20 * time.Second)
		if err := w.store.Health(); err != nil {
			t.Error(err)
		}
	})
}

// purged carries out an order, and returns the bytes that it has freed.
func (w *pool) purged(o admin.PurgeOrder) (n int64) {
	w.t.Helper()
	doc, err := w.hook.Routes().Admin.Warmer.Purge(w.t.Context(), o)
	if err != nil {
		w.t.Fatal(err)
	}
	for _, x := range doc.(pins.Purged).Images {
		n += x.Bytes
		if x.Error != "" {
			w.t.Error(x.Error)
		}
	}
	return n
}

// TestPurgeOfDeletedImages frees the space of deleted images in repositories that have others.
func TestPurgeOfDeletedImages(t *testing.T) {
	bubble(t, "", func(t *testing.T) {
		w := hosting(t, "")
		for i, name := range []string{"a/manifests/0", "a/manifests/1", "b/manifests/2", "c/manifests/3", "c/manifests/4"} {
			repo := name[:1]
			w.image(repo, "kept", "a layer")
			image := w.image(repo, fmt.Sprint(i), largeLayer(i))
			if i == 4 {
				name = "c/manifests/" + content.Sum(image).String()
			}
			w.send("DELETE", "/v2/"+name, nil).is(t, 202)
		}
		for _, x := range []struct {
			admin.PurgeOrder
			layers int64
		}{
			{admin.PurgeOrder{Deleted: true, DryRun: true}, 5},
			{admin.PurgeOrder{Images: []string{"a:0"}}, 1},
			{admin.PurgeOrder{Deleted: true, Images: []string{"a:*", "b"}}, 2},
			{admin.PurgeOrder{Deleted: true}, 2},
		} {
			if n := w.purged(x.PurgeOrder); n>>21 != x.layers {
				t.Errorf("%+v: %d bytes", x, n)
			}
		}
		w.has("a/blobs/"+content.Sum([]byte("a layer")).String(), []byte("a layer"))
		if d := w.status(t).Disk; d.Deleted != 0 {
			t.Errorf("%d bytes of deleted images are left", d.Deleted)
		}
	})
}

// TestMembersPurgeDeletedImages gives the order to one member.
func TestMembersPurgeDeletedImages(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	all := membersOf(t, origintest.New(), 3, withApps)
	for i := range 6 {
		repo := fmt.Sprint(apps, "/app", i)
		all[0].image(repo, "1", fmt.Sprint("layer ", i))
		all[0].send("DELETE", "/v2/"+repo+"/manifests/1", nil).is(t, 202)
	}
	all[0].purged(admin.PurgeOrder{Deleted: true})
	for i, w := range all {
		if n := w.store.UnusedBytes()[cache.Deleted]; n > 0 {
			t.Errorf("member %d has %d bytes of deleted images", i, n)
		}
	}
}

func TestMembersSayWhenTagsWerePulled(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	var wirings []*feature.Wiring
	all := membersOf(t, origintest.New(), 2, withApps, func(_ *feature.Host, w *feature.Wiring) (feature.Feature, error) {
		wirings = append(wirings, w)
		return feature.Base{}, nil
	})
	tags := []content.Ref{imagename.TagOf(apps + "/app:1"), imagename.TagOf(apps + "/app:2")}
	all[1].store.MarkPulled(tags[1])
	if at, err := wirings[0].Cache.PulledElsewhere(t.Context(), tags); err != nil || !at[0].IsZero() || at[1].IsZero() {
		t.Errorf("%v, %v", at, err)
	}
}
