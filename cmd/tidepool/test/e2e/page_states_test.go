package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// specimen is a repository of its own, which a test puts into one state.
type specimen struct {
	*uiSite
	t    *testing.T
	repo string // without a registry
	seed *uint64
}

func (x specimen) cached() string { return "docker.io/" + x.repo }
func (x specimen) pushed() string { return hosted + "/" + x.repo }

func (x specimen) does(line ...string) {
	x.t.Helper()
	if code, out := x.tells(x.t, line...); code != 0 {
		x.t.Fatalf("%v exits with %d: %s", line, code, out)
	}
}

// publish moves the tag 1 at the upstream, pulls that image completely, and returns its name with its digest.
func (x specimen) publish(byTag bool) string {
	*x.seed++
	img := x.registry.PutImage(x.repo, "1", origintest.Spec{Seed: *x.seed})
	if byTag {
		x.tells(x.t, "refresh", x.cached()+":1") // a quarantine may deny it
	}
	x.request("GET", "/v2/"+x.repo+"/manifests/"+img.Top.Digest.String(), "", nil)
	for _, b := range img.Blobs {
		x.request("GET", "/v2/"+x.repo+"/blobs/"+b.Digest.String(), "", nil)
	}
	return x.cached() + "@" + img.Top.Digest.String()
}

func (x specimen) pushNew(tag string) string {
	*x.seed++
	img := origintest.Build(origintest.Spec{Seed: *x.seed})
	x.push(x.repo, tag, img)
	return x.pushed() + "@" + img.Top.Digest.String()
}

func (x specimen) tagged() string {
	x.publish(true)
	return x.cached() + ":1"
}

func (x specimen) held() string {
	old := x.publish(true)
	x.publish(true)
	x.does("tag", old, "1")
	return x.cached() + ":1"
}

// after returns an image's name once a command has been applied to it.
func (x specimen) after(image string, command ...string) string {
	x.does(append(command, image)...)
	return image
}

func (x specimen) recalled(image string) string {
	return x.after(image, "recall", "--yes", "--because", "-it's $bad")
}

// imageStates has the badges and the buttons of an image's page in each state.
var imageStates = []struct {
	name, badges, buttons string
	arrange               func(x specimen) (image string)
}{
	{"cached", "", "Refresh,Pin,Recall,Purge", specimen.tagged},
	{"by-digest", "", "Pin,Recall,Purge", func(x specimen) string { return x.publish(false) }},
	{"earlier", "", "Pin,Recall,Purge", func(x specimen) string { defer x.publish(true); return x.publish(true) }},
	{"pinned", "Pinned", "Refresh,Unpin,Recall", func(x specimen) string { return x.after(x.tagged(), "pin") }},
	{"pinned-digest", "Pinned", "Unpin,Recall", func(x specimen) string { return x.after(x.publish(false), "pin") }},
	{"held", "Held", "Release,Recall,Roll back", specimen.held},
	{"released", "", "Refresh,Pin,Recall,Purge,Roll back", func(x specimen) string { return x.after(x.held(), "tag", "--release") }},
	{"new", "Quarantined", "Admit,Refresh,Recall,Purge", specimen.tagged},
	{"recalled", "Recalled", "Undo recall,Purge", func(x specimen) string { return x.recalled(x.publish(false)) }},
	{"fallback", "Newer image recalled", "Refresh,Pin,Undo recall,Recall", func(x specimen) string {
		x.publish(true)
		x.recalled(x.publish(true))
		return x.cached() + ":1"
	}},
	{"vanished", "Deleted upstream", "Pin,Recall,Purge,Roll back", func(x specimen) string {
		image := x.tagged()
		x.registry.Untag(x.repo, "1")
		x.tells(x.t, "refresh", image)
		return image
	}},
	{"pushed", "Pushed", "Recall,Delete", func(x specimen) string { x.pushNew("1"); return x.pushed() + ":1" }},
	{"pushed-digest", "Pushed", "Recall,Delete", func(x specimen) string { return x.pushNew("") }},
	{"immutable", "Pushed", "Recall", func(x specimen) string { x.pushNew("1"); return x.pushed() + ":1" }},
	{"replaced", "Replaced", "Recall,Delete", func(x specimen) string { defer x.pushNew("1"); return x.pushNew("1") }},
	{"deleted", "Deleted", "Recall,Purge", func(x specimen) string {
		defer x.request("DELETE", "/v2/"+x.pushed()+"/manifests/1", "", nil)
		return x.pushNew("1")
	}},
}

// outcomes has the message after each action, and the button that must undo it then.
var outcomes = map[string]struct{ message, undo string }{
	"Refresh": {"has not moved", ""}, "Pin": {"is pinned", "Unpin"}, "Unpin": {"no longer pinned", "Pin"},
	"Release": {"is no longer held", ""}, "Roll back": {"now points to", "Release"}, "Admit": {"is admitted", ""},
	"Recall": {"is recalled", "Undo recall"}, "Undo recall": {"no longer recalled", "Recall"},
	"Purge": {"were freed", ""}, "Delete": {"was deleted", ""},
}

