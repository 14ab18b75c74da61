package proxy

import (
	"strconv"
	"strings"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/content"
)

// Warnings tell a client's user why an answer is not what the registry gives under this name (distribution-spec, "Warnings"). The page
// at whyPath shows the same sentences.

const (
	warningCode = "299 - "
	// maxWarning keeps the four warnings that an answer can have below the specification's 4096 bytes.
	maxWarning = 1000
	// minuteUTC is the form of times in messages.
	minuteUTC = "2006-01-02 15:04 UTC"
)

// warn sets the warnings for f.
func (a *response) warn(f cache.Found) {
	var all []string
	add := func(text string) { all = append(all, a.asWarning(text)) }
	ref := a.parsed.ref
	if a.parsed.isAliased() {
		add(a.parsed.explainAlias())
	}
	if text := explain(ref, f.Reason); text != "" {
		add(text)
	}
	if f.Reason != nil && f.Reason.Rejected != "" {
		add(ref.String() + " is still served although it was " + f.Reason.Rejected + "; an operator can block it with tidepool recall " +
			ref.At(f.Digest).String())
	}
	if f.Reason.Is(content.NewerUnavailable) {
		a.reuse = neverStored // it is for this client only
	}
	if f.Stale() && !f.Reason.IsVanished() {
		add(ref.String() + " may have changed: " + ref.Registry + " cannot be asked at present")
	}
	if len(all) > 0 {
		a.w.Header()["Warning"] = all
	}
}

// asWarning returns the value of a Warning header. That of a dry run is for the page at whyPath, which can show any character.
func (a *response) asWarning(text string) string {
	if a.isDryRun {
		return warningCode + strconv.QuoteToASCII(text)
	}
	return warningCode + `"` + quotable(text) + `"`
}

func (a *parsedRequest) explainAlias() string {
	return a.called + " was found by an alias, as " + repository(a.ref)
}

// explain returns a reason as a sentence; "": it needs no warning.
func explain(tag content.Ref, r *content.Reason) string {
	if r == nil {
		return ""
	}
	name, noticed := tag.String(), ""
	at := r.Time.UTC().Format(minuteUTC)
	if !r.Time.IsZero() {
		noticed = " (noticed " + at + ")"
	}
	scan := ""
	if r.Detail != "" {
		scan = " (" + r.Detail + ")"
	}
	switch {
	case r.Cause == content.NewerWaits && r.Time.IsZero():
		return name + " is an earlier image: a newer one waits until it is admitted" + scan
	case r.Cause == content.NewerWaits:
		return name + " is an earlier image: a newer one waits until " + at + scan
	case r.Cause == content.NewerRecalled:
		return name + " is an earlier image: the newer one was recalled: " + r.Detail
	case r.Cause == content.NewerUnsigned:
		return name + " is an earlier image: the newer one is admitted, but not signed"
	case r.Cause == content.NewerUnavailable:
		return name + " is an earlier image: " + tag.Registry + " cannot supply the newer one at present"
	case r.Cause == content.TagDeleted:
		return name + " was deleted at " + tag.Registry + noticed + ": this is the cache's copy"
	case r.Cause == content.TagRefused:
		return name + " was deleted at " + tag.Registry + ", or is no longer public" + noticed + ": this is the cache's copy"
	}
	return ""
}

// isAliased reports whether a manifest was found by an alias. That a virtual upstream finds the same name at one of its members is no news.
func (a *parsedRequest) isAliased() bool {
	if a.ref.Kind != content.KindManifest || a.requestedName() == "" {
		return false
	}
	_, repo, _ := strings.Cut(a.called, "/")
	return !a.isVirtual || a.ref.Repo != repo && a.ref.Repo != "library/"+repo
}

// quotable returns text that can stand between quotes in a header, and that all clients read alike: some take nothing but ASCII, and
// containerd decodes what follows a percent sign.
func quotable(text string) string {
	text = strings.Map(func(c rune) rune {
		switch {
		case c == '"':
			return '\''
		case c < ' ' || c > '~' || c == '\\' || c == '%':
			return '?'
		}
		return c
	}, text)
	return text[:min(len(text), maxWarning)]
}
