package charttest

import (
	"strings"
	"testing"

	core "k8s.io/api/core/v1"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/config"
)

// TestPrivateImagesNeedADecision checks that the chart renders exactly the values that the server starts with.
func TestPrivateImagesNeedADecision(t *testing.T) {
	const ecr = "upstreams: {1.dkr.ecr.eu-west-1.amazonaws.com: {credentials: [{aws: {}, endpoint: 1.dkr.ecr.eu-west-1.amazonaws.com}]}}"
	const undecided, users = "set clientNetworks", "access: {htpasswd: /run/users}"
	const keepsPushes = "): set config.access.pull_private" // the rules for clientNetworks would deny users their pushes
	for text, says := range map[string]string{
		"config: {" + ecr + "}":                                                                            undecided,
		"config: {upstreams: {r.corp: {docker_config: /run/r}}}":                                           "(r.corp)",
		"config: {upstreams: {r.corp: {cert_file: /run/c, key_file: /run/k}}}":                             undecided,
		"config: {upstreams: {r.corp: {type: hosted}}, " + users + "}":                                     keepsPushes,
		"config: {upstreams: {r.corp: {push: true}}, access: {tokens: /run/tokens}}":                       keepsPushes,
		"config: {upstreams: {r.corp: {offline: true}}, access: {htpasswd: /run/users}}":                   keepsPushes,
		"config: {offline: true, " + users + "}":                                                           keepsPushes,
		"extraEnv: [{name: TIDEPOOL_PASSWORD_GHCR_IO, valueFrom: {secretKeyRef: {name: a, key: b}}}]":      undecided,
		"extraEnv: [{name: TIDEPOOL_HOSTED, value: r.corp}, {name: TIDEPOOL_HTPASSWD, value: /run/users}]": keepsPushes,
		"config: {" + ecr + "}\nextraEnv: [{name: TIDEPOOL_ACCESS_OPEN, value: 'false'}]":                  undecided,
		"config: {access: {pull_private: users}}\nclientNetworks: [10.0.0.0/8]":                            "users has no effect",
		"config: {access: {pull_private: everyone}}":                                                       "pull_private",

		"config: {" + ecr + "}\nclientNetworks: [10.0.0.0/8]":                                    "",
		"config: {" + ecr + ", access: {pull_private: users}}":                                   "",
		"config: {" + ecr + ", access: {pull_private: anyone}}":                                  "",
		"config: {" + ecr + ", access: {open: true}}":                                            "",
		"config: {" + ecr + ", access: {rules: [{who: anyone, may: pull}]}}":                     "",
		"config: {" + ecr + "}\nextraEnv: [{name: TIDEPOOL_ACCESS_PULL_PRIVATE, value: anyone}]": "",
		"config: {offline: true, upstreams: {r.corp: {type: hosted}, s.corp: {}}}":               "",
		"config: {upstreams: {r.corp: {access: caller}}}":                                        "",
		"config: {" + users + "}":                                                                "",
		"extraEnv: [{name: TIDEPOOL_PASSWORD_GHCR_IO, value: ''}]":                               "",
	} {
		texts, err := render(t, text)
		if (err == nil) != (says == "") || err != nil && !strings.Contains(err.Error(), says) {
			t.Errorf("%s: got %v, want %q", text, err, says)
		}
		if err != nil {
			continue
		}
		all := objects(t, texts)
		in := config.Inputs{File: "-", Stdin: strings.NewReader(only[*core.ConfigMap](all)[0].Data["config.yaml"])}
		for _, variable := range podsOf(t, all).container().Env {
			if strings.HasPrefix(variable.Name, "TIDEPOOL_ACCESS_") {
				in.Env = append(in.Env, variable.Name+"="+variable.Value)
			}
		}
		if _, err := config.Load(in); err != nil && strings.Contains(err.Error(), "pull_private") {
			t.Errorf("%s renders, but the server does not start: %v", text, err)
		}
	}
}
