package command

import (
	"regexp"
	"strings"
	"testing"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/config"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

func TestEverydayCommandsSayWhatHappened(t *testing.T) {
	testenv.Slow(t)
	o := origintest.New()
	small := o.PutImage(repo, "1", origintest.Spec{})
	large := o.PutImage(repo, "2", origintest.Spec{Layers: []origintest.Layer{{Size: 100_000}}})
	s := running(t, origintest.Serve(t, o).URL, "")
	pull(t, s, "1", small)
	pull(t, s, small.Top.Digest.String(), small)
	pull(t, s, "2", large)
	admin := "http://" + s.AdminAddr.String()
	var recent string
	eventually(t, "the last pull among the recent ones", func() bool {
		recent = string(fetched(t, admin+"/api/v1/recent"))
		return strings.Contains(recent, "app:2")
	})
	if strings.Count(recent, "request_id") != 2 {
		t.Errorf("want one entry for each of the two images, got %s", recent)
	}
	for _, c := range []struct{ line, want string }{
		{"help", `web UI, by default at http://127.0.0.1:5001/`},
		{"show app:1", `Pulled by:.* 127\.0\.0\..*app@` + small.Top.Digest.String()},
		{"doctor app:1 --server " + admin, `ok +server, address, pull docker.io/library/app:1.*Where the time went`},
		{"ls", `app:1 .*app:2 `},
		{"ls --sort size", `app:2 .*app:1 `},
		{"ls --sort size --json", `app:2".*app:1"`},
		{"help recall", `if they fall back to it`},
		{"recall app:2 --because test --yes", `if they fall back to it`},
		{"purge app:1 --dry-run", `would remove [\d.]+ \w+; nothing has been removed`},
		{"purge app:1 --yes", `\nremoved [\d.]+ \w+`},
	} {
		if out := succeeds(t, strings.Fields(c.line)...); !regexp.MustCompile("(?s)" + c.want).MatchString(out) {
			t.Errorf("%s: want %s in:\n%s", c.line, c.want, out)
		}
	}
}

func TestConfigCheckWarnsOfWhatCannotWork(t *testing.T) {
	for text, want := range map[string]string{
		`upstreams: {docker.io: {endpoints: ["https://docker.io"]}}`:       "write https://registry-1.docker.io",
		`upstreams: {docker.io: {endpoints: ["https://hub.docker.com"]}}`:  "write https://registry-1.docker.io",
		`in_use: {lists: {a: {token_file: /no/such/file}}}`:                "in_use.lists.a.token_file: open",
		`in_use: {lists: {a: {token_file: ` + fileWith(t, "short") + `}}}`: "fewer than 16 characters",
		`in_use: {prefetch: true, complete: never}`:                        "no effect with complete: never",
	} {
		if code, _, said := typed(t, "config", "check", fileWith(t, text)); code != 0 || !strings.Contains(said, want) {
			t.Errorf("%s: want exit code 0 and the warning %q, got %d: %s", text, want, code, said)
		}
	}
}

func TestFractionalSharesAndTagRulesWithoutMatch(t *testing.T) {
	cfg, err := config.Load(config.Inputs{File: fileWith(t, `tags: [{fresh: 1h}]
upstreams: {docker.io: {shares: [{who: "network:10.0.0.0/8", share: 12.5%}]}}`)})
	if err != nil {
		t.Fatal(err)
	}
	if share := cfg.Upstreams["docker.io"].Shares[0].Share; share != 12 || cfg.Tags[0].Match != "**" {
		t.Errorf("got the share %v and the pattern %q, want 12%% and **", share, cfg.Tags[0].Match)
	}
}

func TestRecentPullsLeaveOutCallersImages(t *testing.T) {
	o := origintest.New()
	img := o.PutImage(repo, "1", origintest.Spec{})
	registry := origintest.Serve(t, o).URL
	s := running(t, registry, "upstreams: {ghcr.io: {access: caller, endpoints: ['"+registry+"']}}")
	fetched(t, "http://"+s.Addr.String()+"/v2/ghcr.io/"+repo+"/manifests/1")
	pull(t, s, "1", img)
	var recent string
	eventually(t, "the public pull among the recent ones", func() bool {
		recent = string(fetched(t, "http://"+s.AdminAddr.String()+"/api/v1/recent"))
		return strings.Contains(recent, "docker.io")
	})
	if strings.Contains(recent, "ghcr.io") {
		t.Errorf("want no image of an upstream with access: caller, got %s", recent)
	}
}
