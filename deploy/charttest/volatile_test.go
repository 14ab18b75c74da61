package charttest

import (
	"strings"
	"testing"

	apps "k8s.io/api/apps/v1"
)

// TestRolloutProtectsPushedImages checks that pods are replaced one at a time, with a warning, exactly where pushed images die with them.
func TestRolloutProtectsPushedImages(t *testing.T) {
	const hosted = "upstreams: {apps.corp: {type: hosted}}"
	for text, volatile := range map[string]bool{
		"":                         false,
		"config: {" + hosted + "}": true,
		"config: {offline: true}":  true,
		"config: {upstreams: {ghcr.io: {push: true}}}":                               true,
		"extraEnv: [{name: TIDEPOOL_HOSTED, value: apps.corp}]":                      true,
		"persistence: {hostPath: /var/lib/tidepool}\nconfig: {" + hosted + "}":       false,
		"config: {" + hosted + ", bucket: {url: 's3://images', region: r, aws: {}}}": false,
	} {
		texts, err := render(t, "kind: DaemonSet\n"+text)
		must(t, err)
		warns := false
		for name, text := range texts {
			warns = warns || strings.HasSuffix(name, "NOTES.txt") && strings.Contains(text, "neither a volume nor a bucket")
		}
		for _, set := range only[*apps.DaemonSet](objects(t, texts)) {
			if strings.HasSuffix(set.Name, "-nodes") {
				continue
			}
			if got := set.Spec.UpdateStrategy.RollingUpdate.MaxUnavailable.String(); (got == "1") != volatile || warns != volatile {
				t.Errorf("%q: maxUnavailable is %s, and the notes warn: %t", text, got, warns)
			}
		}
	}
}
