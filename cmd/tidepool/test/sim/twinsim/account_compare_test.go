package twinsim

import (
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
)

// accountComparison has both runs of a history.
type accountComparison struct {
	*accountHistory
	reference, twin *accountRecord
}

// accountPair is one step, with its last attempt in both runs.
type accountPair struct {
	event
	hasMirror       bool
	reference, twin attempt
	needsRetry      bool          // only in the twin
	earlier         []accountPair // the steps before it in the same repository
}

// result is what a client concludes from an attempt.
type result string

const (
	served      result = "served"
	missing     result = "missing"
	denied      result = "denied"     // A site then withdraws its copies.
	challenged  result = "challenged" // The client logs in, if it can.
	unavailable result = "unavailable"
)

func (a attempt) result() result {
	status, _ := errors.AsType[unexpectedStatus](a.err)
	switch {
	case a.err == nil:
		return served
	case status == http.StatusNotFound:
		return missing
	case status == http.StatusUnauthorized:
		return challenged
	case status == http.StatusForbidden:
		return denied
	}
	return unavailable
}

// violations returns the promises that were broken.
func (c accountComparison) violations() (all []string) {
	byRepo := map[string][]accountPair{}
	var compared int
	for i, e := range c.events {
		if e.change != nil {
			continue
		}
		reference, twin := c.reference.outcomes[i], c.twin.outcomes[i]
		p := accountPair{e, c.setup.mirror != noMirror, reference.last(), twin.last(), len(twin) > len(reference), byRepo[e.image.repo]}
		byRepo[e.image.repo] = append(p.earlier, p)
		if p.reference.result() == served {
			compared++
		}
		if problem := p.violation(); problem != "" {
			all = append(all, fmt.Sprintf("at %v, %v: %s", e.at, e, problem))
		}
	}
	if compared < len(c.events)/5 {
		all = append(all, fmt.Sprintf("only %d steps have worked in the reference run, want enough for a comparison", compared))
	}
	return all
}

// violation says how the twin was wrong, or returns "".
func (p accountPair) violation() string {
	switch {
	case p.image.isPrivate():
		return p.privateViolation()
	case p.isExempt():
		return ""
	}
	want, got := p.reference.result(), p.twin.result()
	switch {
	case p.isUser && p.isDeleted && got == missing: // The registry has told the account so, whatever others get.
	case want == served && got != served:
		return fmt.Sprintf("the twin %v, want it to work as without an account", p.twin)
	case want == served && p.twin.version < p.reference.version:
		return fmt.Sprintf("the twin got version %d, want version %d as without an account", p.twin.version, p.reference.version)
	case want == served && p.needsRetry && p.incident == nil:
		return "the twin needs a retry, want it to work immediately as without an account"
	case want == served && p.lacksTags():
		return fmt.Sprintf("the twin lists %v, want %v as without an account", p.twin.tags, p.reference.tags)
	case p.isUser: // Only anonymous clients have to fail in the same way.
	case want == unavailable && got == denied && slices.ContainsFunc(p.earlier, accountPair.wasServedAnonymously):
		return fmt.Sprintf("the twin %v, want no denial for a mere outage", p.twin)
	case p.incident == nil && want == missing && got != missing:
		return fmt.Sprintf("the twin was %v, want 404 as without an account", p.twin)
	case p.incident == nil && want == denied && got == served && !p.succeedsWith404():
		return "the twin serves it, want a denial as without an account"
	}
	return ""
}

func (p accountPair) lacksTags() bool {
	return slices.ContainsFunc(p.reference.tags, func(tag string) bool { return !slices.Contains(p.twin.tags, tag) })
}

// privateViolation checks that the account's images reach users and the operator, and nobody else.
func (p accountPair) privateViolation() string {
	accountWorks := p.hasAccount && (p.incident == nil || p.incident.sparesAccount())
	switch {
	case !p.isPrivileged() && (p.twin.err == nil || !p.twin.digest.IsZero()):
		return fmt.Sprintf("the twin was %v, want an anonymous client to get nothing of a private image", p.twin)
	case p.isPrivileged() && accountWorks && p.twin.err != nil:
		return fmt.Sprintf("the twin %v, want the private image through the account", p.twin)
	}
	return ""
}

func (p accountPair) wasServedAnonymously() bool { return !p.isPrivileged() && p.twin.err == nil }

func (e event) isPrivileged() bool { return e.isUser || e.operation == warm || e.operation == pin }

func (e event) succeedsWith404() bool {
	return e.operation == listReferrers || e.operation == missAttestation
}

func (e event) String() string {
	if e.change != nil {
		return e.description
	}
	text := e.name + " " + e.image.name()
	if e.isUser {
		text += " as a user"
	}
	if e.incident != nil {
		text += " while " + e.incident.name
	}
	return text
}

// String tells the history, with the outcomes of both runs.
func (c accountComparison) String() string {
	var text strings.Builder
	fmt.Fprintln(&text, c.setup)
	for i, e := range c.events {
		e.incident = nil // Its beginning and its end are events.
		fmt.Fprintf(&text, "  %v: %v", e.at, e)
		if e.change == nil {
			fmt.Fprintf(&text, ", at entry %d: %v", e.entry, c.reference.outcomes[i])
			if twin := fmt.Sprint(c.twin.outcomes[i]); twin != fmt.Sprint(c.reference.outcomes[i]) {
				fmt.Fprintf(&text, "; with the account: %s", twin)
			}
		}
		text.WriteByte('\n')
	}
	return text.String()
}
