package scenario

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cluster/test/clustertest"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/pins"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/shared"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/test/deployed"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// fleetSetup is the configuration of a fleet.
type fleetSetup struct {
	replicas     int
	hasBucket    bool
	takesPushes  bool // under the name docker.io
	isFull       bool
	timing       shared.Timing
	disk         string           // if it is not full from the start
	clockOffsets []time.Duration  // by member
	now          func() time.Time // of all other members; optional
	access       string           // the section's keys, if access is not open
	tagRule      string           // the keys of the rule for Docker Hub's tags, in place of fleetTTL
	firstTagRule string           // a complete rule that comes before that one
	keep         time.Duration    // the retention period of hosted tags; 0: forever
	push         string           // the keys of that section, in place of keep
	fetches      int              // of docker.io
	upstreams    string           // further keys of that section
	anyUpstream  bool
	file         string // further sections of the configuration

	service func(context.Context, string) ([]netip.Addr, error) // if set, members join through a Kubernetes Service with these pods
}

// fleet is a cluster in virtual time whose members can be added, restarted and replaced. With one member it is a single server.
type fleet struct {
	fleetSetup
	t          *testing.T
	hub        *origintest.Origin
	network    *origintest.Net
	gossip     *clustertest.Net // nil: a single server
	storage    *deployed.MemoryBucket
	secretFile string
	join       []string
	namePrefix string // of further members, in place of "m"
	members    []*pool
}

const (
	fleetTTL    = 10 * time.Second
	firstSecret = "the first secret of this test\n"

	winningRepo     = "moving/winner" // in repositories with this prefix, a push wins over the registry's image
	offlineRegistry = "quay.io"       // has only what is pushed under its name, as at an air-gapped site
)

func startFleet(t *testing.T, hub *origintest.Origin, members int, setup fleetSetup) *fleet {
	f := &fleet{fleetSetup: setup, t: t, hub: hub, network: new(origintest.Net), storage: new(deployed.MemoryBucket),
		secretFile: filepath.Join(t.TempDir(), "secret")}
	origintest.ServeIn(t, f.network, "hub.test:80", hub)
	f.writeSecrets(firstSecret)
	f.join = []string{"127.0.1.1:7946", "127.0.1.2:7946", "127.0.1.3:7946"}
	if members > 1 || f.service != nil {
		f.join = f.join[:min(members, len(f.join))] // a new cluster takes no pushes until each address has responded
		f.gossip = clustertest.New(1)
	}
	if f.service != nil {
		f.join = []string{"tidepool-headless.cache.svc"}
	}
	for range members {
		f.add()
	}
	f.awaitReady(f.members...)
	return f
}

func (f *fleet) writeSecrets(lines string) {
	if err := os.WriteFile(f.secretFile, []byte(lines), 0o600); err != nil {
		f.t.Fatal(err)
	}
}

// add starts another member, and does not wait until it is ready.
func (f *fleet) add() *pool { return f.addOn("") }

// addOn is add with a data directory that exists already.
func (f *fleet) addOn(dir string) *pool {
	n := len(f.members)
	host := fmt.Sprint("127.0.1.", n+1)
	p := plan{net: f.network, dir: dir, fromLoopback: true, flags: map[string][]string{"listen": {host + ":5000"}, "admin": {host + ":5001"}}}
	p.environment.Timing, p.environment.Lookup = f.timing, f.service
	p.file = fmt.Sprintf("access: {%s}\n", cmp.Or(f.access, "open: true")) + f.file
	tagRule := cmp.Or(f.tagRule, fmt.Sprintf("fresh: %v, grace: 0s", fleetTTL))
	tagRules := []string{f.firstTagRule, "{match: '" + offlineRegistry + "/**', fresh: 5m}", "{match: '**', " + tagRule + "}"}
	p.file += fmt.Sprintf("tags: [%s]\n", strings.TrimPrefix(strings.Join(tagRules, ", "), ", "))
	p.file += fmt.Sprintf("upstreams: {%s: {type: hosted}, docker.io: {push: %t, fetches: %d}, %s: {push: true, offline: true}, %s}\n",
		apps, f.takesPushes, cmp.Or(f.fetches, 64), offlineRegistry, f.upstreams)
	p.file += fmt.Sprintf("any_upstream: %t\n", f.anyUpstream)
	if f.push != "" {
		p.file += fmt.Sprintf("push: {%s}\n", f.push)
	} else if f.keep > 0 { // a short period for untagged content makes retention run often
		p.file += fmt.Sprintf("push: {untagged: 10m, rules: [{on: '%s/**', keep: %v}]}\n", apps, f.keep)
	} else {
		p.file += fmt.Sprintf("push: {rules: [{on: '*/%s*', wins: true}]}\n", winningRepo)
	}
	if f.isFull {
		p.flags["disk"] = []string{"2MiB"}
	} else if f.disk != "" {
		p.flags["disk"] = []string{f.disk}
	}
	if f.hasBucket {
		p.file += "bucket: {url: s3://images, endpoint: http://s3.test, region: here, cached: true, access_key: a, secret_key_file: " +
			f.keyFile() + "}\n"
		p = withBucket(f.storage, p)
	}
	p.environment.Now = f.now
	if n < len(f.clockOffsets) {
		p.environment.Now = func() time.Time { return time.Now().Add(f.clockOffsets[n]) }
	}
	if f.gossip != nil {
		p.flags["cluster-bind"] = []string{host + ":7946"}
		p.flags["peer-listen"] = []string{host + ":5002"}
		p.flags["cluster-name"] = []string{fmt.Sprint(cmp.Or(f.namePrefix, "m"), n)}
		p.flags["cluster-secret-file"] = []string{f.secretFile}
		p.flags["replicas"] = []string{fmt.Sprint(cmp.Or(f.replicas, 1))}
		p.flags["join"] = f.join
		f.connect(&p)
	}
	f.members = append(f.members, fill(f.t, p))
	return f.members[n]
}

