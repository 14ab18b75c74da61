package command

import (
	"io"
	"net/http"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// saysAll runs a command, and checks that it succeeds and prints some texts.
func saysAll(t *testing.T, line []string, texts ...string) string {
	t.Helper()
	code, out, errs := says(t.Context(), line...)
	for _, want := range texts {
		if code != 0 || !strings.Contains(out+errs, want) {
			t.Errorf("%v: exit %d, want %q in\n%s%s", line, code, want, out, errs)
		}
	}
	return out
}

func TestShowSpendsAndRecordsNothing(t *testing.T) {
	o := origintest.New()
	o.RateLimit(100, 6*time.Hour, "192.0.2.7")
	img := o.PutImage(repo, "1", origintest.Spec{Platforms: []string{"linux/amd64", "linux/arm64"}})
	o.PutImage(repo, "sha256-"+img.Top.Digest.Hex()+".sig", origintest.Spec{Seed: 1})
	other := o.PutImage(repo, "2", origintest.Spec{Seed: 2})
	audit := filepath.Join(t.TempDir(), "audit.jsonl")
	s := running(t, origintest.Serve(t, o).URL, "access: {audit: "+audit+"}\n")
	saysAll(t, []string{"warm", "app:1", "--dry-run"}, "docker.io: this costs 2 pulls", "100 of 100 are left")
	saysAll(t, []string{"warm", "app:1", "--platform", "linux/amd64", "--dry-run"}, "this costs 1 pull,")
	saysAll(t, []string{"warm", "app:1", "--platform", "linux/amd64", "--referrers=never", "--output", "json"}, `"costs"`)

	show, records := []string{"show", "--from=http://" + s.Addr.String(), "app:1"}, func() (all string) {
		for _, path := range []string{"/api/v1/images", "/api/v1/report", "/api/v1/clients", "/api/v1/failures", "/api/v1/pulled?since=1h"} {
			res, err := http.Get("http://" + s.AdminAddr.String() + path)
			if err != nil {
				t.Fatal(err)
			}
			text, _ := io.ReadAll(res.Body)
			all += string(text)
			_ = res.Body.Close()
		}
		return regexp.MustCompile(`"background_bytes":\d+`).ReplaceAllString(all, "") // lists of referrers are no pulls, but do use the link
	}
	before := records()
	o.Forget()
	for range 2 {
		out := saysAll(t, show, img.Variants[0].Layers[0].Digest.String(), "not cached; --fetch", "signature")
		if strings.Contains(out, "127.0.0.1") {
			t.Errorf("the operator is listed as a puller:\n%s", out)
		}
	}
	if n := o.Count(origintest.Manifest, origintest.GET); n > 0 {
		t.Errorf("%d GET requests for manifests, want none", n)
	}
	if after := records(); after != before {
		t.Errorf("the records have changed from\n%s\nto\n%s", before, after)
	}
	saysAll(t, []string{"status"}, "99 of 100", "PULLS SPENT BY")
	awaitAudit(t, audit, "inspect")

	saysAll(t, append(show, "--fetch"), img.Variants[1].Layers[0].Digest.String())
	saysAll(t, append(show[:2], "app:2"), other.Variants[0].Layers[0].Digest.String())
}
