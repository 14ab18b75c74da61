package e2e

import (
	"bytes"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cluster/test/sim"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/test/programtest"
)

// durable is a cluster of named members, with images that it must not lose.
type durable struct {
	*cluster
	images map[string][]byte // manifests by their paths
}

func durableCluster(t *testing.T, n int) *durable {
	testenv.NeedsLong(t)
	c := &durable{gather(t, 0, nowhere, "--hosted", sim.HostedRegistry, "--log-level", "warn", "--drain", "5m"), map[string][]byte{}}
	for range n {
		c.add()
	}
	c.settle(n)
	for _, other := range c.gossip[1:] { // with an empty data directory, the first member needs them to find its way back
		c.members[0].args = append(c.members[0].args, "--join", other)
	}
	return c
}

// add starts a member under a new name, and waits for /readyz.
func (c *durable) add() *tidepool {
	args := c.args
	defer func() { c.args = args }()
	c.args = append(slices.Clone(args), "--cluster-name", fmt.Sprint("m", len(c.members)))
	return c.start(nowhere)
}

func (c *durable) running() []*tidepool {
	return slices.DeleteFunc(slices.Clone(c.members), func(m *tidepool) bool { return !m.Running() })
}

func (c *durable) send(to *tidepool, method, path string, body []byte) *httptest.ResponseRecorder {
	r := httptest.NewRequest(method, "http://tidepool/v2/"+sim.HostedRegistry+"/"+path, bytes.NewReader(body))
	r.Header.Set("Content-Type", "application/vnd.oci.image.manifest.v1+json")
	w := httptest.NewRecorder()
	if !target(to.addr).Answer(w, r) {
		w.Code = 0
	}
	return w
}

func layerOf(repo string) []byte { return []byte("the layer of " + repo) }

// push pushes a manifest of its own to a tag, and before it the repository's layer if that is wanted. It returns the status.
func (c *durable) push(to *tidepool, repo, tag string, withLayer bool) (status int, manifest []byte) {
	layer := layerOf(repo)
	if withLayer {
		if w := c.send(to, http.MethodPost, repo+"/blobs/uploads/?digest="+content.Sum(layer).String(), layer); w.Code != http.StatusCreated {
			return w.Code, nil
		}
	}
	manifest = fmt.Appendf(nil, `{"schemaVersion":2,"mediaType":"application/vnd.oci.image.manifest.v1+json","annotations":{"tag":%q},`+
		`"layers":[{"mediaType":"text/plain","digest":%q,"size":%d}]}`, tag, content.Sum(layer), len(layer))
	return c.send(to, http.MethodPut, repo+"/manifests/"+tag, manifest).Code, manifest
}

// pushImages pushes a tag to each of n repositories. A rejected push is repeated.
func (c *durable) pushImages(to *tidepool, n int, tag string) {
	for i := range n {
		eventually(c.t, "a push is acknowledged", func() bool {
			status, manifest := c.push(to, fmt.Sprint("app", i), tag, true)
			c.images[fmt.Sprintf("app%d/manifests/%s", i, tag)] = manifest
			return status == http.StatusCreated
		})
	}
}

// hasAll pulls each image with its layer, once.
func (c *durable) hasAll(from *tidepool) {
	c.t.Helper()
	for path, manifest := range c.images {
		repo, _, _ := strings.Cut(path, "/")
		for path, want := range map[string][]byte{path: manifest, repo + "/blobs/" + content.Sum(layerOf(repo)).String(): layerOf(repo)} {
			if w := c.send(from, http.MethodGet, path, nil); w.Code != http.StatusOK || !bytes.Equal(w.Body.Bytes(), want) {
				c.t.Errorf("%s: %d %.300s", path, w.Code, w.Body)
			}
		}
	}
}

type pushState struct {
	Pushes struct {
		Least   int `json:"least_copies"`
		Missing []struct{ Name string }
	}
}

// awaitReplicas waits until all members report two replicas, and checks on their disks that this is true.
func (c *durable) awaitReplicas() {
	c.t.Helper()
	eventually(c.t, "all members report two replicas", func() bool {
		return !slices.ContainsFunc(c.running(), func(m *tidepool) bool { return state[pushState](c.t, m, "/api/v1/ring").Pushes.Least < 2 })
	})
	for path := range c.images {
		if repo, _, _ := strings.Cut(path, "/"); len(c.holders(repo)) < 2 {
			c.t.Errorf("%s has %d replicas", path, len(c.holders(repo)))
		}
	}
}

// holders returns the running members that have the layer of a repository.
func (c *durable) holders(repo string) []*tidepool {
	hex := content.Sum(layerOf(repo)).Hex()
	return slices.DeleteFunc(c.running(), func(m *tidepool) bool {
		_, err := os.Stat(filepath.Join(m.data, "store", "blobs", "sha256", hex[:2], hex))
		return err != nil
	})
}

