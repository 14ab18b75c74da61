package e2e

import (
	"strings"
	"testing"

	"github.com/google/go-containerregistry/pkg/crane"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// says runs a command until its answer is as expected: on a busy machine, a member that is well may take longer than it is given.
func (p *tidepool) says(t *testing.T, line string, expected func(out string) bool) {
	t.Helper()
	p.saysAndExits(t, line, 0, expected)
}

func (p *tidepool) saysAndExits(t *testing.T, line string, wantCode int, expected func(out string) bool) {
	t.Helper()
	var code int
	var out string
	defer func() {
		if t.Failed() {
			t.Logf("%s: %d\n%s", line, code, out)
		}
	}()
	p.await(t, line+" answers as expected", func() bool {
		code, out = p.tells(t, strings.Fields(line)...)
		return code == wantCode && expected(out)
	})
}

// TestCommandsInCluster asks each of three processes for the images of all, and then while one of them hangs: the answers come in
// time, and name it.
func TestCommandsInCluster(t *testing.T) {
	testenv.Extended(t)
	t.Parallel()
	hub := origintest.New()
	c := gather(t, 3, origintest.Serve(t, hub).URL)
	for i, name := range []string{"a", "b", "c", "d", "e", "f"} {
		hub.PutImage("library/"+name, "1", origintest.Spec{Seed: uint64(i), Layers: make([]origintest.Layer, 4)})
		img, err := crane.Pull(c.members[i%3].addr+"/"+name+":1", crane.Insecure)
		must(t, err)
		must(t, crane.Save(img, name, t.TempDir()+"/image.tar"))
	}
	for _, p := range c.members {
		p.says(t, "ls", func(out string) bool {
			return strings.Count(out, " complete ") == 6 && !strings.Contains(out, "did not respond")
		})
	}
	hangs := c.members[2]
	name := state[struct{ Cluster struct{ Self string } }](t, hangs, "/api/v1/status").Cluster.Self
	for _, line := range []string{"status", "purge a:1 --dry-run --here"} { // these show one member's figures
		hangs.says(t, line, func(out string) bool { return strings.Contains(out, "member "+name) })
	}
	defer hangs.stopped(t)()
	for _, line := range []string{"ls", "ls --json", "ls --repositories", "pin", "history a:1", "inventory -o -"} {
		c.members[0].saysAndExits(t, line, 3, func(out string) bool { return strings.Contains(out, name+" did not respond") })
	}
	if code, out := c.members[0].tells(t, "ls", "--here"); code != 0 || strings.Contains(out, "did not respond") {
		t.Errorf("%d\n%s", code, out)
	}
}