func (f *fleet) keyFile() string {
	file := filepath.Join(f.t.TempDir(), "key")
	if err := os.WriteFile(file, []byte("key"), 0o600); err != nil {
		f.t.Fatal(err)
	}
	return file
}

func (f *fleet) connect(p *plan) {
	if f.gossip == nil {
		return
	}
	transport, err := f.gossip.Listen(netip.MustParseAddrPort(p.flags["cluster-bind"][0]))
	if err != nil {
		f.t.Fatal(err)
	}
	p.gossip = transport
}

func (f *fleet) awaitReady(members ...*pool) {
	f.t.Helper()
	for _, w := range members {
		for began := time.Now(); w.admin("/readyz").status != http.StatusOK; time.Sleep(100 * time.Millisecond) {
			if time.Since(began) > 11*time.Minute {
				f.t.Fatalf("%s does not become ready: %s", w.cluster.Self(), w.admin("/readyz").body)
			}
		}
	}
}

// restart stops some members together, and starts them again. It returns as soon as they are ready.
func (f *fleet) restart(hasEmptyDisk bool, members ...*pool) {
	f.t.Helper()
	for _, w := range members {
		w.close()
	}
	time.Sleep(2 * time.Second)
	for _, w := range members {
		if hasEmptyDisk {
			w.plan.dir = f.t.TempDir()
		}
		f.connect(&w.plan)
		w.open()
	}
	f.awaitReady(members...)
}

// stopWithoutHandover makes the next stop of a member hand over nothing, as if it had lost power.
func (f *fleet) stopWithoutHandover(w *pool) {
	w.plan.flags["drain"] = []string{"0s"}
	if _, err := w.Reload(w.configuration()); err != nil {
		f.t.Fatal(err)
	}
	delete(w.plan.flags, "drain")
}

// rotateSecret takes the steps in the manual. Members reload the file every ten seconds.
func (f *fleet) rotateSecret(next string) {
	old, err := os.ReadFile(f.secretFile)
	if err != nil {
		f.t.Fatal(err)
	}
	for _, lines := range []string{string(old) + next, next + string(old), next} {
		f.writeSecrets(lines)
		time.Sleep(12 * time.Second)
	}
}

// settle waits until content has moved to its owners.
func (f *fleet) settle() { time.Sleep(90 * time.Second) }

// command gives an order, and returns its response.
func (w *pool) command(path, format string, args ...any) string {
	w.t.Helper()
	body := fmt.Sprintf(format, args...)
	a := w.order("POST", "/api/v1/"+path, body)
	if a.status != http.StatusOK || strings.Contains(string(a.body), `"error"`) {
		w.t.Errorf("%s %s at %q: %v, want success; %s", path, body, w.cluster.Self(), a, a.body)
	}
	return string(a.body)
}

func (w *pool) pin(image string) { w.command("warm", `{"images":[%q],"pin":true}`, image) }

func (w *pool) pushImage(name, tag string, img *origintest.Image) {
	w.t.Helper()
	for _, b := range img.Blobs {
		w.blob(name, b.Content.Bytes())
	}
	w.manifest(name, tag, img.Top.Content.Bytes()).is(w.t, http.StatusCreated)
}

// nodeGets returns the digest of an image if a node can pull all of it, and otherwise the status.
func (w *pool) nodeGets(name, reference string) string {
	agent := []string{"User-Agent", "containerd/v2.1.0"}
	a := w.get("/v2/"+name+"/manifests/"+reference, agent...)
	if a.status != http.StatusOK {
		return fmt.Sprint(a.status)
	}
	m, err := content.ReadManifest(a.body)
	if err != nil {
		return err.Error()
	}
	for _, blob := range m.AllBlobs() {
		if got := w.get("/v2/"+name+"/blobs/"+blob.DigestText, agent...); !blob.Digest.Names(got.body) {
			return fmt.Sprint("a manifest whose blob gets ", got)
		}
	}
	return content.Sum(a.body).String()
}

// pinnedByHand returns the complete images that tidepool pin lists.
func (w *pool) pinnedByHand() (images []string) {
	for _, p := range docOf[pins.Pins](w.t, w, "/api/v1/pins?here=false").Pins {
		if p.Owner == "operator" && p.Whole {
			images = append(images, p.Image+"@"+p.Digest)
		}
	}
	return slices.Sorted(slices.Values(images))
}

func smallImage(seed int) *origintest.Image {
	return origintest.Build(origintest.Spec{Seed: uint64(seed), Layers: []origintest.Layer{{Size: 100, Form: origintest.Raw}}})
}

// deleteUpstream removes an image from a registry, with its tag and its blobs.
func deleteUpstream(o *origintest.Origin, name, tag string, img *origintest.Image) {
	o.Untag(name, tag)
	o.Delete(name, img.Top.Digest)
	for _, b := range img.Blobs {
		o.Delete(name, b.Digest)
	}
}

// fillDisks pulls more one-offs than all disks hold.
func (f *fleet) fillDisks(seed int) {
	for i := range 8 * len(f.members) {
		blob := f.hub.PutBlob("filler", origintest.Synthetic(uint64(seed*100+i), 256<<10))
		f.members[i%len(f.members)].get("/v2/docker.io/filler/blobs/" + blob.Digest().String())
	}
}
