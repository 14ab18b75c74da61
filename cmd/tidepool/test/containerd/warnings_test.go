package containerd

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// TestReasonsAreShown checks that containerd reads the warnings about an earlier image, a deleted one and an alias.
func TestReasonsAreShown(t *testing.T) {
	o, conf := origintest.New(), filepath.Join(t.TempDir(), "config.yaml")
	for _, name := range []string{"held/app", "gone/app", "legacy/app"} {
		o.PutImage(name, "1", origintest.Spec{})
	}
	must(t, os.WriteFile(conf, []byte(`
tags: [{match: '**', fresh: never, on_delete: keep}]
admit: {rules: [{on: docker.io/held/**, age: forever, if_none: refuse}]}
aliases: [{from: docker.io/brand/**, to: docker.io/legacy/**}]
`), 0o600))
	p := serve(t, "--config", conf, "--upstream", "docker.io="+origintest.Serve(t, o).URL)
	if out, err := exec.Command(p.Binary, "admit", "held/app:1", "--because", "tested", "--server", "http://"+p.Admin).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	certs := p.setup(t)
	pull := func(name string) []string {
		c, shown := newClient(t, p, certs), new(warnings)
		c.warned = shown
		_, err := c.pull(t.Context(), "docker.io/"+name+":1")
		must(t, err)
		return shown.all
	}
	if shown := slices.Concat(pull("held/app"), pull("gone/app")); len(shown) > 0 {
		t.Errorf("%q is shown", shown)
	}
	o.PutImage("held/app", "1", origintest.Spec{Seed: 1})
	o.Untag("gone/app", "1")
	for name, want := range map[string]string{
		"held/app":  "docker.io/held/app:1 is an earlier image: a newer one waits until it is admitted",
		"gone/app":  "docker.io/gone/app:1 was deleted at docker.io (noticed ",
		"brand/app": "docker.io/brand/app was found by an alias, as docker.io/legacy/app",
	} {
		if shown := pull(name); len(shown) == 0 || !strings.Contains(shown[0], want) {
			t.Errorf("%q is shown, want %q", shown, want)
		}
	}
}
