package scenario

import (
	"cmp"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/nodes"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/health"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/workloads"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// kubernetes is a cluster whose boot images are app:pause and app:proxy. Node N is node-N at 10.0.0.N.
type kubernetes struct {
	*pool
	workloads.Cluster
}

const nodesMayPull = `{who: "network:10.0.0.0/24", may: pull}`

func withRules(rules string) string {
	return "access: {rules: [" + rules + ", {who: anyone, may: admin}]}"
}

func inKubernetes(t *testing.T, test func(k *kubernetes)) {
	bubble(t, "", func(t *testing.T) {
		o := origintest.New()
		o.PutImage(repo, "pause", origintest.Spec{})
		o.PutImage(repo, "proxy", origintest.Spec{Seed: 1})
		o.PutImage("rancher/mirrored-pause", "3.6", origintest.Spec{Seed: 2})
		k := &kubernetes{pool: inBubble(t, o, plan{file: withRules(nodesMayPull)})}
		k.Cluster = workloads.Cluster{BootImages: []string{"app:pause", "app:proxy"}, HasSandbox: true, Addresses: []string{"10.0.1.1:5000"},
			Nodes: []workloads.Node{{Name: "node-1", Addresses: []string{"10.0.0.1"}}}}
		k.sendsList()
		test(k)
	})
}

func (k *kubernetes) sendsList() {
	k.replacesList(listOf(k.BootImages...))
	k.replacesNodes(k.Cluster)
	time.Sleep(time.Minute)
}

// route is how a node's requests arrive. By default they come from its own address, without its name.
type route struct{ url, from, name string }

func (k *kubernetes) requests(n int, via route, tags ...string) {
	for _, tag := range tags {
		k.requestsPath(n, via, manifestPath(tag))
	}
}

func (k *kubernetes) requestsPath(n int, via route, path string) {
	req := httptest.NewRequestWithContext(k.t.Context(), http.MethodHead, cmp.Or(via.url, "http://10.0.1.1:5000")+path, nil)
	req.URL.Scheme = ""
	req.URL.Host = ""
	req.RemoteAddr = cmp.Or(via.from, fmt.Sprint("10.0.0.", n)) + ":40000"
	req.Header.Set(asRuntime[0], asRuntime[1])
	if via.name != "" {
		req.Header.Set("Tidepool-Node", via.name)
	}
	k.hook.Routes().Proxy.ServeHTTP(httptest.NewRecorder(), req)
	time.Sleep(time.Second)
}

// boots adds a node that gets some of the boot images through tidepool, and sends a list.
func (k *kubernetes) boots(n int, via route, tags ...string) {
	k.Nodes = append(k.Nodes, workloads.Node{Name: fmt.Sprint("node-", n), Created: time.Now(), Addresses: []string{fmt.Sprint("10.0.0.", n)},
		FirstImages: []string{"app:pause", "app:proxy"}})
	k.requests(n, via, tags...)
	k.sendsList()
}

func (k *kubernetes) bootsWell(n int) {
	k.t.Helper()
	k.boots(n, route{}, "pause", "proxy")
	k.answers(yes, fmt.Sprintf("node-%d got its first images through http://10.0.1.1:5000", n))
}

func (k *kubernetes) restartsWith(rules string) {
	k.close()
	k.plan.file = withRules(rules)
	k.open()
}

const (
	yes      = "a new node could start"
	no       = "a new node could not start"
	unknown  = "it is unknown"
	noAlarm  = "quietly unknown"
	noneSeen = "no node has been seen getting its first images"
)

// answers checks the verdict, and that one of its lines has a text.
func (k *kubernetes) answers(want, text string) {
	k.t.Helper()
	v := k.verdict()
	got := nodes.Summary(v)
	if strings.HasPrefix(got, unknown) && !nodes.NeedsAttention(v) && len(v.Doubts) == 1 {
		got = noAlarm
	}
	lines := slices.Concat(nodes.Evidence(v), v.Obstacles, v.Doubts)
	if !strings.HasPrefix(got, want) || !strings.Contains(strings.Join(lines, "\n"), text) {
		k.t.Errorf("want %q with %q, got %q with %q", want, text, got, lines)
	}
}

func TestOnlyANodesFirstImagesShowThatItCanBoot(t *testing.T) {
	inKubernetes(t, func(k *kubernetes) {
		k.answers(noAlarm, noneSeen)
		k.boots(2, route{name: "node-2; boot"}, "proxy")
		k.answers(noAlarm, "node-2 pulled app:pause elsewhere")
		k.requests(2, route{}, "pause")
		k.sendsList()
		k.answers(noAlarm, noneSeen)

		k.bootsWell(3)
		k.Nodes = k.Nodes[:1]
		k.sendsList()
		k.restartsWith(nodesMayPull)
		k.answers(yes, "node-3 got")

		k.boots(4, route{}, "proxy")
		k.answers(no, "node-4 is newer, and did not get app:pause")
		k.Nodes = k.Nodes[:1]
		k.sendsList()
		k.answers(no, "node-4 is newer")
		k.bootsWell(5)

		time.Sleep(time.Hour)
		k.Nodes = k.Nodes[:1]
		k.boots(5, route{})
		k.answers(no, "node-5 is newer")
		k.bootsWell(6)
		time.Sleep(2 * aDay)
		k.answers(unknown, "more than a day old")
	})
}

// The chart sends its first list at once, which can be before any kubelet has reported its sandbox image.
func TestBootCountsAlthoughTheLastListLackedTheSandbox(t *testing.T) {
	for _, isThroughTidepool := range []bool{true, false} {
		inKubernetes(t, func(k *kubernetes) {
			k.BootImages, k.HasSandbox = []string{"app:proxy"}, false
			k.sendsList()
			k.BootImages, k.HasSandbox = []string{"app:proxy", "rancher/mirrored-pause:3.6"}, true
			k.Nodes = append(k.Nodes, workloads.Node{Name: "node-2", Created: time.Now(), Addresses: []string{"10.0.0.2"}, FirstImages: k.BootImages})
			want, text := noAlarm, noneSeen
			if isThroughTidepool {
				k.requestsPath(2, route{}, "/v2/rancher/mirrored-pause/manifests/3.6")
				want, text = yes, "node-2 got its first images"
			}
			k.requests(2, route{}, "proxy")
			k.sendsList()
			k.answers(want, text)
		})
	}
}

func TestRulesThatDenyNodesContradictAGoodBoot(t *testing.T) {
	inKubernetes(t, func(k *kubernetes) {
		k.bootsWell(2)
		for rules, text := range map[string]string{
			`{who: "network:10.9.0.0/24", may: pull}`:                        "2 of 2 nodes: node-1, node-2",
			`{who: "network:10.0.0.2", may: pull}`:                           "1 of 2 nodes: node-1",
			`{who: anyone, deny: pull, on: "docker.io/**"}, ` + nodesMayPull: "2 of 2 nodes",
		} {
			k.restartsWith(rules)
			k.answers(no, text)
		}
		k.restartsWith(nodesMayPull)
		k.answers(yes, "")
	})
}

func TestDeniedNodeIsReportedWithoutAGoodBoot(t *testing.T) {
	inKubernetes(t, func(k *kubernetes) {
		k.restartsWith(`{who: "network:10.9.0.0/24", may: pull}`)
		k.requests(1, route{}, "pause")
		k.answers(no, "1 of 1 nodes: node-1")
		k.restartsWith(nodesMayPull)
		k.answers(noAlarm, noneSeen)
	})
}

func TestAddressThatMayNotWorkAgainContradictsAGoodBoot(t *testing.T) {
	inKubernetes(t, func(k *kubernetes) {
		k.boots(2, route{url: "https://10.0.1.1:5000"}, "pause", "proxy")
		k.answers(no, "tidepool now serves http")
		k.boots(3, route{url: "http://10.0.0.1:30500"}, "pause", "proxy")
		k.Nodes = k.Nodes[1:]
		k.sendsList()
		k.answers(no, "depends on a single node")
		k.bootsWell(4)
		k.Addresses = append(k.Addresses, "pool.corp:5000")
		k.sendsList()
		k.answers(yes, "")
		k.Addresses = []string{"10.0.1.2:5000", "pool.corp:5000"}
		k.sendsList()
		k.answers(unknown, "address has changed since node-4")
		k.bootsWell(5)
	})
}

func TestBootImageCountsOnlyIfItIsKnownToBeSafe(t *testing.T) {
	inKubernetes(t, func(k *kubernetes) {
		k.bootsWell(2)
		k.order(http.MethodPost, "/api/v1/purge", `{"images":["app:proxy"]}`).is(k.t, http.StatusOK)
		k.answers(no, "it needs app:proxy")
		time.Sleep(time.Minute)
		k.sendsList()
		k.answers(yes, "all boot images are safe")
		for _, image := range []string{"app:typo", "nowhere.test/agent:1"} {
			k.BootImages = []string{"app:pause", "app:proxy", image}
			k.sendsList()
			k.answers(no, "it needs "+image)
		}
		k.BootImages = []string{"app:pause", "pool.corp:5000/docker.io/library/app:proxy"}
		k.HasSandbox = false
		k.sendsList()
		k.answers(unknown, "the sandbox image is unknown")
	})
}

func TestMissingEvidenceRaisesNoAlarm(t *testing.T) {
	inKubernetes(t, func(k *kubernetes) {
		const balancer = "10.0.0.200"
		k.restartsWith(`{who: "network:` + balancer + `", may: pull}`)
		k.boots(2, route{from: balancer}, "pause", "proxy")
		k.answers(noAlarm, "hidden address")
		time.Sleep(2 * aDay)
		k.requests(2, route{from: balancer}, "pause")
		k.BootImages = append(k.BootImages, "preloaded.test/agent:1")
		k.sendsList()
		if v := k.verdict(); v.Unseen > 0 || nodes.NeedsAttention(v) || v.ImagesSafe {
			k.t.Errorf("want neither an alarm nor a yes for hidden nodes and an image that may be preloaded, got %+v", v)
		}
		k.BootImages = k.BootImages[:2]
		k.boots(3, route{from: balancer, name: "NODE-3"}, "pause", "proxy")
		k.answers(yes, "node-3 got")
	})
}

func TestStatusIsQuietAboutNewNodesWithoutAList(t *testing.T) {
	t.Setenv("KUBERNETES_SERVICE_HOST", "10.96.0.1")
	bubble(t, "", func(t *testing.T) {
		o := origintest.New()
		o.PutImage(repo, "1", origintest.Spec{})
		w := inBubble(t, o)
		w.pullsAsNode("a", "pool:5000")
		if r := docOf[health.Status](t, w, "/api/v1/status").Nodes; r != nil {
			t.Errorf("want nothing about nodes, got %+v", r)
		}
	})
}