// textsOf is a JavaScript expression for the distinct texts of some elements, joined by commas.
func textsOf(selector string) string {
	return `[...new Set([...document.querySelectorAll(` + quoted(selector) + `)].map(e => e.textContent))].join()`
}

// everyStateIsTrue puts an image into each state. The web UI and the commands must agree with a pull, and every button must work.
func everyStateIsTrue(t *testing.T, ctx context.Context) {
	s, seed := newUISite(t, false), uint64(100)
	tab{t, ctx}.open("http://" + s.admin + "/")
	for _, state := range imageStates {
		t.Run(state.name, func(t *testing.T) {
			b := tab{t, ctx}
			for n, action := range strings.Split(state.buttons, ",") {
				x := specimen{s, t, fmt.Sprintf("library/%s-%d", state.name, n), &seed}
				image := state.arrange(x)
				b.eval(`import("/page/api.js").then(m => (m.invalidate(), ""))`) // rather than wait for the next poll
				if n == 0 {
					isListed(b, image, state.badges)
				}
				b.goTo("#/image/"+image, x.repo)
				b.until(textsOf("h1 .badge") + " === " + quoted(state.badges))
				b.until(textsOf("main button:not(.small)") + " === " + quoted(state.buttons))
				if n == 0 {
					x.viewsAgreeWithPull(b, image)
				}
				if n == 0 && (testenv.Long || state.name == "vanished") {
					b.isSound("state-" + state.name)
				}
				carriesOut(b, action, image)
			}
		})
	}
}

// isListed finds an image by the name that the operator knows, and on its repository's page.
func isListed(b tab, image, badges string) {
	b.t.Helper()
	repository, _, _ := strings.Cut(strings.Replace(image, "@", ":", 1), ":")
	b.goTo("#/images?search="+image, repository)
	b.press(repository)
	b.sees("h1", repository)
	b.sees("tr", strings.TrimSuffix(badges, "Deleted upstream")) // the copy of such a tag is listed by its digest
}

func (x specimen) viewsAgreeWithPull(b tab, image string) {
	b.t.Helper()
	said := map[string]string{"the page": b.eval(`document.querySelector("[aria-label='Copy the digest']")?.previousSibling.textContent ?? ""`)}
	for _, command := range []string{"why", "show", "ls"} {
		var doc struct {
			Digest string
			Images []struct {
				Digest string
				Fails  bool
			}
		}
		_, out := x.tells(x.t, command, image, "--json")
		_ = json.NewDecoder(strings.NewReader(out)).Decode(&doc) // show only prints an error if a pull fails
		if len(doc.Images) > 0 && !doc.Images[0].Fails {
			doc.Digest = doc.Images[0].Digest
		}
		if command != "ls" || !strings.Contains(image, "@") { // it lists tags
			said[command] = doc.Digest
		}
	}
	name, reference, isDigest := strings.Cut(image, "@")
	if !isDigest {
		name, reference, _ = strings.Cut(image, ":")
	}
	status, pulled := x.request("GET", "/v2/"+name+"/manifests/"+reference, "", nil)
	for view, digest := range said {
		if digest != pulled || (status == http.StatusOK) != (pulled != "") {
			b.t.Errorf("a pull of %s gets %d and %q, but %s says %q", image, status, pulled, view, digest)
		}
	}
}

func carriesOut(b tab, action, image string) {
	b.t.Helper()
	want := outcomes[action]
	if action == "Refresh" {
		switch b.eval(textsOf("h1 .badge")) {
		case "Quarantined":
			want.message = "still fail"
		case "Newer image recalled":
			want.message = "Clients get an earlier image"
		}
	}
	switch action {
	case "Refresh", "Pin", "Unpin":
		b.press(action + " ")
		b.sees("#toast", want.message)
		b.showsEffect("#toast")
	case "Recall", "Admit":
		b.confirm(action, "a test", want.message)
	default:
		b.confirm(action, "", want.message)
	}
	if want.undo != "" {
		b.until(textsOf("main button") + `.split(",").includes(` + quoted(want.undo) + `)`)
	}
	if slices.Contains([]string{"Purge", "Delete"}, action) {
		b.until(`location.hash.startsWith("#/tags/")`)
		if status := b.eval(`fetch("/api/v1/image?image=` + image + `").then(r => String(r.status))`); status != "404" {
			b.t.Errorf("after %s, the details of %s have the status %s, want 404", action, image, status)
		}
	}
}

