package config_test

import (
	"crypto/ed25519"
	"crypto/x509"
	"encoding/pem"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/config"
)

// TestAdmitRules checks that rules which cannot do what they say are faults, and that a rule which would hold back a team's own images
// is reported.
func TestAdmitRules(t *testing.T) {
	for rule, want := range map[string]string{
		"{age: 3d}":                                                     "specify which repositories",
		"{on: '**', age: forever}":                                      "add if_none: refuse",
		"{on: '**', age: 100d}":                                         "write 90d or less",
		"{on: '**', if_none: refuse}":                                   "specify what to check",
		"{on: '**', age: 3d, if_none: wait}":                            "not one of serve, refuse",
		"{on: 'nginx/**', age: 3d}":                                     `"nginx/**" names no registry: write docker.io/nginx/**`,
		"{on: '**', signed_by: [{}]}":                                   "specify a signer",
		"{on: '**', signed_by: {key_file: /none}}":                      "no such file",
		"{on: '**', signed_by: {key_file: /none, issuer: 'https://a'}}": "as two signers",
		"{on: '**', except: 'user:a'}":                                  "specify what to check",
		"{on: '**', age: 3d, except: anyone}":                           "is not an authenticated identity",
		"{on: '**', age: 3d, except: 'network:10.0.0.0/8'}":             "is not an authenticated identity",
		"{on: '**', age: 3d, except: scanner}":                          "is not an identity",
		"{on: '**', age: 3d, except: 'token:scanner'}":                  "name the file of tokens",
		"{on: '**', age: 3d, except: 'certificate:scanner'}":            "no access.rules",
		"{on: '**', age: 3d}, {on: 'docker.io/**'}":                     "never used",
	} {
		if _, err := load(t, "admit: {rules: ["+rule+"]}\n", config.Inputs{}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", rule, err, want)
		}
	}
	const upstreams = "upstreams: {own.corp: {push: true}, hub.corp: {access: caller}}\n"
	for rules, want := range map[string]int{
		"{on: '**', age: 3d}": 2, "{on: 'own.corp/a/**'}, {on: '**', age: 3d}": 1, "{on: 'docker.io/**', age: 3d}": 0,
	} {
		loaded, err := load(t, upstreams+"admit: {rules: ["+rules+"]}\n", config.Inputs{})
		if n := strings.Count(strings.Join(loaded.Warnings, "\n"), "images of your own"); n != want || err != nil {
			t.Errorf("%s: %q, %v", rules, loaded.Warnings, err)
		}
	}
}

func TestChecksForOnlyHostedImagesAreWarnedOf(t *testing.T) {
	for file, warns := range map[string]bool{
		`admit: {rules: [{on: "apps.corp/**", age: 3d}]}`:                              true,
		`admit: {rules: [{on: ["docker.io/**", "apps.corp/team/*"], age: 3d}]}`:        true,
		`admit: {rules: [{on: "*.corp/**", age: forever, if_none: refuse}]}`:           true,
		"any_upstream: true\n" + `admit: {rules: [{on: "apps.corp:443/**", age: 3d}]}`: true,
		"any_upstream: true\n" + `admit: {rules: [{on: "*.corp/**", age: 3d}]}`:        false,
		`admit: {rules: [{on: "**", age: 3d}]}`:                                        false,
		`admit: {rules: [{on: "apps.corp/**"}, {on: "**", age: 3d}]}`:                  false,
	} {
		cfg, err := load(t, "upstreams: {apps.corp: {type: hosted}, all.corp: {type: virtual, of: [apps.corp]}}\n"+file, config.Inputs{})
		if err != nil || strings.Contains(strings.Join(cfg.Warnings, "\n"), "matches only hosted images") != warns {
			t.Errorf("%s: warnings %q, error %v, want the warning: %t", file, cfg.Warnings, err, warns)
		}
	}
}

func TestSignedByMustNameRegistriesWithPushes(t *testing.T) {
	public, _, _ := ed25519.GenerateKey(nil)
	der, _ := x509.MarshalPKIXPublicKey(public) // it knows this type
	key := filepath.Join(t.TempDir(), "key.pub")
	if err := os.WriteFile(key, pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: der}), 0o600); err != nil {
		t.Fatal(err)
	}
	const hosted, exempt = "upstreams: {apps.corp: {type: hosted}, all.corp: {type: virtual, of: [apps.corp]}}", `{on: ["apps.corp/**"]}`
	for _, c := range []struct{ file, rules, want string }{
		{hosted, `{on: "**", SIGNED}`, exempt},
		{hosted, `{on: "*.corp/team/**", SIGNED}`, exempt},
		{hosted, `{on: apps.corp/team/**}, {on: "**", SIGNED}`, exempt},
		{"upstreams: {ghcr.io: {push: true}, quay.io: {offline: true}}", `{on: "**", SIGNED}`, `{on: ["ghcr.io/**", "quay.io/**"]}`},
		{"offline: true", `{on: "**", SIGNED}`, `"docker.io/**"`},
		{hosted, exempt + `, {on: "**", SIGNED}`, ""},
		{hosted, `{on: ["**", "apps.corp/**"], SIGNED}`, ""},
		{hosted, `{on: apps.corp/team/**}, {on: "*/team/**", SIGNED}`, ""},
		{hosted, `{on: "*.io/**", SIGNED}`, ""},
		{hosted, `{on: "**", dry_run: true, SIGNED}`, ""},
		{hosted, `{on: "**", age: 3d}`, ""},
		{hosted, `{on: "apps.corp/**", SIGNED}`, ""},
		{"", `{on: "**", SIGNED}`, ""},
	} {
		file := c.file + "\nadmit: {rules: [" + strings.ReplaceAll(c.rules, "SIGNED", "signed_by: [{key_file: "+key+"}]") + "]}"
		cfg, err := load(t, file, config.Inputs{})
		if (err != nil) != (c.want != "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: got %v, want %q", file, err, c.want)
		}
		if warnings := strings.Join(cfg.Warnings, "\n"); strings.Contains(warnings, "only hosted images") {
			t.Errorf("%s: %s", file, warnings)
		}
		if _, err := load(t, file, config.Inputs{IsClient: true}); err != nil {
			t.Errorf("%s: a client command fails: %v", file, err)
		}
	}
}
