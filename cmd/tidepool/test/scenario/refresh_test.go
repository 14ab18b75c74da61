package scenario

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/recalls"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/reloads"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/tags"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

func reloadsNothing(context.Context) (restart, warnings []string, err error) { return nil, nil, nil }

// posted sends an admin request that must succeed, and returns the response.
func posted[D any](w *pool, path, body string) (doc D) {
	w.t.Helper()
	a := w.order(http.MethodPost, path, body)
	a.is(w.t, http.StatusOK)
	if err := json.Unmarshal(a.body, &doc); err != nil {
		w.t.Fatal(err)
	}
	return doc
}

func (w *pool) refreshes(image string) tags.Refreshed {
	w.t.Helper()
	return posted[tags.Refreshed](w, tags.RefreshPath, `{"image":"`+image+`"}`)
}

func (w *pool) cannotRefresh(image, reason string) {
	w.t.Helper()
	a := w.order(http.MethodPost, tags.RefreshPath, `{"image":"`+image+`"}`)
	if a.status != http.StatusBadRequest || !strings.Contains(string(a.body), reason) {
		w.t.Errorf("refreshing %s: %d %s, want 400 with %q", image, a.status, a.body, reason)
	}
}

func (w *pool) explains(image, cause string, img *origintest.Image) tags.Explanation {
	w.t.Helper()
	x, want := docOf[tags.Explanation](w.t, w, tags.WhyPath+"?image="+url.QueryEscape(image)), ""
	if img != nil {
		want = img.Top.Digest.String()
	}
	if x.Cause != cause || x.Digest != want || len(x.Reasons) == 0 {
		w.t.Errorf("why %s: %+v, want the cause %s and the digest %q", image, x, cause, want)
	}
	return x
}

func TestRefreshNamesTheRateLimit(t *testing.T) {
	bubble(t, "", func(t *testing.T) {
		o := origintest.New()
		img := o.PutImage(repo, "1", origintest.Spec{})
		w := inBubble(t, o)
		w.pulls("1", img)
		o.When().Status(http.StatusTooManyRequests)
		w.cannotRefresh("app:1", "rate limit")
		w.cannotRefresh("app:1", "clients still get "+img.Top.Digest.String())
	})
}

func TestRefreshRevalidatesWithinTheTTL(t *testing.T) {
	bubble(t, "", func(t *testing.T) {
		o := origintest.New()
		old, fixed := o.PutImage(repo, "1", origintest.Spec{}), o.PutImage(repo, "fixed", origintest.Spec{Seed: 2})
		p := plan{file: "tags: [{match: '**/*:fixed', fresh: forever}, {match: '**', fresh: 1h}]"}
		log := audits(t, &p)
		w := inBubble(t, o, p)
		w.pulls("1", old)
		w.pulls("fixed", fixed)
		if doc := w.refreshes("app:1"); doc.Changed || doc.Digest != old.Top.Digest.String() {
			t.Errorf("got %+v, want an unchanged tag", doc)
		}
		next := o.PutImage(repo, "1", origintest.Spec{Seed: 1})
		time.Sleep(time.Second)
		w.pulls("1", old)
		slow := o.When().Delay(3 * time.Second) // longer than a client waits for a revalidation
		doc := w.refreshes("app:1")
		if !doc.Changed || doc.Previous != old.Top.Digest.String() || doc.Digest != next.Top.Digest.String() || doc.Served != doc.Digest {
			t.Errorf("got %+v, want a tag that has moved", doc)
		}
		slow.End()
		w.pulls("1", next)

		w.cannotRefresh("app:fixed", "permanently")
		w.cannotRefresh("app:none", "MANIFEST_UNKNOWN")
		w.cannotRefresh("app@"+doc.Digest, "a digest never changes")
		o.When().Status(http.StatusServiceUnavailable)
		w.cannotRefresh("app:1", "clients still get "+doc.Digest)
		w.pulls("1", next)
		w.close()
		isRefresh := func(e map[string]any) bool {
			return words(e, "action", "order", "image", "result") == "admin refresh app:1 ok"
		}
		if !slices.ContainsFunc(events(t, log), isRefresh) {
			t.Error("the audit log has no refresh")
		}
	})
}

