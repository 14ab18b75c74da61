package charttest

import (
	"strings"
	"testing"

	core "k8s.io/api/core/v1"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/config"
)

// TestOnAndOff has rules as the manual writes them.
func TestOnAndOff(t *testing.T) {
	o, err := render(t, `
cluster: {enabled: false}
config:
  hold: 20s
  scrub: off
  upstreams: {apps.corp: {type: hosted}, ghcr.io: {requests: off, limit: off, proxy: off, credentials: [{username: a}]}}
  access: {audit: off, rules: [{who: anyone, may: pull, on: "docker.io/**"}]}
  push: {rules: [{on: "apps.corp/**", immutable: true}]}
  admit: {rules: [{on: ["ghcr.io/**"], age: 3d}]}
extraEnv: [{name: TIDEPOOL_PASSWORD_GHCR_IO, value: b}]`)
	must(t, err)
	text := only[*core.ConfigMap](objects(t, o))[0].Data["config.yaml"]
	loaded, err := config.Load(config.Inputs{File: "-", Stdin: strings.NewReader(text), Env: []string{"TIDEPOOL_PASSWORD_GHCR_IO=b"}})
	if err != nil || len(loaded.Access.Rules[0].On) != 1 {
		t.Errorf("%v\n%s", err, text)
	}
}

// TestMistypedConfiguration has helm name what is wrong below config.
func TestMistypedConfiguration(t *testing.T) {
	for text, says := range map[string]string{
		"config: {upstream: {}}":                                                  "upstream",
		"config: {upstreams: {docker.io: {endpoint: a}}}":                         "endpoint",
		"config: {upstreams: {docker.io: {endpoints: [a], type: x}}}":             "type",
		"config: {warm: [{image: alpine}]}":                                       "image",
		"config: {offline: sometimes}":                                            "offline",
		"config: {access: {rules: [{who: anyone, can: pull}]}}":                   "can",
		"config: {hold: 30s}":                                                     "20s or less",
		"config: {hold: 1m}":                                                      "20s or less",
		"config: {hold: forever}":                                                 "20s or less",
		"disk: 100%":                                                              "disk",
		"disk: 0GiB":                                                              "disk",
		"config: {aliases: [{from: 'a.corp/**', to: 'b.corp/**'}]}":               `"b.corp" is not configured`,
		"config: {hosts: {a.corp: b.corp}}":                                       `"b.corp" is not configured`,
		"config: {upstreams: {all: {type: virtual, of: b.corp}}}":                 `"b.corp" is not configured`,
		"config: {access: {rules: [{who: anybody, may: pull}]}}":                  "who",
		"config: {warm: [{images: [a], cron: '61 2 * * *'}]}":                     "cron",
		"config: {uplink: {windows: [{from: '25:00', to: '06:00', limit: off}]}}": "from",
		"config: {upstreams: {ghcr.io: {credentials: [{username: a}]}}}":          "TIDEPOOL_PASSWORD_GHCR_IO",
		"config: {hold: 2x}":                                                      "hold",
		"config: {upstreams: {docker.io: {limit: 20Mb/s}}}":                       "limit",
		"config: {upstreams: {docker.io: {endpoints: 'ftp://a'}}}":                "endpoints",
		"config: {default_upstream: hub.corp}":                                    "hub.corp",
	} {
		if _, err := render(t, text); err == nil || !strings.Contains(err.Error(), says) {
			t.Errorf("%s: %v", text, err)
		}
	}
}
