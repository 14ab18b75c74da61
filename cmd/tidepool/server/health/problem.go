// Package health decides what is wrong with a server. Problems turns its status and its health checks into the one list that tidepool
// status, doctor and the web UI render. That is a pure function, so the commands can also apply it to servers that send no list.
package health

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/dustin/go-humanize/english"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/shared"
)

// Problem is one cause, with everything that it affects.
type Problem struct {
	Kind     string    `json:"kind"`
	Level    string    `json:"level"`
	Title    string    `json:"title"`
	Parts    []string  `json:"parts"`              // as /healthz and doctor name them
	Subjects []string  `json:"subjects,omitempty"` // such as upstreams, images or members
	Since    time.Time `json:"since,omitzero"`
	Details  []string  `json:"details,omitempty"`
	Remedy   string    `json:"remedy"`
	Command  string    `json:"command,omitempty"`
	Alert    string    `json:"alert,omitempty"`
}

// symptom is one observation. Those with the same kind and remedy make one problem.
type symptom struct {
	kind            Kind
	subject, detail string
	since           time.Time
	remedy          string   // replaces that of the kind
	seenBy          string   // the reporting member, if the others may not have the symptom
	failed          []string // the image of each request that it has made fail
}

// The other sections of the status list what exceeds this.
const maxDetails = 10

// group merges symptoms into problems, the most urgent first.
func group(all []symptom, members int) []Problem {
	slices.SortStableFunc(all, func(a, b symptom) int { return cmp.Or(a.kind.rank()-b.kind.rank(), cmp.Compare(a.remedy, b.remedy)) })
	problems := []Problem{}
	for len(all) > 0 {
		n := 1
		for n < len(all) && all[n].kind == all[0].kind && all[n].remedy == all[0].remedy {
			n++
		}
		problems = append(problems, describe(all[:n], members))
		all = all[n:]
	}
	return problems
}

func describe(symptoms []symptom, members int) Problem {
	first := symptoms[0]
	k := first.kind.Definition()
	p := Problem{Kind: string(k.Kind), Level: k.Level, Alert: k.Alert, Command: strings.ReplaceAll(k.Command, "%s", feature.ShellWord(first.subject))}
	var failed, seenBy []string
	for _, s := range symptoms {
		failed = append(failed, s.failed...)
		p.Parts = appendNew(p.Parts, strings.TrimSpace(strings.ReplaceAll(k.Part, "%s", s.subject)))
		seenBy = appendNew(seenBy, s.seenBy)
		p.Subjects = appendNew(p.Subjects, s.subject)
		p.Details = appendNew(p.Details, s.detail)
		if p.Since.IsZero() || !s.since.IsZero() && s.since.Before(p.Since) {
			p.Since = s.since.UTC()
		}
	}
	p.Details = shorten(p.Details, maxDetails)
	if len(failed) > 0 {
		p.Details = append(p.Details, english.Plural(len(failed), "request", "")+expand(" failed in the last 15 minutes, for %s", shared.Union(failed)))
	}
	p.Remedy = cmp.Or(first.remedy, expand(k.Remedy, p.Subjects))
	p.Title = expand(k.Title, p.Subjects)
	if first.seenBy != "" && len(seenBy) != members {
		p.Title += expand(", as seen by %s", seenBy)
	}
	return p
}

var singularOrPlural = regexp.MustCompile(`\{(.*?)\|(.*?)\}`)

// expand fills in a text of a Definition.
func expand(text string, subjects []string) string {
	text = singularOrPlural.ReplaceAllString(text, english.PluralWord(len(subjects), "$1", "$2"))
	return strings.ReplaceAll(text, "%s", feature.Series(subjects))
}

func shorten(all []string, limit int) []string {
	if len(all) <= limit+1 {
		return all
	}
	return append(all[:limit:limit], fmt.Sprintf("%d more", len(all)-limit))
}

func appendNew(all []string, s string) []string {
	if s == "" || slices.Contains(all, s) {
		return all
	}
	return append(all, s)
}
