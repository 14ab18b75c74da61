package e2e

import (
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// TestCarryKilled kills export and import at random moments, image after image. The same command goes on each time. There is
// no file and no tag before all of it is there.
func TestCarryKilled(t *testing.T) {
	testenv.Extended(t)
	t.Parallel()
	needs(t)
	const app = "docker.io/library/app"
	left := 6
	if testenv.Long {
		left = 100
	}
	o := origintest.New()
	from, site := origintest.Serve(t, o).URL, serve(t, "--offline")
	k := &killer{t: t, left: left, random: rand.New(rand.NewPCG(1, 1)), env: []string{"HOME=" + t.TempDir(), "XDG_CACHE_HOME="}}
	for n := 1; k.left > 0; n++ {
		layer := origintest.Layer{Size: 30 << 20, Form: origintest.Raw}
		tag := fmt.Sprint(n)
		img := o.PutImage(app, tag, origintest.Spec{Seed: uint64(n), Layers: []origintest.Layer{layer, layer, {Size: 1 << 20}}})
		file := filepath.Join(t.TempDir(), "site.tar")
		manifest := "http://" + site.addr + "/v2/" + app + "/manifests/" + tag
		k.run(func() bool { return exists(file) }, "export", "--from", from, "-o", file, app+":"+tag)
		k.run(func() bool { return answers(manifest) }, "import", "--to", "http://"+site.addr, file)
		if _, err := fetch(manifest, img.Top.Content, 0, img.Top.Size); err != nil {
			t.Error(err)
		}
		for _, b := range img.Blobs {
			if _, err := fetch("http://"+site.addr+"/v2/"+app+"/blobs/"+b.Digest.String(), b.Content, 0, b.Size); err != nil {
				t.Error(err)
			}
		}
	}
}

// killer runs commands and kills them a number of times.
type killer struct {
	t      *testing.T
	left   int
	random *rand.Rand
	env    []string
}

// run runs a command until it has ended by itself. Its result may be visible only then, or if it was killed just before its
// exit; then the next run finds nothing to do.
func (k *killer) run(visible func() bool, args ...string) {
	k.t.Helper()
	bin, err := program()
	must(k.t, err)
	for done := false; !done && k.left > 0; {
		p := start(k.t, nil, "env", append(append(k.env[:len(k.env):len(k.env)], bin), args...)...)
		select {
		case <-p.Ended():
			done = p.ProcessState.Success()
		case <-time.After(time.Duration(k.random.Int64N(int64(300 * time.Millisecond)))): // any moment will do
			p.Kill()
			k.left--
			done = visible()
		}
	}
	run(k.t, k.env, bin, args...)
	if !visible() {
		k.t.Errorf("%v ended, and there is nothing", args)
	}
}
