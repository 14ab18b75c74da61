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
		if !strings.Contains(text, "persistence") {
			text += "\npersistence: {enabled: false}"
		}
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

func TestDaemonSetNeedsADiskForPushes(t *testing.T) {
	const hosted, pushed = "upstreams: {apps.corp: {type: hosted}}", "upstreams: {ghcr.io: {push: true}}"
	const bucket = ", bucket: {url: 's3://images', region: r, aws: {}}"
	for text, isRejected := range map[string]bool{
		"config: {" + hosted + "}":                                             true,
		"config: {" + pushed + "}":                                             true,
		"config: {" + pushed + bucket + "}":                                    true,
		"config: {offline: true, " + hosted + "}":                              true,
		"extraEnv: [{name: TIDEPOOL_HOSTED, value: apps.corp}]":                true,
		"config: {offline: true}":                                              false,
		"extraEnv: [{name: TIDEPOOL_OFFLINE, value: 'true'}]":                  false,
		"config: {" + hosted + bucket + "}":                                    false,
		"config: {" + pushed + "}\npersistence: {hostPath: /var/lib/tidepool}": false,
		"config: {" + pushed + "}\npersistence: {enabled: false}":              false,
	} {
		_, err := render(t, "kind: DaemonSet\n"+text)
		if (err != nil) != isRejected || isRejected && !strings.Contains(err.Error(), "first save existing images with tidepool export") {
			t.Errorf("%q: got %v, want it rejected with the advice to export: %t", text, err, isRejected)
		}
	}
}
