package twinsim

import (
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/test/disktest"
	"github.com/tidepool-oci/tidepool/cache/test/networktest"
)

const (
	freezes        manner = "is frozen for writes"
	hangsOnAnyCall manner = "hangs on any call"
)

// The components on the servers' own side.
var (
	disk = &component{
		name:        "disk",
		hangs:       []manner{freezes, hangsOnAnyCall},
		healthCheck: func(fault) string { return "disk" },
		fail:        func(w *world, how manner) func() { return w.volume.fail(how, w.fault.hang == hangsOnAnyCall) },
	}
	bucket = &component{
		name:        "bucket",
		hangs:       []manner{hangsBeforeHeader, hangsAfterHeader, dropsPackets},
		healthCheck: func(fault) string { return "bucket" },
		fail:        failBucket,
	}
	// A secret file that cannot be read has a meaning of its own, so the reference run has no fault at all.
	secretFiles = &component{
		name:        "volume with the secrets",
		hangs:       []manner{hangsOnAnyCall},
		healthCheck: func(fault) string { return "secret files" },
		fail:        hangSecrets,
	}

	localComponents = []*component{disk, bucket, secretFiles}
)

func failBucket(w *world, how manner) (end func()) {
	if how == dropsPackets {
		for _, s := range w.exits {
			w.Network.Cut(networktest.Way{From: s.Host, To: bucketHost}, networktest.Way{From: bucketHost, To: s.Host})
		}
		return w.Network.Heal
	}
	w.objects.spoil.Store(new(func(res http.ResponseWriter, r *http.Request) {
		if how == failsPromptly {
			refuse(res, http.StatusServiceUnavailable, "ServiceUnavailable")
			return
		}
		if how == hangsAfterHeader && r.Method == http.MethodGet {
			res.Header().Set("Last-Modified", time.Now().UTC().Format(http.TimeFormat))
			res.Header().Set("Content-Length", "100")
			_ = http.NewResponseController(res).Flush()
		}
		<-r.Context().Done()
	}))
	return func() { w.objects.spoil.Store(nil) }
}

// hangingSecrets has a channel for each directory whose secret files hang, which is closed when they work again.
var hangingSecrets sync.Map

func awaitSecrets(file string) {
	if recovered, ok := hangingSecrets.Load(filepath.Dir(file)); ok {
		<-recovered.(chan struct{})
	}
}

func hangSecrets(w *world, how manner) (end func()) {
	recovered := make(chan struct{})
	if how != failsPromptly {
		hangingSecrets.Store(w.Dir, recovered)
	}
	return func() {
		hangingSecrets.Delete(w.Dir)
		close(recovered)
	}
}

// volume is the file system of the one server whose disk fails.
type volume struct {
	disktest.Steady
	spoil atomic.Pointer[func(diskCall) error]
}

// diskCall is a kind of system call.
type diskCall uint8

const (
	diskRead diskCall = iota
	diskWrite
	diskSync
)

func (v *volume) fail(how manner, affectsReads bool) (end func()) {
	recovered := make(chan struct{})
	v.spoil.Store(new(func(kind diskCall) error {
		switch {
		case kind == diskRead && !affectsReads:
		case how == failsPromptly:
			return syscall.EIO
		default:
			<-recovered
		}
		return nil
	}))
	return func() {
		v.spoil.Store(nil)
		close(recovered)
	}
}

// call makes a system call, unless the fault prevents it.
func call[T any](v *volume, kind diskCall, do func() (T, error)) (none T, _ error) {
	if spoil := v.spoil.Load(); spoil != nil {
		if err := (*spoil)(kind); err != nil {
			return none, err
		}
	}
	return do()
}

func (v *volume) change(kind diskCall, do func() error) error {
	_, err := call(v, kind, func() (any, error) { return nil, do() })
	return err
}

// CheckInterval asks for the usual checks.
func (v *volume) CheckInterval() time.Duration { return 0 }

func (v *volume) OpenFile(name string, flag int, perm fs.FileMode) (cache.File, error) {
	kind := diskRead
	if flag&os.O_CREATE != 0 {
		kind = diskWrite
	}
	f, err := call(v, kind, func() (cache.File, error) { return v.Steady.OpenFile(name, flag, perm) })
	if err != nil {
		return nil, err
	}
	return volumeFile{f, v}, nil
}

func (v *volume) Lstat(name string) (fs.FileInfo, error) {
	return call(v, diskRead, func() (fs.FileInfo, error) { return os.Lstat(name) })
}

func (v *volume) Rename(from, to string) error {
	return v.change(diskWrite, func() error { return os.Rename(from, to) })
}

func (v *volume) Remove(name string) error {
	return v.change(diskWrite, func() error { return os.RemoveAll(name) })
}

type volumeFile struct {
	cache.File
	v *volume
}

func (f volumeFile) WriteAt(p []byte, off int64) (int, error) {
	return call(f.v, diskWrite, func() (int, error) { return f.File.WriteAt(p, off) })
}

func (f volumeFile) Sync() error { return f.v.change(diskSync, f.File.Sync) }
