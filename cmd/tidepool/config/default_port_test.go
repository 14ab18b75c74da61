package config_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/config"
)

// A rule applies to the name that it spells out, and to the one under which that name's images are stored.
func TestTagAndPushRulesFollowTheirImagesToTheOtherSpelling(t *testing.T) {
	const bare, withPort = "r.corp", "r.corp:443"
	for _, c := range []struct {
		ruled, settings string
		want            []string
	}{
		{withPort, `any_upstream: true`, []string{bare, withPort}},
		{bare, `any_upstream: true` + "\n" + `upstreams: {"r.corp:443": {}}`, []string{bare, withPort}},
		{withPort, `any_upstream: true` + "\n" + `upstreams: {r.corp: {}, "r.corp:443": {}}`, []string{withPort}},
		{withPort, `upstreams: {r.corp: {}, "r.corp:443": {}}`, []string{withPort}},
		{bare, `upstreams: {r.corp: {}, "r.corp:443": {}}`, []string{bare}},
	} {
		file := fmt.Sprintf("%s\ntags: [{match: '%s/**', fresh: 9h}]\npush: {rules: [{on: '%[2]s/**', immutable: true}]}\n", c.settings, c.ruled)
		l, err := load(t, file, config.Inputs{})
		if err != nil {
			t.Fatal(err)
		}
		for _, registry := range []string{bare, withPort} {
			tag := content.Ref{Registry: registry, Repo: "app", Kind: content.KindManifest, Tag: "1"}
			hasTagRule := l.Aging(tag).Fresh == 9*time.Hour
			hasPushRule := l.PushRules().Of(tag).Immutable
			if want := slices.Contains(c.want, registry); hasTagRule != want || hasPushRule != want {
				t.Errorf("%s: the tag rule applies: %t, the push rule: %t, want %t with\n%s", registry, hasTagRule, hasPushRule, want, file)
			}
		}
	}
}

func TestRulesForTheOtherSpellingAreShownAsWritten(t *testing.T) {
	const pattern = "ghcr.io:443/acme/**"
	l, err := load(t, strings.ReplaceAll(`
any_upstream: true
tags: [{match: "PATTERN", fresh: 9h}]
push: {rules: [{on: "PATTERN", immutable: true}]}
admit: {rules: [{on: "PATTERN", age: 3d}]}
access: {rules: [{who: anyone, may: pull, on: "PATTERN"}]}
`, "PATTERN", pattern), config.Inputs{})
	if err != nil {
		t.Fatal(err)
	}
	shown := map[string]string{}
	for _, v := range l.Values() {
		shown[v.Key] = v.Value
	}
	for _, key := range []string{"tags[0].match", "push.rules[0].on", "admit.rules[0].on[0]", "access.rules[0].on[0]"} {
		if shown[key] != pattern {
			t.Errorf("%s is shown as %q, want %q", key, shown[key], pattern)
		}
	}
}