// replace starts the successor of a member that has ended, with an empty data directory.
func (c *durable) replace(m *tidepool, newName bool) {
	must(c.t, os.RemoveAll(m.data))
	if newName {
		c.add()
	} else {
		m.restart()
	}
}

// TestRolloutAfterCrashLosesNothing replaces a member that has crashed, and then all members, each as soon as the one before it is ready.
func TestRolloutAfterCrashLosesNothing(t *testing.T) {
	for _, newNames := range []bool{false, true} {
		t.Run(fmt.Sprint("new names=", newNames), func(t *testing.T) {
			c := durableCluster(t, 3)
			c.pushImages(c.members[0], 30, "1")
			began := time.Now()
			c.members[1].Kill()
			c.replace(c.members[1], newNames)
			for _, m := range c.running() {
				m.stop(t)
				c.replace(m, newNames)
			}
			t.Logf("the crash and the rollout took %.1f s", time.Since(began).Seconds())
			c.hasAll(c.running()[0])
			c.awaitReplicas()
		})
	}
}

// TestEmptyDiskIsRepaired has two members lose their disks one after the other, under the same names.
func TestEmptyDiskIsRepaired(t *testing.T) {
	c := durableCluster(t, 3)
	c.pushImages(c.members[0], 30, "1")
	for _, m := range c.members[1:] {
		began := time.Now()
		m.Kill()
		c.replace(m, false)
		c.awaitReplicas()
		t.Logf("the replicas were restored %.1f s after the kill", time.Since(began).Seconds())
	}
	c.hasAll(c.members[0])
}

// TestMissingMembersBlockOnlyWhatTheyHold kills two of eight members that hold nothing, restarts a third and adds another.
func TestMissingMembersBlockOnlyWhatTheyHold(t *testing.T) {
	c := durableCluster(t, 8)
	c.pushImages(c.members[0], 3, "1")
	c.awaitReplicas()
	busy := slices.Concat(c.holders("app0"), c.holders("app1"), c.holders("app2"))
	for _, m := range slices.DeleteFunc(c.running(), func(m *tidepool) bool { return slices.Contains(busy, m) })[:2] {
		m.Kill()
	}
	busy[0].stop(t)
	busy[0].restart()
	c.hasAll(c.add())
	c.pushImages(busy[0], 20, "2")
	c.hasAll(busy[1])
	if missing := state[pushState](t, busy[1], "/api/v1/ring").Pushes.Missing; len(missing) != 2 {
		t.Errorf("missing: %v, want two members", missing)
	}
}

// ownFileSystem mounts an image file of this test.
func ownFileSystem(t *testing.T) (mounted string) {
	needsRoot(t)
	needs(t, "mkfs.ext4", "mount", "fsfreeze")
	image, mounted := filepath.Join(t.TempDir(), "image"), t.TempDir()
	run(t, nil, "mkfs.ext4", "-q", image, "256M")
	testenv.Arrange(t, "mount", "-o", "loop", image, mounted)
	t.Cleanup(func() { _, _ = try(nil, "umount", "-l", mounted) })
	return mounted
}

// TestFrozenFileSystem freezes the file system of a member while clients push.
func TestFrozenFileSystem(t *testing.T) {
	testenv.NeedsLong(t)
	mounted := ownFileSystem(t)
	c := durableCluster(t, 3)
	frozen := c.members[2]
	frozen.stop(t)
	frozen.data = filepath.Join(mounted, "data")
	frozen.restart()
	c.pushImages(c.members[0], 12, "1")
	c.awaitReplicas()

	run(t, nil, "fsfreeze", "--freeze", mounted)
	thaw := sync.OnceFunc(func() { run(t, nil, "fsfreeze", "--unfreeze", mounted) })
	defer thaw()
	began := time.Now()
	c.pushImages(c.members[0], 12, "2")
	t.Logf("all pushes were acknowledged %.1f s after the freeze", time.Since(began).Seconds())
	eventually(t, "the member is not ready", func() bool { return !programtest.Ready(frozen.admin) })
	t.Logf("the member was not ready after %.1f s", time.Since(began).Seconds())
	if health := frozen.probe("/healthz"); !strings.Contains(health, "is hung") {
		t.Errorf("its health is %s, want that its disk hangs", health)
	}
	c.hasAll(c.members[1])
	thaw()
	eventually(t, "the member is ready again", func() bool { return programtest.Ready(frozen.admin) })
	c.hasAll(frozen)
}

// TestClonesAreNotReady starts a second member with the name and a copy of the data directory of another one.
func TestClonesAreNotReady(t *testing.T) {
	c := durableCluster(t, 1)
	original := c.members[0]
	c.pushImages(original, 1, "1")
	clone := prepare(t, "--hosted", sim.HostedRegistry, "--cluster-name", "m0", "--cluster-bind", address(t), "--cluster-secret-file", c.secret,
		"--join", c.gossip[0])
	run(t, nil, "cp", "-a", original.data, clone.data)
	clone.launch()
	for _, m := range []*tidepool{original, clone} {
		eventually(t, "it is not ready", func() bool { return answers("http://"+m.admin+"/livez") && !programtest.Ready(m.admin) })
		eventually(t, "it rejects pushes", func() bool { status, _ := c.push(m, "app0", "1", false); return status == 429 || status == 503 })
	}
	clone.Kill()
	eventually(t, "the original is ready again", func() bool { return programtest.Ready(original.admin) })
	c.pushImages(original, 1, "2")
}

