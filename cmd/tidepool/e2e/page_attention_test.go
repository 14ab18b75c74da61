package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// TestPageBeginsWithWhatIsWrong checks that the first screen of a laptop and of a phone says what is wrong, since when, and what to do.
func TestPageBeginsWithWhatIsWrong(t *testing.T) {
	t.Parallel()
	needs(t, "chromium")
	ctx := browser(t)
	must(t, chromedp.Do(ctx, chromedp.Navigate("about:blank")))
	for _, c := range []struct {
		name    string
		arrange func(t *testing.T, registry *origintest.Origin, at *origintest.Server) *tidepool
		head    string
		card    []string
		also    string // an element further down
	}{
		{"down", registryDown, "problem", []string{"docker.io is down", "Since ", "Next try", "tidepool doctor"}, `//h3[contains(., "library/new:1: 1 request failed")]`},
		{"full", diskFull, "1 problem", []string{"The disk is full", "Since ", "Free space"}, "//h1"},
		{"lost", memberLost, "problem", []string{"Member ", "Since ", "Start it again", "tidepool ring --lost "}, "//h1"},
		{"waiting", imageWaits, "works, 1 notice", []string{"docker.io/library/app:1 waits", "Since ", "served from", "tidepool admit docker.io/library/app:1"},
			`//table[@id="images"]//span[text()="new image waits"]`},
		{"vanished", imageVanished, "1 problem",
			[]string{"last copy of docker.io/library/app:1", "Since ", "by 127.0.0.1", "tidepool pin docker.io/library/app:1"},
			`//table[@id="copies"]//td[contains(., "kept until")]`},
		{"recalled", imageRecalled, "works, 1 notice", []string{"is recalled", "Since ", "<b>GHSA-1</b>", "tidepool recall"},
			`//table[@id="images"]//span[text()="recalled"]`},
	} {
		t.Run(c.name, func(t *testing.T) {
			registry := origintest.New()
			registry.PutImage("library/app", "1", origintest.Spec{})
			pool := c.arrange(t, registry, origintest.Serve(t, registry))
			card := fmt.Sprintf(`//div[@id="attention"]//li[1][contains(., "%s")]`, strings.Join(c.card, `") and contains(., "`))
			must(t, chromedp.Do(ctx, chromedp.Navigate("http://"+pool.admin+"/"), chromedp.WaitVisible(card), chromedp.WaitVisible(c.also),
				chromedp.WaitVisible(`//span[@id="state"][contains(., "`+c.head+`")]`)))
			for _, width := range []int64{1280, 390} {
				must(t, chromedp.Do(ctx, chromedp.EmulateViewport(width, 700), chromedp.Poll[chromedp.Void](
					`document.querySelector("#attention li").getBoundingClientRect().bottom < innerHeight &&
					[document.documentElement, ...document.querySelectorAll(".scroll")].every(e => e.scrollWidth <= e.clientWidth)`)))
			}
			shots(t, ctx, c.name)
		})
	}
}

// pullsApp asks for the manifest that all cases have.
func (p *tidepool) pullsApp() bool {
	return answers("http://" + p.addr + "/v2/library/app/manifests/1")
}

func registryDown(t *testing.T, _ *origintest.Origin, at *origintest.Server) *tidepool {
	pool := serve(t, "--upstream", "docker.io="+at.URL)
	pool.pullsApp()
	at.Close()
	answers("http://" + pool.addr + "/v2/library/new/manifests/1")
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

func imageWaits(t *testing.T, registry *origintest.Origin, at *origintest.Server) *tidepool {
	conf := mustWrite(t, filepath.Join(t.TempDir(), "config.yaml"), "tags: [{match: '**', fresh: never}]\nadmit: {rules: [{on: 'docker.io/**', age: 3d}]}\n")
	pool := serve(t, "--upstream", "docker.io="+at.URL, "--config", conf)
	pool.says(t, "warm app:1", func(string) bool { return pool.pullsApp() })
	pool.says(t, "admit app:1 --because tested", func(string) bool { return true })
	registry.PutImage("library/app", "1", origintest.Spec{Seed: 1})
	pool.pullsApp()
	return pool
}

func imageVanished(t *testing.T, registry *origintest.Origin, at *origintest.Server) *tidepool {
	conf := mustWrite(t, filepath.Join(t.TempDir(), "config.yaml"), "tags: [{match: '**', fresh: never}]\n")
	pool := serve(t, "--upstream", "docker.io="+at.URL, "--config", conf)
	pool.says(t, "warm app:1", func(string) bool { return pool.pullsApp() })
	registry.Untag("library/app", "1")
	pool.says(t, "status", func(out string) bool {
		return !pool.pullsApp() && strings.Contains(out, "last copy") && strings.Contains(out, "127.0.0.1  an error     kept until")
	})
	return pool
}

func imageRecalled(t *testing.T, registry *origintest.Origin, at *origintest.Server) *tidepool {
	pool := serve(t, "--upstream", "docker.io="+at.URL)
	img := registry.PutImage("library/app", "1", origintest.Spec{Seed: 1})
	pool.pullsApp()
	pool.says(t, "recall app@"+img.Top.Digest.String()+" --because <b>GHSA-1</b> --yes", func(string) bool { return true })
	pool.pullsApp()
	return pool
}
