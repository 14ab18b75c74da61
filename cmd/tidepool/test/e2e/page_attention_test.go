package e2e

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// problemsAreGroupedByCause checks that each cause is one entry on the first screen, which says what is wrong, since when, and what to do.
func problemsAreGroupedByCause(t *testing.T, ctx context.Context) {
	for _, c := range []struct {
		name     string
		isLong   bool
		arrange  func(t *testing.T, registry *origintest.Origin, at *origintest.Server) *tidepool
		problem  []string
		view     string // that has the details
		detailed []string
	}{
		{"down", false, registriesDown, []string{"docker.io and quay.io are down", "4 requests failed", "tries again", "tidepool doctor"},
			"#/activity?show=errors", []string{"quay.io/org/d:1"}},
		{"vanished", false, imageVanished, []string{"last copy of docker.io/library/app:1", "by 127.0.0.1", "tidepool pin docker.io/library/app:1"},
			"#/deleted", []string{"an error", "expires"}},
		{"expired", false, certificateExpired, []string{"The TLS certificate has expired", "tidepool.test", "tidepool cert --renew"}, "#/", nil},
		{"full", true, diskFull, []string{"The disk is full", "Free some space"}, "#/cluster", []string{"Disk"}},
		{"lost", true, memberLost, []string{"does not respond", "Restart it", "tidepool ring --lost "}, "#/cluster",
			[]string{"This member", "not responding"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			if c.isLong {
				testenv.NeedsLong(t)
			}
			registry, b := origintest.New(), tab{t, ctx}
			registry.PutImage("library/app", "1", origintest.Spec{})
			b.open("http://" + c.arrange(t, registry, origintest.Serve(t, registry)).admin + "/")
			b.sees("#problems .critical:only-child", append(c.problem, "began ")...)
			b.until(`document.title.startsWith("1 problem ·") && document.querySelector("#problems li").getBoundingClientRect().bottom < innerHeight`)
			b.isSound(c.name)
			b.goTo(c.view, c.detailed...)
			b.isSound(c.name + "-details")
		})
	}
	t.Run("of all members", func(t *testing.T) {
		member := gather(t, 1, origintest.Serve(t, origintest.New()).URL, "--offline").members[0]
		b := tab{t, ctx}
		b.open("http://" + member.admin + "/")
		b.sees("#problems", "Offline mode is on")
		b.lacks("as seen by")
	})
	t.Run("upstream of another member", func(t *testing.T) {
		at := origintest.Serve(t, origintest.New())
		c := gather(t, 2, at.URL)
		at.Close()
		answers("http://" + c.members[0].addr + "/v2/library/app/manifests/1") // only the tag's owner may have tried
		b := tab{t, ctx}
		for _, member := range c.members {
			b.open("http://" + member.admin + "/#/upstreams")
			b.sees("tr", "docker.io", "Down")
		}
		b.isSound("upstream-down-elsewhere")
	})
	t.Run("of another member", func(t *testing.T) {
		conf := mustWrite(t, filepath.Join(t.TempDir(), "config.yaml"), "scrub: off\n")
		c := gather(t, 2, origintest.Serve(t, origintest.New()).URL, "--config", conf)
		mustWrite(t, conf, "disc: 1GiB\n")
		c.members[1].tells(t, "reload", "--here")
		b := tab{t, ctx}
		b.open("http://" + c.members[0].admin + "/")
		b.sees("#problems", "The configuration was not reloaded, as seen by", "disc")
		b.goTo("#/cluster", "configuration not reloaded")
	})
	t.Run("denied", func(t *testing.T) {
		registry := origintest.New()
		registry.PutImage("library/app", "1", origintest.Spec{})
		registry.RateLimit(1, time.Hour, "192.0.2.7")
		pool := serve(t, "--upstream", "docker.io="+origintest.Serve(t, registry).URL)
		pool.pullsApp()
		b := tab{t, ctx}
		b.open("http://" + pool.admin + "/")
		b.sees("#problems .critical:only-child", "Pulls from docker.io are being denied", "credentials with a higher limit")
		b.goTo("#/upstreams", "Pulls are being denied")
	})
}

// pullsApp asks for the manifest that all cases have.
func (p *tidepool) pullsApp() bool {
	return answers("http://" + p.addr + "/v2/library/app/manifests/1")
}

// registriesDown has several pulls fail at two upstreams, as they do when the link to the internet is down.
func registriesDown(t *testing.T, _ *origintest.Origin, at *origintest.Server) *tidepool {
	pool := serve(t, "--upstream", "docker.io="+at.URL, "--upstream", "quay.io="+at.URL)
	pool.pullsApp()
	at.Close()
	var pulls sync.WaitGroup
	for _, name := range []string{"library/a", "library/b", "library/c", "quay.io/org/d"} {
		pulls.Go(func() { answers("http://" + pool.addr + "/v2/" + name + "/manifests/1") })
	}
	pulls.Wait()
	return pool
}

// diskFull gives the server a small file system in a mount namespace of its own, which another file fills.
func diskFull(t *testing.T, _ *origintest.Origin, at *origintest.Server) *tidepool {
	needsRoot(t)
	pool := prepare(t, "--upstream", "docker.io="+at.URL)
	must(t, os.Mkdir(pool.data, 0o700))
	pool.under = []string{"unshare", "--mount", "sh", "-c", `mount -t tmpfs -o size=64m none "$0" && exec "$@"`, pool.data}
	pool.launch()
	pool.await(t, "the image is served", pool.pullsApp)
	if os.WriteFile(fmt.Sprintf("/proc/%d/root%s/log", pool.Cmd.Process.Pid, pool.data), make([]byte, 64<<20), 0o600) == nil {
		t.Fatal("the file system has more room than its size")
	}
	return pool
}

func memberLost(t *testing.T, _ *origintest.Origin, at *origintest.Server) *tidepool {
	c := gather(t, 3, at.URL, "--hosted", hosted)
	c.members[0].pullsApp()
	c.members[2].Kill()
	return c.members[0]
}

func imageVanished(t *testing.T, registry *origintest.Origin, at *origintest.Server) *tidepool {
	conf := mustWrite(t, filepath.Join(t.TempDir(), "config.yaml"), "tags: [{match: '**', fresh: never}]\n")
	pool := serve(t, "--upstream", "docker.io="+at.URL, "--config", conf)
	pool.says(t, "warm app:1 --list prod", func(string) bool { return pool.pullsApp() })
	registry.Untag("library/app", "1")
	pool.says(t, "status --json", func(out string) bool { return !pool.pullsApp() && strings.Contains(out, `"kept"`) })
	return pool
}
