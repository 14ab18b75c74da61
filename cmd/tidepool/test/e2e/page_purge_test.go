package e2e

import (
	"context"
	"net/http"
	"strings"
	"testing"
)

// purgesDoWhatTheDialogSays compares each purge's dialog and message with the disk, and with a pull afterwards.
func purgesDoWhatTheDialogSays(t *testing.T, ctx context.Context) {
	s, b, seed := newUISite(t, false), tab{t, ctx}, uint64(100)
	b.open("http://" + s.admin + "/")
	stored := func() int64 {
		return state[struct {
			Disk struct {
				Used int64 `json:"used_bytes"`
			}
		}](t, s.tidepool, "/api/v1/status").Disk.Used
	}
	purge := func(name, button string, freesSpace bool, says ...string) {
		t.Helper()
		before := stored()
		b.press(button + " ")
		b.sees("dialog[open]", append(says, "This would free")...)
		b.showsEffect("dialog[open]")
		b.isSound("purge-dialog-" + name)
		size := b.eval(`/would free (.*?B)\./.exec(document.querySelector("dialog").textContent)[1].replace("\u00a0", " ")`)
		b.press(button)
		b.sees("#toast", size+" were freed")
		b.showsEffect("#toast")
		if freed := before - stored(); freed > 0 != freesSpace || (size == "0 B") == freesSpace {
			t.Errorf("%s: the dialog promised %s and %d bytes were freed; want some: %t", name, size, freed, freesSpace)
		}
	}
	pulls := func(x specimen, image string) {
		t.Helper()
		_, want, _ := strings.Cut(image, "@")
		if status, got := x.request("GET", "/v2/"+x.repo+"/manifests/1", "", nil); got != want || (status == http.StatusOK) != (want != "") {
			t.Errorf("a pull of %s:1 gets %d and %q, want %q", x.repo, status, got, want)
		}
	}

	x := specimen{s, t, "library/recalled", &seed}
	standIn := x.publish(true)
	recalled := x.recalled(x.publish(true))
	b.goTo("#/image/"+standIn, "Kept by", x.cached()+":1")
	b.lacks("Purge")
	b.goTo("#/image/"+recalled, "Recalled")
	purge("recalled", "Purge", true)
	b.sees("tr", "Newer image recalled")
	b.isSound("repository-stand-in")
	pulls(x, standIn)
	purge("stand-in", "Purge repository", true, "last copy of what clients of "+x.cached()+":1 got")
	pulls(x, "")

	x = specimen{s, t, "library/new", &seed}
	standIn = x.publish(true)
	x.does("admit", standIn, "--because", "a test")
	quarantined := x.publish(true)
	x.request("GET", "/v2/"+x.repo+"/manifests/"+strings.TrimPrefix(standIn, x.cached()+"@"), "", nil)
	pulls(x, standIn)
	b.goTo("#/image/"+standIn, "Kept by", x.cached()+":1")
	b.lacks("Purge")
	b.goTo("#/image/"+x.cached()+":1", "Tag history")
	b.lacks("Purge")
	b.goTo("#/tags/"+x.cached(), "Newest image of 1", "Admit")
	b.isSound("repository-quarantined")
	b.goTo("#/image/"+quarantined, "Quarantined")
	purge("quarantined", "Purge", true)
	pulls(x, standIn)

	x = specimen{s, t, "library/vanished", &seed}
	image := x.tagged()
	x.registry.Untag(x.repo, "1")
	x.tells(t, "refresh", image)
	b.goTo("#/image/"+image, "Deleted upstream")
	purge("vanished", "Purge", true, "This may be the last copy")

	x = specimen{s, t, "library/shared", &seed}
	image = x.publish(true)
	seed--
	twin := specimen{s, t, "library/twin", &seed}.tagged()
	b.goTo("#/image/"+x.cached()+":1", "Tag history")
	purge("shared", "Purge", false, "Its content stays for "+twin)
	pulls(x, image)

	x = specimen{s, t, "library/moved", &seed}
	pinned := x.publish(true)
	x.does("pin", x.cached()+":1")
	pulls(x, x.publish(true))
	b.goTo("#/image/"+x.cached()+":1", "Pinned at", "The image that clients get is not pinned")
	b.until(textsOf("h1 .badge") + ` === ""`)
	b.isSound("pinned-then-moved")
	b.goTo("#/tags/"+x.cached(), "Pinned at", "Formerly 1")
	b.until(`[...document.querySelectorAll("td button")].filter(e => e.textContent === "Unpin").length === 2`)
	b.isSound("repository-pinned-then-moved")
	b.goTo("#/image/"+pinned, "Kept by")
	b.press("Unpin ")
	b.sees("#toast", x.cached()+":1 is no longer pinned")
	purge("unpinned", "Purge", true)
}
