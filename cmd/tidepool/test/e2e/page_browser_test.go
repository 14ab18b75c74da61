package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/cdproto/page"
	"github.com/chromedp/chromedp"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
)

// tab is a tab of a real browser. Its methods fail the test that it belongs to.
type tab struct {
	t   *testing.T
	ctx context.Context
}

// recordErrors runs before each page's own scripts.
const recordErrors = `window.pageErrors = [];
	for (const kind of ["error", "unhandledrejection", "securitypolicyviolation"]) {
		addEventListener(kind, e => pageErrors.push(kind + ": " + (e.message ?? e.reason ?? e.violatedDirective)));
	}`

// recordEffects keeps the sentences of the last response to an action; null while it is on its way.
const recordEffects = `window.lastEffect = [];
	window.fetch = (send => async (url, options) => {
		if (options?.method !== "POST") return send(url, options);
		lastEffect = null;
		const response = await send(url, options);
		response.clone().text().then(text => {
			const last = String(url).endsWith("/warm") ? text.trim().split("\n").at(-1) : text;
			lastEffect = JSON.parse(last).effect?.text ?? [];
		});
		return response;
	})(fetch);`

// browser starts chromium. It resolves no names, so it reaches only this machine.
func browser(t *testing.T) context.Context {
	needs(t, "chromium")
	tmp, err := os.MkdirTemp("", "c") // for the socket that chromium leaves behind, whose path would be too long under t.TempDir
	must(t, err)
	t.Cleanup(func() { _ = os.RemoveAll(tmp) })
	options := append(chromedp.DefaultExecAllocatorOptions[:], chromedp.ExecPath("chromium"), chromedp.NoSandbox,
		chromedp.Flag("host-resolver-rules", "MAP * ~NOTFOUND , EXCLUDE 127.0.0.1"), chromedp.UserDataDir(t.TempDir()),
		chromedp.WSURLReadTimeout(patience), chromedp.Env("TMPDIR="+tmp))
	ctx, cancel := chromedp.NewExecAllocator(t.Context(), options...)
	t.Cleanup(cancel)
	ctx, cancel = chromedp.NewContext(ctx)
	t.Cleanup(cancel)
	ctx, cancel = context.WithTimeout(ctx, 15*time.Minute) // only a failing test waits so long
	t.Cleanup(cancel)
	must(t, chromedp.Do(ctx, chromedp.Navigate("about:blank"), chromedp.EmulateViewport(1280, 700)))
	_, err = chromedp.Call(ctx, page.AddScriptToEvaluateOnNewDocument,
		page.AddScriptToEvaluateOnNewDocumentParams{Source: recordErrors + recordEffects})
	must(t, err)
	return ctx
}

func quoted(v any) string {
	text, _ := json.Marshal(v) // the tests pass only strings
	return string(text)
}

// until waits for a JavaScript expression to be true. If it never is, the failure has the text of the page.
func (b tab) until(expression string) {
	b.t.Helper()
	for began := time.Now(); ; <-time.After(10*time.Millisecond + time.Since(began)/10) {
		ok, err := chromedp.Run(b.ctx, chromedp.Evaluate[bool]("Boolean("+expression+")"))
		if ok {
			return
		}
		if time.Since(began) > patience {
			b.t.Fatalf("never true (%v): %s\nthe page:\n%s", err, expression,
				b.eval(`[location, document.title, pageErrors, document.body.innerText].join("\n")`))
		}
	}
}

func (b tab) eval(expression string) string {
	b.t.Helper()
	result, err := chromedp.Run(b.ctx, chromedp.Evaluate[string](expression, chromedp.EvalAwaitPromise))
	must(b.t, err)
	return result
}

// open loads a page.
func (b tab) open(url string) {
	b.t.Helper()
	must(b.t, chromedp.Do(b.ctx, chromedp.Navigate(url)))
}

// goTo changes the view by its URL, and waits for texts in it.
func (b tab) goTo(fragment string, texts ...string) {
	b.t.Helper()
	b.eval("location.hash = " + quoted(fragment))
	b.sees("main[aria-busy=false]", texts...)
}

// sees waits until one element has all the texts.
func (b tab) sees(selector string, texts ...string) {
	b.t.Helper()
	b.until(fmt.Sprintf(`[...document.querySelectorAll(%s)]
		.some(e => (%s ?? []).every(text => e.textContent.replaceAll("\u00a0", " ").includes(text)))`,
		quoted(selector), quoted(texts)))
}