// operatorIsToldWhatHappens checks the dialogs, the progress of a slow action, and the page of a repository.
func operatorIsToldWhatHappens(t *testing.T, ctx context.Context) {
	s, b, seed := newUISite(t, false), tab{t, ctx}, uint64(100)
	b.open("http://" + s.admin + "/")

	x := specimen{s, t, "library/fallback", &seed}
	good := x.publish(true)
	x.recalled(x.publish(true))
	b.goTo("#/recalled")
	pastes(b, s, "the command", x.cached()+":1")
	b.goTo("#/image/"+x.cached()+":1", "Tag history")
	b.press("Recall ")
	b.sees("dialog[open]", "This is the earlier image", good, "Pulls of "+x.cached()+":1 would fail")
	b.isSound("recall-dialog")
	b.eval(`history.back(), ""`)
	b.until(`location.hash === "#/recalled" && !document.querySelector("dialog").open`)

	x = specimen{s, t, "library/platforms", &seed}
	index := x.registry.PutImage(x.repo, "1", origintest.Spec{Seed: 99, Platforms: []string{"linux/amd64", "linux/arm64"}})
	arm := index.Variants[1].Manifest.Digest.String()
	x.request("GET", "/v2/"+x.repo+"/manifests/1", "", nil)
	x.request("GET", "/v2/"+x.repo+"/manifests/"+arm, "", nil)
	b.goTo("#/image/"+x.cached()+"@"+arm, "What clients get")
	b.press("Recall ")
	b.sees("dialog[open]", "Pulls of "+x.cached()+":1 would fail", "would be recalled too", index.Top.Digest.String()[:19])
	b.eval(`history.back(), ""`)
	b.until(`location.hash === "#/recalled" && !document.querySelector("dialog").open`)

	x = specimen{s, t, "library/held", &seed}
	image := x.held()
	if _, out := s.tells(t, "ls", image); !strings.Contains(out, " held ") {
		t.Errorf("ls does not show the tag as held: %s", out)
	}
	b.goTo("#/tags?filter=held", "1–1 of 1", "Held")
	b.goTo("#/tags?filter=pinned", "No stored image matches")
	b.enter("#search", "typed")
	b.eval(`history.back(), ""`)
	b.until(`location.hash === "#/tags?filter=held" && document.getElementById("search").value === ""`)
	b.goTo("#/image/"+image, "Tag history")
	b.until(`[...document.querySelectorAll("td .badge")].filter(e => e.textContent === "Current").length === 1`)
	x.does("offline", "on")
	b.confirm("Release", "", "now fail")
	b.sees("main", "An error: pulls fail", "has no digest until its upstream responds")
	b.isSound("released-offline")
	s.serves(x.repo, "1", "")
	x.does("offline", "off")
	b.open("http://" + s.admin + "/?again#/image/" + image)
	b.sees("h1", "Unresolved")
	b.press("Refresh ")
	b.sees("td", "Current")
	b.goTo("#/tags/"+x.cached(), "Formerly 1", "1–2 of 2")
	b.sees(".card", "On disk", "Cached", "KiB")
	b.isSound("repository-cached")
	b.confirm("Purge repository", "", "were freed")
	b.lacks("On disk")

	x = specimen{s, t, "team/space", &seed}
	for _, tag := range []string{"1", "1", "2"} {
		x.pushNew(tag)
	}
	b.goTo("#/image/"+x.pushNew("3"), "Kept by", x.pushed()+":3")
	b.lacks("Delete")
	x.request("DELETE", "/v2/"+x.pushed()+"/manifests/3", "", nil)
	b.goTo("#/image/"+x.pushed()+":2", "To record pulls permanently")
	b.confirm("Delete", "", "is freed after")
	b.sees(".card", "On disk", "Pushed", "Replaced", "Freed 24 h after the deletion")
	b.lacks("Purge repository")
	b.isSound("repository-pushed")
	b.confirm("Purge deleted images", "", "KiB were freed")
	b.lacks("Deleted")
	b.sees("main", "1–2 of 2")
	b.goTo("#/images?sort=size", "Own", "Shared", x.pushed(), "Total on disk:", "shared (counted once)")
	b.isSound("repositories-by-size")

	x = specimen{s, t, "library/slow", &seed}
	layer := s.registry.PutImage(x.repo, "1", origintest.Spec{Layers: []origintest.Layer{{Size: 1 << 20, Form: origintest.Raw}}}).Variants[0].Layers[0]
	stalled := s.registry.When(origintest.Of(layer.Digest)).StallAt(1 << 19)
	s.request("GET", "/v2/"+x.repo+"/manifests/1", "", nil)
	b.goTo("#/image/"+x.cached()+":1", x.repo)
	b.press("Pin ")
	b.sees("#toast", "working…", "of 1.0 MiB")
	b.eval(`import("/page/widgets.js").then(m => (m.toast(""), ""))`) // as when a message expires
	b.sees("#toast", "working…")
	stalled.Release()
	b.until(`(text => text.includes("is pinned") && !text.includes("working"))(document.getElementById("toast").textContent)`)

	b.goTo("#/activity")
	b.sees(".card", "Recent pulls", "lab")
}
