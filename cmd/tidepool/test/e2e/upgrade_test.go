package e2e

import (
	"bytes"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	"golang.org/x/crypto/bcrypt"

	"github.com/tidepool-oci/tidepool/cluster/membership"
	"github.com/tidepool-oci/tidepool/cluster/test/sim"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/test/programtest"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// lastRelease returns the binary of the only release that shares a cluster with this version.
func lastRelease(t *testing.T) string {
	binary := os.Getenv("TIDEPOOL_LAST_RELEASE")
	if binary == "" {
		t.Skip("TIDEPOOL_LAST_RELEASE is not set: the step lastupgrade of .ci/run builds that binary")
	}
	return binary
}

// olderReleases are the binaries of the releases before the last one, oldest first.
var olderReleases = strings.Fields(os.Getenv("TIDEPOOL_OLDER_RELEASES"))

// filledCluster has cached images of a registry that is now down, and pushed images, of which some were replaced or deleted.
type filledCluster struct {
	*durable
	upstream string
	deleted  []string // paths of manifests
}

const cachedImages, filledRepos = 6, 20

// fromEachOlderRelease runs a test on three filled members of each older release.
func fromEachOlderRelease(t *testing.T, test func(*testing.T, *filledCluster)) {
	if len(olderReleases) == 0 {
		t.Skip("TIDEPOOL_OLDER_RELEASES is not set: the step upgrade of .ci/run builds those binaries")
	}
	for _, release := range olderReleases {
		t.Run(filepath.Base(release), func(t *testing.T) { test(t, fillCluster(t, release)) })
	}
}

func fillCluster(t *testing.T, binary string) *filledCluster {
	registry := origintest.New()
	c := &filledCluster{
		durable:  &durable{gather(t, 0, nowhere, "--hosted", sim.HostedRegistry, "--log-level", "warn"), map[string][]byte{}},
		upstream: origintest.Serve(t, registry).URL,
	}
	c.binary = binary
	for range 3 {
		c.start(c.upstream)
	}
	c.settle(3)
	for i := range cachedImages {
		registry.PutImage(fmt.Sprint("library/cached", i), "1", origintest.Spec{Seed: uint64(i + 1)})
	}
	c.pullCached(c.members[0])
	registry.When().Status(http.StatusServiceUnavailable)

	c.pushImages(c.members[0], filledRepos, "kept")
	c.pushImages(c.members[1], filledRepos, "moved")
	c.pushImages(c.members[2], filledRepos, "deleted")
	for i := range filledRepos {
		m, tags := c.members[i%3], fmt.Sprintf("app%d/manifests/", i)
		moved, deleted := tags+"moved", tags+"deleted"
		c.images[moved] = c.images[tags+"kept"]
		eventually(t, "a tag is moved", func() bool { return c.send(m, http.MethodPut, moved, c.images[moved]).Code == http.StatusCreated })
		eventually(t, "a tag is deleted", func() bool { return c.send(m, http.MethodDelete, deleted, nil).Code == http.StatusAccepted })
		delete(c.images, deleted)
		c.deleted = append(c.deleted, deleted)
	}
	return c
}

func (c *filledCluster) pullCached(from *tidepool) {
	c.t.Helper()
	for i := range cachedImages {
		must(c.t, pullAll(fmt.Sprintf("%s/library/cached%d:1", from.addr, i)))
	}
}

// stopAndUpgrade stops all members at once, and starts them as this version.
func (c *filledCluster) stopAndUpgrade() {
	for _, m := range c.members {
		must(c.t, m.Cmd.Process.Signal(syscall.SIGTERM))
	}
	for _, m := range c.members {
		m.wait(c.t)
	}
	for _, m := range c.members {
		m.binary = ""
		m.restart()
	}
	c.settle(len(c.members))
}

// wantWhole checks that each member serves all images, and no deleted tag.
func (c *filledCluster) wantWhole() {
	c.t.Helper()
	c.awaitReplicas()
	for _, m := range c.members {
		c.hasAll(m)
		c.pullCached(m)
		for _, path := range c.deleted {
			if w := c.send(m, http.MethodGet, path, nil); w.Code != http.StatusNotFound {
				c.t.Errorf("%s was deleted, but got %d %.300s", path, w.Code, w.Body)
			}
		}
	}
}

func TestUpgradeOfAStoppedCluster(t *testing.T) {
	fromEachOlderRelease(t, func(_ *testing.T, c *filledCluster) {
		c.stopAndUpgrade()
		c.wantWhole()
		c.pushImages(c.members[0], filledRepos, "moved")
		c.wantWhole()
	})
}

const refusalOfOlderMembers = "members before 1.8.0 are refused"

// TestUpgradeRefusesOlderMembers attempts a rolling upgrade, follows the advice of the first new member, and then adds an old member.
// That one changes nothing in the cluster until it is upgraded too.
func TestUpgradeRefusesOlderMembers(t *testing.T) {
	fromEachOlderRelease(t, func(t *testing.T, c *filledCluster) {
		first := c.members[2]
		first.stop(t)
		first.binary = ""
		first.launch()
		first.await(t, "it says why it is not ready", func() bool { return strings.Contains(first.probe("/readyz"), refusalOfOlderMembers) })
		first.awaitLog(t, "no ready member has sent its pins") // without old members, it would now become ready
		if n := ready(first); n > 0 || programtest.Ready(first.admin) {
			t.Errorf("the first new member sees %d ready members, want none: %s", n, first.probe("/readyz"))
		}
		c.stopAndUpgrade()
		c.wantWhole()

		stray := prepare(t, slices.Concat(c.args, []string{"--upstream", "docker.io=" + c.upstream, "--cluster-name", "stray",
			"--cluster-bind", address(t), "--cluster-secret-file", c.secret, "--join", c.gossip[0]})...)
		stray.binary = c.binary
		stray.launch()
		namesStray := func(out string) bool { return strings.Contains(out, refusalOfOlderMembers+": stray (") }
		for _, m := range c.members {
			m.await(t, "/healthz names the old member", func() bool { return namesStray(m.probe("/healthz")) })
			m.says(t, "status", func(out string) bool { return namesStray(strings.Join(strings.Fields(out), " ")) })
			if n := ready(m); n != 3 || !programtest.Ready(m.admin) {
				t.Errorf("a member sees %d ready members, want 3: %s", n, m.probe("/readyz"))
			}
		}
		c.wantPeerStatus("stray", http.StatusServiceUnavailable)
		c.wantPeerStatus("another", http.StatusOK)
		stray.await(t, "the old member knows the others", func() bool { return ready(stray) >= 3 })
		acknowledged := c.changeAt(stray)
		c.pushImages(c.members[0], filledRepos, "later")
		c.wantWhole()

		stray.stop(t)
		stray.binary = ""
		stray.restart()
		c.members = append(c.members, stray)
		c.settle(4)
		t.Logf("the old member acknowledged %d pushes", len(acknowledged))
		for path, manifest := range acknowledged {
			eventually(t, path+" has reached the cluster", func() bool {
				return bytes.Equal(c.send(c.members[0], http.MethodGet, path, nil).Body.Bytes(), manifest)
			})
		}
		// A rejected change may take effect now, as after a partition.
		maps.DeleteFunc(c.images, func(path string, _ []byte) bool { return !strings.HasSuffix(path, "/later") })
		c.wantWhole()
	})
}

// changeAt has a refused member move one tag and delete another in each repository, and returns the pushes that it acknowledged. With an
// empty disk, some releases take the refusals for a partition and accept pushes on their own.
func (c *filledCluster) changeAt(refused *tidepool) (acknowledged map[string][]byte) {
	acknowledged = map[string][]byte{}
	var mu sync.Mutex
	var clients sync.WaitGroup // some releases take many seconds to reject a request
	for i := range filledRepos {
		repo := fmt.Sprint("app", i)
		clients.Go(func() { c.send(refused, http.MethodDelete, repo+"/manifests/kept", nil) })
		clients.Go(func() {
			if status, manifest := c.push(refused, repo, "moved", true); status == http.StatusCreated {
				mu.Lock()
				defer mu.Unlock()
				acknowledged[repo+"/manifests/moved"] = manifest
			}
		})
	}
	clients.Wait()
	return acknowledged
}

// wantPeerStatus probes the peer port of each member under a member's name.
func (c *filledCluster) wantPeerStatus(caller string, want int) {
	secrets, err := membership.ReadSecrets(c.secret)
	must(c.t, err)
	identity, err := membership.Identify(caller, secrets)
	must(c.t, err)
	type status struct {
		Cluster struct {
			Members []struct{ Name, Address string }
		}
	}
	for _, m := range state[status](c.t, c.members[0], "/api/v1/status").Cluster.Members {
		client := http.Client{Transport: &http.Transport{TLSClientConfig: identity.Client(m.Name), DisableKeepAlives: true}}
		res, err := client.Get("https://" + m.Address + "/v1/doing")
		must(c.t, err)
		must(c.t, res.Body.Close())
		if res.StatusCode != want {
			c.t.Errorf("%s answers %s with %s, want %d", m.Name, caller, res.Status, want)
		}
	}
}

// probe returns the body of a health endpoint, or "" if the server does not answer.
func (p *tidepool) probe(path string) string {
	w := httptest.NewRecorder()
	target(p.admin).Answer(w, httptest.NewRequest(http.MethodGet, "http://tidepool"+path, nil))
	return w.Body.String()
}

func TestUpgradeKeepsRevocations(t *testing.T) {
	release := lastRelease(t)
	hash, err := bcrypt.GenerateFromPassword([]byte("secret"), bcrypt.MinCost)
	must(t, err)
	c := gather(t, 0, nowhere)
	var files []string
	for i, binary := range []string{release, ""} {
		files = append(files, filepath.Join(t.TempDir(), "users"))
		mustWrite(t, files[i], fmt.Sprintf("ann:%s\nbob:%[1]s\n", hash))
		c.binary, c.args = binary, []string{"--htpasswd", files[i]}
		c.start(nowhere)
	}
	c.settle(2)
	for i, user := range []string{"ann", "bob"} {
		edited, other := c.members[i], c.members[1-i]
		accepts := func() bool {
			res, err := http.Get("http://" + user + ":secret@" + other.addr + "/v2/")
			must(t, err)
			must(t, res.Body.Close())
			return res.StatusCode == http.StatusOK
		}
		if !accepts() {
			t.Fatalf("%s is rejected before the revocation", user)
		}
		run(t, nil, edited.Path, "passwd", "--htpasswd", files[i], "--delete", user)
		eventually(t, "the member of the other version rejects "+user, func() bool { return !accepts() })
	}
}
