package e2e

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"
	"github.com/google/go-containerregistry/pkg/authn"
	"github.com/google/go-containerregistry/pkg/crane"

	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// TestPage opens the web page in a browser. With TIDEPOOL_SHOTS=DIR it writes screenshots there.
func TestPage(t *testing.T) {
	t.Parallel()
	needs(t, "chromium")
	registry := origintest.New()
	layers := []origintest.Layer{{Size: 3 << 20, Form: origintest.Raw}}
	at := origintest.Serve(t, registry)
	conf := mustWrite(t, filepath.Join(t.TempDir(), "config.yaml"), "uplink: {price: 1000}\naccess: {htpasswd: "+htpasswd(t)+"}\n")
	pool := serve(t, "--upstream", "docker.io="+at.URL, "--config", conf)
	for i, name := range []string{"library/nginx", "library/postgres", "corp/a-service-with-a-rather-long-name"} {
		registry.PutImage(name, "1", origintest.Spec{Seed: uint64(i), Layers: layers})
		for range 1 + i {
			img, err := crane.Pull(pool.addr+"/"+name+":1", crane.Insecure, crane.WithAuth(&authn.Basic{Username: user, Password: password}))
			must(t, err)
			must(t, crane.Save(img, name, filepath.Join(t.TempDir(), "image.tar")))
		}
	}
	_ = answers("http://" + pool.addr + "/v2/library/none/manifests/1") // shown as a failed request

	ctx := browser(t)
	must(t, chromedp.Do(ctx,
		chromedp.Navigate("http://"+pool.admin+"/"),
		chromedp.WaitVisible(`//td[text()="docker.io/library/nginx:1"]`),
		chromedp.WaitVisible(`//td[text()="docker.io/library/none:1"]`),
		chromedp.WaitVisible(`//dt[text()="Disk"]`),
		chromedp.WaitVisible(`//dt[text()="Money saved"]`),
		chromedp.WaitVisible(`//td[text()="user puller"]`),
		chromedp.WaitVisible(`//*[contains(text(), "registry.k8s.io")]`),
		chromedp.Poll[chromedp.Void](`document.getElementById("traffic").naturalWidth > 0`)))
	shots(t, ctx, "well")

	// Orders by keyboard: pin one image, purge another one after the question.
	must(t, chromedp.Do(ctx,
		chromedp.SendKeys("#search", "nginx"),
		chromedp.WaitNotPresent(`//table[@id="images"]//td[contains(text(), "postgres")]`),
		chromedp.SendKeys(`button[aria-label="Pin docker.io/library/nginx:1"]`, " "),
		chromedp.WaitVisible(`button[aria-label="Unpin docker.io/library/nginx:1"]`),
		chromedp.SendKeys("#search", strings.Repeat("\b", len("nginx"))+"postgres"),
		chromedp.SendKeys(`button[aria-label="Purge docker.io/library/postgres:1"]`, "\r"),
		chromedp.WaitVisible("#confirm"),
		chromedp.Click(`#confirm button[value="yes"]`),
		chromedp.WaitVisible(`//table[@id="images"]/caption`)))
	resp, err := http.Get("http://" + pool.admin + "/api/v1/images")
	must(t, err)
	defer resp.Body.Close()
	list, err := io.ReadAll(resp.Body)
	must(t, err)
	if list := string(list); strings.Contains(list, "postgres") || !strings.Contains(list, `"pinned":true`) {
		t.Errorf("after the orders: %s", list)
	}
}

// browser starts chromium. It resolves no names, so it reaches only this machine.
func browser(t *testing.T) context.Context {
	options := append(chromedp.DefaultExecAllocatorOptions[:], chromedp.ExecPath("chromium"), chromedp.NoSandbox,
		chromedp.Flag("host-resolver-rules", "MAP * ~NOTFOUND , EXCLUDE 127.0.0.1"), chromedp.UserDataDir(t.TempDir()), chromedp.WSURLReadTimeout(patience))
	ctx, cancel := chromedp.NewExecAllocator(t.Context(), options...)
	t.Cleanup(cancel)
	ctx, cancel = chromedp.NewContext(ctx)
	t.Cleanup(cancel)
	ctx, cancel = context.WithTimeout(ctx, 5*time.Minute) // only a failing test waits so long
	t.Cleanup(cancel)
	return ctx
}

func shots(t *testing.T, ctx context.Context, name string) {
	dir := os.Getenv("TIDEPOOL_SHOTS")
	if dir == "" {
		return
	}
	for _, colours := range []string{"light", "dark"} {
		for _, width := range []int64{1280, 390} {
			_, err := chromedp.Call(ctx, emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{
				Features: []*emulation.MediaFeature{{Name: "prefers-color-scheme", Value: colours}},
			})
			must(t, err)
			must(t, chromedp.Do(ctx, chromedp.EmulateViewport(width, 900)))
			png, err := chromedp.Run(ctx, chromedp.FullScreenshot(100))
			must(t, err)
			must(t, os.WriteFile(filepath.Join(dir, fmt.Sprintf("%s-%s-%d.png", name, colours, width)), png, 0o600))
		}
	}
}
