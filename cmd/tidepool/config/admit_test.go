package config_test

import (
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
