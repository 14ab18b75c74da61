package command

import (
	"encoding/json"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/retention"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

func TestPurgeExpired(t *testing.T) {
	var ahead atomic.Int64
	now := func() time.Time { return time.Now().Add(time.Duration(ahead.Load())) }
	s := runningWithClock(t, "127.0.0.1:0", origintest.Serve(t, origintest.New()).URL, `
access: {open: true}
upstreams: {apps.test: {type: hosted}}
push: {rules: [{on: "apps.test/app:trial", keep: 1h, dry_run: true}, {on: apps.test/**, keep: 1h}]}
`, now)
	const repo = "apps.test/app"
	for i, tag := range []string{"old", "trial", "scanned-1", "scanned-2"} {
		pushed(t, s, repo, tag, origintest.Build(origintest.Spec{Seed: uint64(i)}))
	}
	purge := func(wantCode int, flags ...string) string {
		t.Helper()
		code, out, errs := says(t.Context(), append([]string{"purge", "--expired"}, flags...)...)
		if code != wantCode {
			t.Fatalf("%q exits with %d, want %d: %s %s", flags, code, wantCode, out, errs)
		}
		return strings.Join(strings.Fields(out), " ")
	}
	if out := purge(0, "--dry-run"); out != "nothing has expired" {
		t.Errorf("got %q, want only that nothing has expired", out)
	}
	for _, flags := range [][]string{nil, {"--yes", repo + ":old"}, {"--yes", "--deleted"}, {"--yes", "--here"}} {
		purge(misused, flags...)
	}

	ahead.Store(int64(2 * time.Hour))
	for _, tag := range []string{"scanned-1", "scanned-2"} {
		req, _ := http.NewRequestWithContext(t.Context(), http.MethodHead, "http://"+s.Addr.String()+"/v2/"+repo+"/manifests/"+tag, nil)
		req.Header.Set("User-Agent", "renovate/41.0")
		res, err := http.DefaultClient.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		_ = res.Body.Close()
	}
	const scanner = "and 1 other old tag: pulled by renovate/41.0 at 127.0.0.1, last at"
	preview := purge(0, "--dry-run")
	for deadline := time.Now().Add(time.Minute); !strings.Contains(preview, scanner) && time.Now().Before(deadline); { // records lag behind responses
		preview = purge(0, "--dry-run")
	}
	for _, want := range []string{
		repo + ":old push.rules[1] now", repo + ":trial push.rules[0] only without dry_run", scanner, "would free 0 B now, and",
		"without dry_run, the rules would free another",
	} {
		if !strings.Contains(preview, want) {
			t.Errorf("the preview is %q, want %q in it", preview, want)
		}
	}

	var report retention.Report
	if err := json.Unmarshal([]byte(purge(0, "--yes", "--output", "json")), &report); err != nil || len(report.Expired) != 2 || report.FreedLater == 0 {
		t.Errorf("got %+v (%v), want the old tag and its image", report, err)
	}
	if has(t, s, repo, "old") || !has(t, s, repo, "trial") || !has(t, s, repo, "scanned-1") {
		t.Error("want only the old tag deleted")
	}

	ahead.Store(int64(400 * 24 * time.Hour))
	out := purge(partlyDone, "--yes")
	if !strings.Contains(out, "clock") || strings.Contains(out, "nothing has expired") || !has(t, s, repo, "scanned-2") {
		t.Errorf("after a jump of the clock, got %q, want a note on it and no deletion", out)
	}
}

func TestDeleteCountsTheOverwrittenImagesThatStay(t *testing.T) {
	s := running(t, origintest.Serve(t, origintest.New()).URL, "access: {open: true}\nupstreams: {apps.test: {type: hosted}}\n")
	const repo = "apps.test/app"
	for i := range 23 { // more than a tag's history has
		pushed(t, s, repo, "latest", origintest.Build(origintest.Spec{Seed: uint64(i)}))
	}
	for i := range 2 {
		pushed(t, s, repo, "other", origintest.Build(origintest.Spec{Seed: uint64(100 + i)}))
	}
	for _, c := range []struct{ image, want string }{{repo + ":latest", "keeps 22 overwritten images"}, {repo + ":*", ""}} {
		code, out, errs := says(t.Context(), "delete", "--server=http://"+s.AdminAddr.String(), "--yes", c.image)
		if code != 0 || !strings.Contains(out, c.want) || c.want == "" && strings.Contains(out, "overwritten") {
			t.Errorf("deleting %s: %d %s %s; want the note %q", c.image, code, out, errs, c.want)
		}
	}
}

func TestDeleteOfARepositoryIncludesMergedIndexes(t *testing.T) {
	s := running(t, origintest.Serve(t, origintest.New()).URL, "access: {open: true}\nupstreams: {apps.test: {type: hosted}}\n")
	const repo = "apps.test/app"
	ofRunner := origintest.Build(origintest.Spec{Platforms: []string{"linux/amd64"}})
	pushed(t, s, repo, "", ofRunner)
	pushed(t, s, repo, "1", origintest.Build(origintest.Spec{Platforms: []string{"linux/amd64", "linux/arm64"}}))
	remove := func(image string) (int, string) {
		code, out, errs := says(t.Context(), "delete", "--from=http://"+s.Addr.String(), "--yes", image)
		return code, out + errs
	}
	if code, out := remove(repo + "@" + ofRunner.Top.Digest.String()); code != failed || !strings.Contains(out, "is a part of "+repo+":1") {
		t.Fatalf("got %d %s, want the runner's index to be a part of the tag", code, out)
	}
	if code, out := remove(repo + ":*"); code != 0 || has(t, s, repo, ofRunner.Top.Digest.String()) {
		t.Errorf("got %d %s, want the runner's index deleted too", code, out)
	}
}
