package e2e

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// decided is a cluster whose operator has rolled back, pinned and recalled some tags.
type decided struct {
	*cluster
	upstream string
	want     map[string]*origintest.Image // by repository; the tag is 1
}

const decidedPerKind = 4

func decide(t *testing.T, binary string) *decided {
	o := origintest.New()
	c := &decided{cluster: &cluster{t: t, binary: binary, secret: filepath.Join(t.TempDir(), "secret")}, upstream: origintest.Serve(t, o).URL,
		want: map[string]*origintest.Image{}}
	must(t, os.WriteFile(c.secret, []byte("a secret of this test, of more than 16 bytes\n"), 0o600))
	for range 3 {
		c.add()
	}
	c.settle(3)
	c.members[0].args = append(c.members[0].args, "--join", c.gossip[1], "--join", c.gossip[2]) // for its next start
	seed := uint64(0)
	put := func(repo string) *origintest.Image {
		seed++
		return o.PutImage(repo, "1", origintest.Spec{Seed: seed, Layers: []origintest.Layer{{Size: 100, Form: origintest.Raw}}})
	}
	for i := range decidedPerKind {
		command := func(line ...string) {
			if code, out := c.members[i%3].tells(t, line...); code != 0 {
				t.Fatalf("%q: exit code %d, want 0: %s", line, code, out)
			}
		}
		rolledBack, pinned, recalled := fmt.Sprint("rolled/back", i), fmt.Sprint("pinned/app", i), fmt.Sprint("recalled/app", i)
		for _, repo := range []string{rolledBack, pinned, recalled} {
			c.want[repo] = put(repo)
		}
		command("warm", rolledBack+":1", recalled+":1")
		command("pin", pinned+":1")
		put(rolledBack)
		bad := put(recalled)
		command("warm", rolledBack+":1", recalled+":1")
		command("tag", rolledBack+"@"+c.want[rolledBack].Top.Digest.String(), "1")
		command("recall", "--yes", "--because", "a test", recalled+"@"+bad.Top.Digest.String())
		o.Untag(pinned, "1")
		o.Delete(pinned, c.want[pinned].Top.Digest)
		for _, b := range c.want[pinned].Blobs {
			o.Delete(pinned, b.Digest)
		}
	}
	return c
}

// add starts a member whose name does not depend on its disk.
func (c *decided) add() *tidepool {
	c.args = []string{"--cluster-name", fmt.Sprint("m", len(c.members))}
	return c.start(c.upstream)
}

// wantObeyed checks that members serve what was decided. On a busy host a member may skip a slow peer, so errors are retried. But only an
// earlier version may ever serve another image.
func (c *decided) wantObeyed(when string, members ...*tidepool) {
	c.t.Helper()
	for _, p := range members {
		serves := func(path string, want content.Digest) {
			eventually(c.t, when+", a ready member serves "+path, func() bool {
				res, err := http.Get("http://" + p.addr + "/v2/" + path)
				must(c.t, err)
				defer res.Body.Close()
				body, err := io.ReadAll(res.Body)
				isComplete := res.StatusCode == http.StatusOK && err == nil
				if isComplete && !want.Names(body) && p.binary == "" {
					c.t.Fatalf("%s, a ready member serves %s for %s, want %s", when, content.Sum(body), path, want)
				}
				return want.Names(body)
			})
		}
		for repo, img := range c.want {
			serves(repo+"/manifests/1", img.Top.Digest)
			for _, b := range img.Blobs {
				serves(repo+"/blobs/"+b.Digest.String(), b.Digest)
			}
		}
	}
}

// rollOut restarts one member after the other. Each must obey all decisions as soon as it is ready.
func (c *decided) rollOut(when, binary string, hasEmptyDisks bool) {
	c.t.Helper()
	for _, p := range c.members {
		p.stop(c.t)
		if hasEmptyDisks {
			must(c.t, os.RemoveAll(p.data))
		}
		p.binary = binary
		p.restart()
		c.settle(len(c.members))
		c.wantObeyed(when, p)
	}
}

// awaitPinsAtHome returns when no member keeps a copy of another one's pin any more, and checks that all pins are still there.
func (c *decided) awaitPinsAtHome() {
	c.t.Helper()
	var own int
	eventually(c.t, "the pins have settled", func() bool {
		own = 0
		for _, p := range c.members {
			for _, pin := range state[struct{ Pins []struct{ Owner string } }](c.t, p, "/api/v1/pins").Pins {
				if strings.HasPrefix(pin.Owner, "copy of ") {
					return false
				}
				if pin.Owner == "operator" {
					own++
				}
			}
		}
		return true
	})
	if own < decidedPerKind {
		c.t.Errorf("the members hold %d pins, want %d", own, decidedPerKind)
	}
}

func TestDecisionsSurviveNewMembersAndDisks(t *testing.T) {
	if !testenv.Long {
		t.Skip("pins settle half a minute after a rollout: set TIDEPOOL_LONG=1")
	}
	t.Parallel()
	c := decide(t, "")
	c.wantObeyed("after it has joined", c.add())
	c.rollOut("with an empty disk", "", true)
	c.awaitPinsAtHome()
	c.wantObeyed("in the end", c.members...)
}

func TestUpgradeKeepsDecisions(t *testing.T) {
	release := lastRelease(t)
	c := decide(t, release)
	c.rollOut("during the upgrade", "", false)
	if testenv.Long {
		c.rollOut("with an empty disk", "", true)
		c.awaitPinsAtHome()
	}
	c.rollOut("during the downgrade", release, false)
	c.awaitPinsAtHome()
	c.wantObeyed("in the end", c.members...)
}
