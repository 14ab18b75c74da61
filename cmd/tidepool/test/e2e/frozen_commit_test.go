package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// A commit to the metadata database takes milliseconds, so a freeze at a random time rarely interrupts one. This test aims at them.
func TestPullsWhileAMetadataCommitIsFrozen(t *testing.T) {
	testenv.NeedsLong(t)
	mounted := ownFileSystem(t)
	o := origintest.New()
	p := prepare(t, "--upstream", "docker.io="+origintest.Serve(t, o).URL)
	p.data = filepath.Join(mounted, "data")
	p.restart()
	var images uint64
	pullNewManifest := func() {
		images++
		repo := fmt.Sprint("team/app", images)
		img := o.PutImage(repo, "1", origintest.Spec{Seed: images, Layers: []origintest.Layer{{Size: 100}}})
		done := make(chan error, 1)
		go func() { done <- getOnce("http://"+p.addr+"/v2/"+repo+"/manifests/1", img.Top.Content) }()
		select {
		case err := <-done:
			must(t, err)
		case <-time.After(patience):
			t.Fatalf("the manifest of %s hangs, want no pull to wait for the disk", repo)
		}
	}
	for range 10 {
		freezeDuringWrite(t, filepath.Join(p.data, "store", "facts.db"), pullNewManifest, pullNewManifest)
	}
}

// freezeDuringWrite calls cause, and freezes the file system as soon as the file at path has changed.
func freezeDuringWrite(t *testing.T, path string, cause, whileFrozen func()) {
	const freeze, thaw = 0xc0045877, 0xc0045878 // Linux's FIFREEZE and FITHAW; fsfreeze would start too late
	file, err := os.Open(path)
	must(t, err)
	defer file.Close()
	modified := func() time.Time {
		info, err := file.Stat()
		must(t, err)
		return info.ModTime()
	}
	before := modified()
	cause()
	for began := time.Now(); modified().Equal(before); {
		if time.Since(began) > patience {
			t.Fatalf("%s has not changed, want a write to it", path)
		}
	}
	must(t, unix.IoctlSetInt(int(file.Fd()), freeze, 0))
	defer func() { must(t, unix.IoctlSetInt(int(file.Fd()), thaw, 0)) }()
	whileFrozen()
}
