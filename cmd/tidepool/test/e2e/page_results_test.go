package e2e

import (
	"context"
	"strings"
	"testing"

	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// resultsAreWhatClientsGet checks messages and rows whose state differs from what the operator asked for, or from the tag's.
func resultsAreWhatClientsGet(t *testing.T, ctx context.Context) {
	s, b, seed := newUISite(t, false), tab{t, ctx}, uint64(100)
	b.open("http://" + s.admin + "/#/upstreams")
	b.press("Go offline quay.io") // it was never contacted
	b.press("Go offline")
	b.sees("#toast", "Offline mode is on for quay.io")
	b.confirm("Go offline", "", "Offline mode is on for all upstreams")
	b.press("Go online all upstreams")
	b.sees("#toast", "Offline mode is on for quay.io")
	b.isSound("upstream-offline")

	x := specimen{s, t, "library/refreshed", &seed}
	_, good, _ := strings.Cut(x.publish(true), "@")
	x.recalled(x.publish(true))
	b.goTo("#/image/" + x.cached() + ":1")
	b.press("Refresh ")
	b.sees("#toast", "Clients of "+x.cached()+":1 still get "+good[:19], "recalled")
	b.press("Recall ")
	b.sees("dialog[open]", "Reason")
	b.until(`(e => (e.value = "é".repeat(513), e.dispatchEvent(new Event("input")), e.form.requestSubmit(), e.closest("dialog").open))
		(document.getElementById("reason"))`)
	b.press("Cancel")

	x = specimen{s, t, "team/replaced", &seed}
	x.pushNew("1")
	_, first := s.request("GET", "/v2/"+x.pushed()+"/manifests/1", "", nil)
	x.pushNew("1")
	b.goTo("#/tags/"+x.pushed(), "Formerly 1")
	b.until(`[...document.querySelectorAll("tr")].some(row => row.textContent.includes("Formerly 1") && row.querySelector("time"))`)
	s.request("DELETE", "/v2/"+x.pushed()+"/manifests/"+first, "", nil)
	b.goTo("#/image/"+x.pushed()+":1", "Tag history", "Deleted")
	b.lacks("Deleted upstream")
	b.isSound("deleted-version")

	chart := helmChart()
	s.push("team/web", "latest", chart)
	command := "helm pull oci://" + s.addr + "/apps.test/team/web@" + chart.Top.Digest.String()
	b.goTo("#/image/apps.test/team/web:latest", command)
	b.open("http://" + s.addr + "/#/tags/apps.test/team/web?client=buildx")
	b.sees("main", command, "Only well-known public registries", "The flags are those of the command tidepool setup buildx")
	b.isSound("start-chart")
}

func differingMembersAreNamed(t *testing.T, ctx context.Context) {
	c, b := gather(t, 2, origintest.Serve(t, origintest.New()).URL), tab{t, ctx}
	if code, out := c.members[0].tells(t, "offline", "on", "--here"); code != 0 {
		t.Fatal(out)
	}
	b.open("http://" + c.members[0].admin + "/#/upstreams")
	b.sees("main", "Members with a different offline setting: ")
	b.press("Go online all upstreams")
	b.lacks("Members with a different")
}
