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
	const undecided, opens, users = "set clientNetworks", `"pull_private: anyone" (as before`, "access: {htpasswd: /run/users}"
	const hub, all = "upstreams: {docker.io: {credentials: [{username: acme, password_file: /run/hub", "{who: anyone, may: pull}"
	const ghcr = "extraEnv: [{name: TIDEPOOL_PASSWORD_GHCR_IO, valueFrom: {secretKeyRef: {name: a, key: b}}}]"
	const mirrored = "endpoints: [https://mirror.corp, https://registry-1.docker.io]}}"
	for text, says := range map[string]string{
		"config: {" + ecr + "}":                                                                                              undecided,
		"config: {upstreams: {r.corp: {docker_config: /run/r}}}":                                                             "from r.corp,",
		"config: {upstreams: {r.corp: {cert_file: /run/c, key_file: /run/k}}}":                                               undecided,
		"config: {upstreams: {quay.io: {cert_file: /run/c, key_file: /run/k}}}":                                              undecided,
		"config: {" + hub + "}], endpoints: https://mirror.corp}}}":                                                          undecided,
		"config: {" + hub + "}], " + mirrored + "}":                                                                          undecided,
		"config: {upstreams: {r.corp: {}}}\nextraEnv: [{name: TIDEPOOL_PASSWORD_R_CORP, value: secret}]":                     undecided,
		"config: {" + ecr + "}\nextraEnv: [{name: TIDEPOOL_ACCESS_OPEN, value: 'false'}]":                                    undecided,
		"config: {" + ecr + ", access: {rules: [" + all + "]}}":                                                              opens,
		"config: {access: {rules: [{who: [anyone], may: [pull], on: 'ghcr.io/**'}]}}\n" + ghcr:                               opens,
		"config: {access: {rules: [{who: anyone, deny: pull, on: 'quay.io/**'}, " + all + "]}}\n" + ghcr:                     opens,
		"config: {" + hub + "}]}}, access: {rules: [{who: anyone, deny: pull, on: docker.io/library/centos}, " + all + "]}}": opens,
		"config: {" + hub + "}]}}, access: {rules: [{who: anyone, may: pull, on: 'docker.io/*/*'}]}}":                        opens,
		"config: {access: {pull_private: users, open: true}}":                                                                "users has no effect",
		"config: {access: {pull_private: users}}\nextraEnv: [{name: TIDEPOOL_ACCESS_PULL_PRIVATE, value: anyone}]":           "contradicts",
		"config: {" + ecr + ", access: {tokens: /run/tokens, rules: [" + all + "]}}":                                         "all pushed and imported images",
		"config: {access: {pull_private: everyone}}":                                                                         "pull_private",

		"config: {" + hub + "}]}}}": "",
		"config: {" + hub + ", endpoint: registry-1.docker.io}], " + mirrored + "}": "",
		ghcr:                                   "",
		"config: {" + ecr + ", " + users + "}": "",
		"config: {offline: true, upstreams: {r.corp: {type: hosted}}, " + users + "}":                                   "",
		"config: {" + ecr + "}\nclientNetworks: [10.0.0.0/8]":                                                           "",
		"config: {" + ecr + ", access: {pull_private: users}}":                                                          "",
		"config: {" + ecr + ", access: {pull_private: anyone}}":                                                         "",
		"config: {" + ecr + ", access: {open: true}}":                                                                   "",
		"config: {" + ecr + ", access: {pull_private: users, rules: [" + all + "]}}\nclientNetworks: [10.0.0.0/8]":      "",
		"config: {" + ecr + ", access: {rules: [{who: anyone, may: pull, on: 'docker.io/**'}]}}":                        "",
		"config: {" + hub + "}]}}, access: {rules: [{who: anyone, deny: pull, on: 'docker.io/acme/**'}, " + all + "]}}": "",
		"config: {" + ecr + "}\nextraEnv: [{name: TIDEPOOL_ACCESS_PULL_PRIVATE, value: anyone}]":                        "",
		"config: {upstreams: {r.corp: {access: caller}}}":                                                               "",
		"config: {upstreams: {r.corp: {}}}\nextraEnv: [{name: TIDEPOOL_PASSWORD_R_CORP, value: ''}]":                    "",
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