// lacks waits until the view is complete without a text.
func (b tab) lacks(text string) {
	b.t.Helper()
	b.until(`document.querySelector("main[aria-busy=false]")?.textContent.includes(` + quoted(text) + `) === false`)
}

// press uses the keyboard on the first link, button or summary whose name begins with a text.
func (b tab) press(name string) {
	b.t.Helper()
	b.until(`(e => (e?.focus(), e && e === document.activeElement))([...(document.querySelector("dialog[open]") ?? document)
		.querySelectorAll("a[href], button, summary")].find(e => (e.ariaLabel ?? e.textContent).startsWith(` + quoted(name) + `)))`)
	b.keys("\r")
}

func (b tab) keys(keys string) {
	b.t.Helper()
	must(b.t, chromedp.Do(b.ctx, chromedp.KeyEvent(keys)))
}

// enter types into a field.
func (b tab) enter(selector, keys string) {
	b.t.Helper()
	b.until(`(e => (e?.focus(), e?.select(), e))(document.querySelector(` + quoted(selector) + `))`)
	b.keys(keys)
}

// confirm presses the button of an action, confirms it in the dialog, and waits for the result. reason is empty if none is asked for.
func (b tab) confirm(action, reason, result string) {
	b.t.Helper()
	b.eval(`lastEffect = [], ""`)
	b.press(action + " ")
	b.sees("dialog[open]", action)
	b.showsEffect("dialog[open]")
	if reason != "" {
		b.keys(reason)
	}
	b.press(action)
	b.sees("#toast", result)
	b.showsEffect("#toast")
}

// showsEffect checks that an element has the server's text about the last action or dry run.
func (b tab) showsEffect(selector string) {
	b.t.Helper()
	b.eval(`import("/page/format.js").then(m => (window.readable = m.readable, ""))`)
	b.until(`lastEffect?.every(text => document.querySelector(` + quoted(selector) + `).textContent.includes(readable(text)))`)
}

// isSound checks what must hold for every view: no script has failed, no text has become markup, and nothing is wider than a laptop or a
// phone. The long tests also run axe-core, in both color schemes. With TIDEPOOL_SHOTS=DIR, screenshots are written there.
func (b tab) isSound(name string) {
	b.t.Helper()
	dir, schemes := os.Getenv("TIDEPOOL_SHOTS"), []string{"light"}
	if dir != "" || testenv.Long {
		schemes = []string{"dark", "light"}
	}
	for _, scheme := range schemes {
		_, err := chromedp.Call(b.ctx, emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{
			Features: []*emulation.MediaFeature{{Name: "prefers-color-scheme", Value: scheme}}})
		must(b.t, err)
		for _, width := range []int64{390, 1280} {
			must(b.t, chromedp.Do(b.ctx, chromedp.EmulateViewport(width, 700)))
			faults := b.eval(`[...pageErrors, document.documentElement.scrollWidth > innerWidth && "it scrolls sideways",
				document.querySelector("main :is(img, script, iframe, a[href^=javascript])")?.outerHTML].filter(Boolean).join("; ")`)
			if faults += b.accessibilityFaults(); faults != "" {
				b.t.Errorf("%s, %s at %d pixels: %s", name, scheme, width, faults)
			}
			if dir != "" {
				png, err := chromedp.Run(b.ctx, chromedp.FullScreenshot(100))
				must(b.t, err)
				must(b.t, os.WriteFile(filepath.Join(dir, fmt.Sprintf("%s-%s-%d.png", name, scheme, width)), png, 0o600))
			}
		}
	}
}

// accessibilityFaults runs axe-core, which the step longtests of .ci/steps installs and names in TIDEPOOL_AXE.
func (b tab) accessibilityFaults() string {
	b.t.Helper()
	if !testenv.Long {
		return ""
	}
	if b.eval("typeof axe") == "undefined" {
		script, err := os.ReadFile(os.Getenv("TIDEPOOL_AXE"))
		if err != nil {
			testenv.Lacks(b.t, "%v: npm install axe-core, and set TIDEPOOL_AXE to its axe.min.js", err)
		}
		b.eval(string(script) + `;""`)
	}
	return strings.TrimSpace(b.eval(`axe.run({preload: false})
		.then(r => r.violations.map(v => v.id + ": " + v.nodes[0].html.slice(0, 200)).join("; "))`))
}
