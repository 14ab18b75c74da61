package config

import (
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/tidepool-oci/tidepool/proxy/access"
)

// publicIssuer issues tokens to anyone who signs up, with the audience, branch and environment of their choice.
type publicIssuer struct {
	example string                    // of a claim that fixes the owner
	owners  map[string]*regexp.Regexp // by claim, the patterns for its value that match only one owner's tokens
}

var (
	exactValue   = regexp.MustCompile(`^[^*]+$`)
	exactOwner   = regexp.MustCompile(`^[^*/]+(/|$)`)
	ownerSubject = regexp.MustCompile(`^\d+$|^(repo|project_path):[^*/]+/|^(repository_owner|repository_owner_id|repository_id|project_id):[^*:]+(:|$)`)
)

// publicIssuers are keyed by their iss. Claims about a reusable workflow or an included file are missing, because anyone can run those.
var publicIssuers = map[string]publicIssuer{
	"https://token.actions.githubusercontent.com": {"repository_owner", map[string]*regexp.Regexp{
		"sub": ownerSubject, "repository": exactOwner, "workflow_ref": exactOwner, "repository_id": exactValue,
		"repository_owner": exactValue, "repository_owner_id": exactValue, "enterprise": exactValue, "enterprise_id": exactValue,
	}},
	"https://gitlab.com": {"namespace_path", map[string]*regexp.Regexp{
		"sub": ownerSubject, "groups_direct": exactOwner,
		"namespace_path": exactOwner, "project_path": exactOwner, "namespace_id": exactValue, "project_id": exactValue,
		"job_namespace_path": exactOwner, "job_project_path": exactOwner, "job_namespace_id": exactValue, "job_project_id": exactValue,
	}},
}

func (p publicIssuer) fixesOwner(claim, pattern string) bool {
	return p.owners[claim] != nil && p.owners[claim].MatchString(pattern)
}

// checkOwner rejects a client of an allowing rule that strangers' CI jobs can be.
func (l *loader) checkOwner(key string, w access.Who) {
	for _, name := range slices.Sorted(maps.Keys(l.Access.Issuers)) {
		issuer := l.Access.Issuers[name]
		public, isPublic := publicIssuers[strings.TrimSuffix(issuer.Issuer, "/")]
		if !isPublic || l.isClient {
			continue
		}
		fixesOwner := func(pair string) bool {
			claim, pattern, _ := strings.Cut(pair, "=")
			return public.fixesOwner(claim, pattern)
		}
		_, query, _ := strings.Cut(string(w), "?")
		group, isGroup := strings.CutPrefix(string(w), "group:")
		switch {
		case w.Issuer() == name && !slices.ContainsFunc(strings.Split(query, "&"), fixesOwner):
			l.wrong(key, "%q matches anyone's jobs at %s: add a claim that names the owner without a wildcard, as in issuer:%s?%s=OWNER",
				w, issuer.Issuer, name, public.example)
		case isGroup && issuer.Claim != "" && !public.fixesOwner(issuer.Claim, group):
			l.wrong(key, "%q matches anyone's jobs at %s, by access.issuers.%s.groups_claim: write issuer:%[3]s?%s=OWNER instead, "+
				"or remove groups_claim", w, issuer.Issuer, name, public.example)
		}
	}
}
