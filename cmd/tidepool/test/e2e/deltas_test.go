package e2e

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/health"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/test/programtest"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// slowLine returns an address at which connections go over a line to one of some servers, as a load balancer chooses it.
func slowLine(t *testing.T, line *origintest.Line, servers []*tidepool) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	dial := line.Dial(new(net.Dialer).DialContext)
	var relays sync.WaitGroup
	relays.Go(func() {
		for n := 0; ; n++ {
			near, err := l.Accept()
			if err != nil {
				return
			}
			far, err := dial(context.Background(), "tcp", servers[n%len(servers)].addr)
			if err != nil {
				_ = near.Close()
				continue
			}
			for _, ends := range [][2]net.Conn{{near, far}, {far, near}} {
				relays.Go(func() {
					_, _ = io.Copy(ends[0], ends[1])
					_, _ = near.Close(), far.Close()
				})
			}
		}
	})
	t.Cleanup(func() {
		_ = l.Close()
		line.Cut()
		relays.Wait()
	})
	return l.Addr().String()
}

// endOfLine starts a tidepool, or a cluster of them, whose upstream docker.io is at a URL.
func endOfLine(t *testing.T, members int, url string) (all []*tidepool) {
	t.Helper()
	secret := mustWrite(t, filepath.Join(t.TempDir(), "secret"), "a secret of this test, of more than 16 bytes\n")
	var gossip, join []string
	for range members {
		gossip = append(gossip, address(t))
		join = append(join, "--join", gossip[len(gossip)-1])
	}
	for i := range members {
		args := []string{"--upstream", "docker.io=" + url}
		if members > 1 {
			args = slices.Concat(args, join, []string{"--cluster-bind", gossip[i], "--cluster-secret-file", secret, "--cluster-name", fmt.Sprint("m", i)})
		}
		all = append(all, serve(t, args...))
	}
	awaitAllMembers(t, all)
	return all
}

func awaitAllMembers(t *testing.T, all []*tidepool) {
	t.Helper()
	for _, p := range all {
		eventually(t, "all members are ready", func() bool { return len(all) == 1 || len(programtest.ReadyMembers(p.admin)) == len(all) })
	}
}

// pullUpdate pulls an image of library/app, and compares all its bytes.
func pullUpdate(ctx context.Context, addr, tag string, img *origintest.Image) error {
	for i, item := range append([]origintest.Item{img.Top}, img.Blobs...) {
		path := "blobs/" + item.Digest.String()
		if i == 0 {
			path = "manifests/" + tag
		}
		req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+addr+"/v2/library/app/"+path, nil)
		if err != nil {
			return err
		}
		res, err := http.DefaultClient.Do(req)
		if err != nil {
			return err
		}
		data, err := io.ReadAll(res.Body)
		_ = res.Body.Close()
		if err != nil || res.StatusCode != http.StatusOK {
			return fmt.Errorf("%s: %s, %v", path, res.Status, err)
		}
		if !item.Digest.Names(data) {
			panic(path + " is complete and has another digest")
		}
	}
	return nil
}

// sumOfMetric adds up a metric of some servers.
func sumOfMetric(t *testing.T, servers []*tidepool, name string) (sum float64) {
	t.Helper()
	for _, p := range servers {
		all, err := programtest.Metrics(p.admin)
		must(t, err)
		sum += all[name]
	}
	return sum
}

// update returns two versions of an image. In each layer of the second, a part is new.
func update(layers, size, added int) (old, img *origintest.Image) {
	var before, after [][]byte
	for seed := range uint64(layers) {
		before = append(before, origintest.LayerVersion(seed, 0, size))
		after = append(after, origintest.LayerVersion(seed, 1, size+added))
	}
	return origintest.ImageOf(before...), origintest.ImageOf(after...)
}

// Each member is asked, so most requests come to one that does not own the layer, or its old version.
func TestDeltasBetweenClusters(t *testing.T) {
	testenv.Extended(t)
	t.Parallel()
	o, line := origintest.New(), new(origintest.Line)
	old, img := update(4, 1<<20, 0)
	o.Put("library/app", "1.3", old)
	o.Put("library/app", "1.4", img)
	centre := endOfLine(t, 3, origintest.Serve(t, o).URL)
	site := endOfLine(t, 3, "http://"+slowLine(t, line, centre))
	must(t, pullUpdate(t.Context(), site[0].addr, "1.3", old))
	line.Rate.Store(20_000) // so that the deltas are made long before the layers are there
	line.Bytes.Store(0)
	var clients sync.WaitGroup
	for _, p := range site {
		clients.Go(func() {
			if err := pullUpdate(t.Context(), p.addr, "1.4", img); err != nil {
				t.Error(err)
			}
		})
	}
	clients.Wait()
	made, applied := sumOfMetric(t, centre, `tidepool_deltas_total{outcome="made"}`), sumOfMetric(t, site, `tidepool_deltas_total{outcome="applied"}`)
	if made != 4 || applied != 4 || line.Bytes.Load() > img.Size()/2 {
		t.Errorf("%v deltas were made and %v applied; %d bytes on the line for an image of %d", made, applied, line.Bytes.Load(), img.Size())
	}
}

func TestPodmanGetsUpdateByDeltas(t *testing.T) {
	testenv.Extended(t)
	t.Parallel()
	o, line := origintest.New(), new(origintest.Line)
	old, img := update(2, 1<<20, 0)
	site := endOfLine(t, 1, "http://"+slowLine(t, line, endOfLine(t, 1, origintest.Serve(t, o).URL)))
	p := newPodman(t, site[0].addr).(podman)
	policy := mustWrite(t, filepath.Join(p.dir, "policy.json"), anySignature)
	for i, version := range []*origintest.Image{old, img} {
		o.Put("library/app", fmt.Sprint(i), version)
		// By the site's own address, so that podman can ask nobody else.
		p.run(t, "pull", "-q", "--signature-policy", policy, "--tls-verify=false", fmt.Sprint(site[0].addr, "/library/app:", i))
		line.Rate.Store(20_000)
	}
	if n := sumOfMetric(t, site, `tidepool_deltas_total{outcome="applied"}`); n != 2 {
		t.Errorf("%v deltas were applied", n)
	}
}

func TestOldLayersComeFromTheBucket(t *testing.T) {
	t.Parallel()
	o, line := origintest.New(), new(origintest.Line)
	old, img := update(2, 1<<20, 0)
	o.Put("library/app", "1", old)
	o.Put("library/app", "2", img)
	centre := endOfLine(t, 1, origintest.Serve(t, o).URL)
	site := serve(t, "--upstream", "docker.io=http://"+slowLine(t, line, centre), "--config", newStorage(t).with("cached: true"))
	awaitFirstUpload(t, site)
	must(t, pullUpdate(t.Context(), site.addr, "1", old))
	eventually(t, "the tag, the manifest and its blobs are in the bucket", func() bool {
		return state[health.Status](t, site, "/api/v1/status").Bucket.Cached.Uploaded == 5
	})
	must(t, site.Stop())
	for _, layer := range old.Variants[0].Layers {
		must(t, os.Remove(glob(t, filepath.Join(site.data, "store", "blobs", "*", "*", "*"+layer.Digest.Hex()[8:]))[0]))
	}
	site.restart()
	line.Rate.Store(20_000)
	must(t, pullUpdate(t.Context(), site.addr, "2", img))
	if n := sumOfMetric(t, []*tidepool{site}, `tidepool_deltas_total{outcome="applied"}`); n != 2 {
		t.Errorf("%v deltas were applied", n)
	}
}
