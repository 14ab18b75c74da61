package containerd

import (
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

func TestBootScriptCoversDockerHubAndNamesTheNode(t *testing.T) {
	o := origintest.New()
	o.PutImage(appName(0), "1", origintest.Spec{})
	for _, fallback := range []string{"--fallback=true", "--fallback=false"} {
		p := serve(t, "--upstream", "docker.io="+origintest.Serve(t, o).URL)
		listNodes(t, p.Admin)
		script, err := exec.Command(p.Binary, "setup", "containerd", "--boot", "--address", p.Listen, "--registry", "docker.io", fallback).Output()
		must(t, err)
		certs := t.TempDir()
		must(t, exec.Command("sh", "-c", strings.ReplaceAll(string(script), "/etc/containerd/certs.d", certs)).Run())
		c := newClient(t, p, certs)
		_, err = c.pull(t.Context(), "registry-1."+ref(0))
		must(t, err)
		if n := c.registry.conns.Load(); n > 0 {
			t.Errorf("%s: %d connections to the registry, want none", fallback, n)
		}
		status, err := exec.Command(p.Binary, "status", "--server", p.Admin).Output()
		if !strings.Contains(string(status), "1 of 2 nodes never pulled through tidepool: idle") {
			t.Errorf("%s: want the server to have recognized this node by its name, got %v:\n%s", fallback, err, status)
		}
	}
}

// listNodes tells the server of this host and of a node that never pulls. They have no addresses, so only the header identifies them.
func listNodes(t *testing.T, admin string) {
	host, err := os.Hostname()
	must(t, err)
	const created = "2020-01-01T00:00:00Z"
	nodes := fmt.Sprintf(`{"nodes": [{"name": %q, "created": %[2]q}, {"name": "idle", "created": %[2]q}]}`, strings.ToLower(host), created)
	req, err := http.NewRequestWithContext(t.Context(), http.MethodPut, "http://"+admin+"/api/v1/lists/prod/nodes", strings.NewReader(nodes))
	must(t, err)
	req.Header.Set("Content-Type", "application/json")
	res, err := http.DefaultClient.Do(req)
	must(t, err)
	must(t, res.Body.Close())
	if res.StatusCode != http.StatusOK {
		t.Fatalf("the list of nodes got %s, want 200", res.Status)
	}
}