// TestManyTagsStayAvailable moves a large repository, while a client pulls from it and pushes to it. It logs the longest wait at each event.
// MANY_TAGS sets the number of tags.
func TestManyTagsStayAvailable(t *testing.T) {
	c, tags := durableCluster(t, 2), 5000
	_, _ = fmt.Sscan(os.Getenv("MANY_TAGS"), &tags) // otherwise the default
	c.pushTags(tags)
	owners := func() (all []*tidepool) {
		for _, name := range state[struct{ Owners []string }](t, c.running()[0], "/api/v1/ring?image="+sim.HostedRegistry+"/big").Owners {
			var i int
			_, _ = fmt.Sscanf(name, "m%d", &i) // see add
			all = append(all, c.members[i])
		}
		return all
	}
	moved := func() bool {
		return !slices.ContainsFunc(owners(), func(m *tidepool) bool {
			pins, _ := os.ReadDir(filepath.Join(m.data, "store", "pins"))
			return !m.Running() || len(pins) < tags || state[pushState](t, m, "/api/v1/ring").Pushes.Least < 2
		})
	}
	measure := func(event string, at *tidepool, happen func()) {
		began := time.Now()
		longest := c.longestWait(at, func() {
			happen()
			for deadline := time.Now().Add(20 * time.Minute); !moved(); time.Sleep(time.Second) {
				if time.Now().After(deadline) {
					t.Fatalf("%s: the repository has not moved", event)
				}
			}
		})
		t.Logf("%d tags, %s: longest wait %.2f s; at its owners after %.0f s", tags, event, longest.Seconds(), time.Since(began).Seconds())
		c.hasAll(at)
	}
	measure("join", c.members[0], func() {
		for len(c.members) < 4 || slices.Index(c.members, owners()[0]) < 2 {
			c.add()
			c.settle(len(c.members))
		}
	})
	measure("stop", owners()[1], func() {
		m := owners()[0]
		must(t, m.Cmd.Process.Signal(os.Interrupt))
		must(t, m.WaitFor(10*time.Minute))
	})
	measure("kill", owners()[1], func() { owners()[0].Kill() })
}

// pushTags fills the large repository with up to 5,000 images. If there are more tags, each image gets several.
func (c *durable) pushTags(tags int) {
	images := min(tags, 5000)
	for i := range images {
		status, manifest := c.push(c.members[0], "big", fmt.Sprint("v", i), i == 0)
		more := ""
		for n := i + images; n < tags; n += images {
			more += fmt.Sprint("&tag=v", n)
		}
		if more != "" && status == http.StatusCreated {
			status = c.send(c.members[0], http.MethodPut, "big/manifests/"+content.Sum(manifest).String()+"?"+more, manifest).Code
		}
		if status != http.StatusCreated {
			c.t.Fatalf("image %d: %d", i, status)
		}
		if i%100 == 0 {
			c.images[fmt.Sprint("big/manifests/v", i)] = manifest
		}
	}
}

// longestWait pulls from and pushes to the large repository while something happens. It returns the longest time to a success.
func (c *durable) longestWait(at *tidepool, happen func()) (longest time.Duration) {
	done := make(chan struct{})
	var client sync.WaitGroup
	client.Go(func() {
		for i, tick := 0, time.Tick(100*time.Millisecond); ; i++ {
			for began, ok := time.Now(), false; !ok; longest = max(longest, time.Since(began)) {
				if i%4 == 0 {
					status, _ := c.push(at, "big", "latest", false)
					ok = status == http.StatusCreated
				} else {
					status := c.send(at, http.MethodGet, "big/manifests/v0", nil).Code
					ok = status == http.StatusOK
					if status == http.StatusNotFound {
						c.t.Error("a pushed tag is not found")
					}
				}
				if !ok && time.Since(began) > patience {
					c.t.Error("the repository is not available")
					return
				}
			}
			select {
			case <-done:
				return
			case <-tick:
			}
		}
	})
	func() {
		defer client.Wait()
		defer close(done)
		happen()
	}()
	return longest
}

// TestUpgradeAndRollbackLoseNothing upgrades four members of the last release one by one and rolls them back, under the checker's clients.
func TestUpgradeAndRollbackLoseNothing(t *testing.T) {
	release := lastRelease(t)
	c := checkedZones(t, 4, 2, release)
	rollouts := []string{"", release}
	if len(olderReleases) > 0 { // the long run also upgrades again after the rollback
		rollouts = append(rollouts, "")
	}
	for _, binary := range rollouts {
		c.during(func() {
			c.restartEach(binary)
			c.tryAll()
		})
	}
	c.check()
}