func TestWhyAgreesWithPulls(t *testing.T) {
	bubble(t, "", func(t *testing.T) {
		o := origintest.New()
		o.RateLimit(100, 6*time.Hour, "192.0.2.7")
		old := o.PutImage(repo, "1", origintest.Spec{})
		w := inBubble(t, o, plan{file: "tags: [{match: '**', fresh: 5m, grace: 0s}]"})
		w.pulls("1", old)
		if x := w.explains("app:1", "current", old); x.Expires.Sub(x.Checked) != 5*time.Minute {
			t.Errorf("got %+v, want a TTL of 5 minutes", x)
		}
		w.explains("app@"+old.Top.Digest.String(), "digest", old)
		w.explains("app:none", "missing", nil)

		next := o.PutImage(repo, "1", origintest.Spec{Seed: 1})
		time.Sleep(10 * time.Minute)
		o.Forget()
		x := w.explains("app:1", "moved", next)
		if pulls := o.Count(origintest.Method(http.MethodGet)); pulls > 0 || x.Newest != next.Top.Digest.String() {
			t.Errorf("got %+v after %d pulls, want the new digest without a pull", x, pulls)
		}
		w.pulls("1", next)

		posted[recalls.Recalled](w, "/api/v1/recall", `{"images":["app@`+next.Top.Digest.String()+`"],"because":"a test"}`)
		w.explains("app:1", "recalled", old)
		w.explains("app@"+next.Top.Digest.String(), "withheld", nil)
		if doc := w.refreshes("app:1"); doc.Served != old.Top.Digest.String() || doc.Digest != x.Newest || !strings.Contains(doc.Reason, "a test") {
			t.Errorf("got %+v, want the earlier image and the reason", doc)
		}
		o.When().Status(http.StatusServiceUnavailable)
		time.Sleep(10 * time.Minute)
		w.explains("app:1", "stale", old)
		w.pulls("1", old)
	})
}

func TestWhyGivesThePullsMessage(t *testing.T) {
	bubble(t, "", func(t *testing.T) {
		w := inBubble(t, origintest.New(), plan{file: "upstreams: {apps.corp: {type: hosted}}"})
		for name, cause := range map[string]string{"nowhere.test/app": "failed", "apps.corp/app": "missing", "docker.io/library/none": "missing"} {
			var pull struct{ Errors []struct{ Message string } }
			orFatal(t, json.Unmarshal(w.get("/v2/"+name+"/manifests/1").body, &pull))
			message := strings.TrimSuffix(pull.Errors[0].Message, " ("+name+":1)") // why has the name at the start
			if x := w.explains(name+":1", cause, nil); !strings.Contains(x.Reasons[0], message) {
				t.Errorf("why %s says %q, want the pull's %q", name, x.Reasons[0], message)
			}
		}
	})
}

func TestRefreshAndReloadReachAllMembers(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	o := origintest.New()
	old := o.PutImage(repo, "1", origintest.Spec{})
	all := membersOf(t, o, 3, "tags: [{match: '**', fresh: 1h}]", func(h *feature.Host, _ *feature.Wiring) (feature.Feature, error) {
		h.Reload = func(context.Context) (restart, warnings []string, err error) {
			if h.Cluster.Name == "m2" {
				return nil, nil, errors.New("a typo")
			}
			return []string{"disk"}, nil, nil
		}
		return feature.Base{}, nil
	})
	for _, w := range all {
		w.pulls("1", old)
		w.get(manifestPath("2")).is(t, http.StatusNotFound)
	}
	for i, at := range all {
		next := o.PutImage(repo, "1", origintest.Spec{Seed: uint64(1 + i)})
		if doc := at.refreshes("app:1"); !doc.Changed || len(doc.Silent) > 0 {
			t.Errorf("%s: got %+v, want a changed tag", at.cluster.Name, doc)
		}
		for _, w := range all {
			w.get(manifestPath("1")).brings(t, next.Top.Content)
			w.explains("app:1", "current", next)
		}
	}
	o.Tag(repo, "2", old.Top.Digest)
	all[0].refreshes("app:2")
	for _, w := range all {
		w.get(manifestPath("2")).brings(t, old.Top.Content)
	}

	got := posted[reloads.Reloaded](all[0], reloads.Path, "{}").Members
	if len(got) != 3 || !slices.Equal(got[1].Restart, []string{"disk"}) || !strings.Contains(got[2].Error, "a typo") {
		t.Errorf("got %+v, want two reloads and the error of m2", got)
	}
	if got := posted[reloads.Reloaded](all[0], reloads.Path+"?here=true", "{}").Members; len(got) != 1 {
		t.Errorf("got %+v, want one member", got)
	}
	all[2].order(http.MethodPost, reloads.Path, "{}").is(t, http.StatusBadRequest)
}

func TestReloadNamesUpstreamsThatGoOfflineAgain(t *testing.T) {
	testenv.Slow(t)
	bubble(t, "reload", func(t *testing.T) {
		var w *pool
		w = fill(t, plan{net: new(origintest.Net), file: "upstreams: {docker.io: {offline: true}}", features: []feature.New{
			func(h *feature.Host, _ *feature.Wiring) (feature.Feature, error) {
				h.Reload = func(context.Context) (restart, warnings []string, err error) {
					restart, err = w.Reload(w.configuration())
					return restart, nil, err
				}
				return feature.Base{}, nil
			}}})
		w.order(http.MethodPut, "/api/v1/offline/docker.io", `{"offline":false}`).is(t, http.StatusOK)
		for _, want := range [][]string{{"the configuration has put docker.io into offline mode"}, nil} {
			if got := posted[reloads.Reloaded](w, reloads.Path, "{}").Members[0].Warnings; !slices.Equal(got, want) {
				t.Errorf("the warnings are %q, want %q", got, want)
			}
		}
	})
}
