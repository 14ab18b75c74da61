package scenario

import (
	"fmt"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cluster/test/clustertest"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// remoteSite is a site with default TTLs, behind a central cache that has the only credentials for Docker Hub.
type remoteSite struct {
	*wholeSite
	central *pool
	images  int
}

func startRemoteSite(t *testing.T, members int, file string) *remoteSite {
	s := &remoteSite{wholeSite: &wholeSite{t: t, hub: origintest.New(), gossip: clustertest.New(1)}}
	secret := filepath.Join(t.TempDir(), "secret")
	if err := os.WriteFile(secret, []byte("a secret of more than 16 bytes"), 0o600); err != nil {
		t.Fatal(err)
	}
	network := new(origintest.Net)
	s.central = inBubble(t, s.hub, plan{
		net: network, file: "upstreams: {docker.io: {cleartext_login: true, credentials: [{username: ann, password_file: '" + secret + "'}]}}",
	})
	for i := range members {
		host := netip.AddrFrom4([4]byte{127, 0, 1, byte(i + 1)}).String()
		p := plan{net: network, registries: map[string]string{"docker.io": s.central.url}, file: file,
			flags: map[string][]string{"listen": {host + ":5000"}, "admin": {host + ":5001"}, "missing": {"30s"}}}
		if members > 1 {
			p.flags["cluster-bind"], p.flags["peer-listen"] = []string{host + ":7946"}, []string{host + ":5002"}
			p.flags["cluster-name"], p.flags["cluster-secret-file"] = []string{fmt.Sprint("m", i)}, []string{secret}
			p.flags["join"] = []string{"127.0.1.1:7946"}
			s.connect(&p)
		}
		s.members = append(s.members, fill(t, p))
	}
	s.settle()
	return s
}

func (s *remoteSite) push(repo string) *origintest.Image {
	s.images++
	return s.hub.PutImage(repo, "1", origintest.Spec{Seed: uint64(s.images)})
}

func (s *remoteSite) allPull(repo string, image *origintest.Image) {
	s.t.Helper()
	for _, w := range s.members {
		w.pullsFrom("/v2/docker.io/"+repo, image)
		w.settled()
	}
}

func TestSiteSeesAPushAsSoonAsItsCentralCache(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	for _, members := range []int{1, 3} {
		bubble(t, fmt.Sprint(members), func(t *testing.T) {
			s := startRemoteSite(t, members, "")
			for _, w := range s.members {
				w.head(hubApp+"/manifests/1", asRuntime...).is(t, http.StatusNotFound)
			}
			s.allPull("team/app", s.push("team/app"))
			s.allPull("team/app", s.push("team/app"))
			s.restartAfter(0)
			s.allPull("team/app", s.push("team/app"))

			official := s.push("library/app")
			s.allPull("library/app", official)
			s.central.close()
			for _, w := range s.members {
				w.head(manifestPath("1")).has(t, "Cache-Status", "tidepool; hit; detail=memory")
			}
		})
	}
}

func TestSiteThatSparesItsLinkKeepsItsOwnTTL(t *testing.T) {
	t.Parallel()
	for _, file := range []string{`tags: [{match: "**", fresh: 5m}]`, "uplink: {price: 2.5}", "uplink: {limit: 1MiB/s}"} {
		bubble(t, file, func(t *testing.T) {
			s := startRemoteSite(t, 1, file)
			first := s.push("team/app")
			s.allPull("team/app", first)
			s.push("team/app")
			s.allPull("team/app", first)
		})
	}
}

func TestSiteDoesNotWaitForASilentCentralCache(t *testing.T) {
	bubble(t, "", func(t *testing.T) {
		s := startRemoteSite(t, 1, "")
		w, app, other := s.members[0], s.push("team/app"), s.push("team/other")
		s.allPull("team/app", app)
		s.allPull("team/other", other)
		s.central.close()
		silent := origintest.New()
		silent.When().Hang()
		origintest.ServeIn(t, w.plan.net, s.central.Addr.String(), silent)
		within(t, briefAnswerTime, "the first pull", func() { w.pullsFrom(hubApp, app) })
		for range 20 {
			within(t, 0, "a later pull", func() { w.pullsFrom("/v2/docker.io/team/other", other) })
			time.Sleep(10 * time.Second)
		}
	})
}
