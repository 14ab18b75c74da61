package scenario

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/nodes"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/health"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/workloads"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

func (w *pool) replacesNodes(c workloads.Cluster) {
	w.t.Helper()
	body, _ := json.Marshal(c)
	w.order(http.MethodPut, "/api/v1/lists/prod/nodes", string(body)).is(w.t, http.StatusOK)
}

// pullsAsNode requests a tag at an address.
func (w *pool) pullsAsNode(node, address string) {
	req := httptest.NewRequestWithContext(w.t.Context(), http.MethodHead, manifestPath("1"), nil)
	req.Host = address
	req.Header.Set(asRuntime[0], asRuntime[1])
	if node != "" {
		req.Header.Set("Tidepool-Node", node)
	}
	w.hook.Routes().Proxy.ServeHTTP(httptest.NewRecorder(), req)
}

func (w *pool) verdict() nodes.Verdict {
	w.t.Helper()
	return docOf[health.Status](w.t, w, "/api/v1/status").Nodes.Clusters[0]
}

func TestStatusCountsNodesThatNeverPulled(t *testing.T) {
	bubble(t, "", func(t *testing.T) {
		o := origintest.New()
		o.PutImage(repo, "1", origintest.Spec{})
		w := inBubble(t, o)
		c := workloads.Cluster{Nodes: []workloads.Node{{Name: "named"}, {Name: "unnamed", Addresses: []string{"192.0.2.1"}}, {Name: "bypassing"}}}
		hasUnseen := func(want int, when string) {
			t.Helper()
			if v := w.verdict(); v.Unseen != want {
				t.Errorf("%s: want %d unseen nodes, got %+v", when, want, v)
			}
		}
		w.replacesNodes(c)
		hasUnseen(3, "at first")
		w.pullsAsNode("named", "pool")
		w.pullsAsNode("", "pool")
		hasUnseen(1, "after two have pulled")
		time.Sleep(2 * aDay)
		w.close()
		w.open()
		hasUnseen(1, "after a restart")
		c.Nodes[0].Created = time.Now()
		w.replacesNodes(c)
		hasUnseen(2, "after one was replaced under its name")
	})
}

func TestStatusNamesWhatNodesPullWithSecrets(t *testing.T) {
	bubble(t, "", func(t *testing.T) {
		o := origintest.New()
		o.RequireBasic()
		o.Private()
		o.PutImage(repo, "1", origintest.Spec{})
		w := inBubble(t, o, plan{file: "access: {rules: [{who: anyone, may: [pull, admin]}]}"}) // others see no names
		w.pullsAsNode("a", "pool")
		if r := docOf[health.Status](t, w, "/api/v1/status").Nodes; r == nil || len(r.Denied) != 1 || !strings.HasSuffix(r.Denied[0], repo) {
			t.Errorf("want %s to be reported as denied, got %+v", repo, r)
		}
	})
}

func TestNodesBehindOneAddressAreToldApart(t *testing.T) {
	bubble(t, "", func(t *testing.T) {
		o := origintest.New()
		w := inBubble(t, o)
		as := func(node string) []string { return append([]string{"Tidepool-Node", node}, asRuntime...) }
		earlier := o.PutImage(repo, "1", origintest.Spec{})
		w.runs("1", earlier)
		newer := o.PutImage(repo, "1", origintest.Spec{Seed: 1})
		time.Sleep(time.Hour)
		w.resolvesTo("1", newer, as("running")...)
		o.When().Status(http.StatusServiceUnavailable)
		time.Sleep(time.Minute)
		w.get(blobPath(newer.Blobs[0].Digest), as("new")...)
		w.resolvesTo("1", newer, as("running")...)
		w.resolvesTo("1", earlier, as("new")...)
	})
}
