package feature

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/dustin/go-humanize/english"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// effectText collects Effect.Text. Failures come first, because a view may show only the beginning.
type effectText struct {
	isDryRun  bool
	isOffline func(registry string) bool

	failing, served []string
	unknown         map[string][]string // tags by their registries
}

// add says nothing about a tag that simply follows its upstream, unless its clients got something else before.
func (t *effectText) add(tag content.Ref, before, after Outcome, isSame bool) {
	when := "now"
	switch {
	case isSame:
		when = "still"
	case t.isDryRun:
		when = "would"
	}
	isPlain := after.State() == "" && len(after.Caveats(tag)) == 0
	switch {
	case after.Failure == Unknown && isSame, after.Failure == "" && isPlain && (isSame || before.Failure == Unknown):
	case after.Failure == Unknown:
		if t.unknown == nil {
			t.unknown = map[string][]string{}
		}
		t.unknown[tag.Registry] = append(t.unknown[tag.Registry], tag.String())
	case after.Fails():
		why := strings.TrimSuffix(strings.TrimPrefix(after.Message, tag.String()+": "), ".")
		t.failing = append(t.failing, fmt.Sprintf("Pulls of %s %s fail: %s.", tag, when, why))
	default:
		sentences := []string{fmt.Sprintf("Clients of %s %s get %s", tag, when, after.Digest)}
		if after.Cause() != "" && after.Cause() != content.TagSetHere {
			sentences = append(sentences, Describe(tag, after.Reason))
		}
		t.served = append(t.served, strings.Join(append(sentences, after.Caveats(tag)...), ". ")+".")
	}
}

func (t *effectText) sentences(isIncomplete bool) []string {
	all := append([]string{}, t.failing...)
	for _, registry := range slices.Sorted(maps.Keys(t.unknown)) {
		tags := t.unknown[registry]
		images := english.PluralWord(len(tags), "the image", "their images")
		if t.isOffline(registry) {
			all = append(all, fmt.Sprintf("Pulls of %s may fail, because %s is in offline mode and cannot supply %s again.", Series(tags), registry, images))
		} else {
			all = append(all, fmt.Sprintf("Pulls of %s may fail unless %s supplies %s again.", Series(tags), registry, images))
		}
	}
	all = append(all, t.served...)
	if isIncomplete {
		all = append(all, fmt.Sprintf("Only %d tags were examined.", maxWatched))
	}
	return all
}

// Series returns "a, b, c and 4 more".
func Series(names []string) string {
	const named = 3
	if len(names) > named+1 {
		names = append(names[:named:named], fmt.Sprintf("%d more", len(names)-named))
	}
	return english.WordSeries(names, "and")
}
