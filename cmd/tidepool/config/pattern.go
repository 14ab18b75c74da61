package config

import (
	"errors"
	"fmt"
	"regexp"
	"strings"

	"github.com/bmatcuk/doublestar/v4"
)

// Pattern is a pattern for registry/repository:tag: ** crosses slashes, * does not.
type Pattern string

// UnmarshalText refuses patterns that match nothing, because they are mistakes.
func (p *Pattern) UnmarshalText(b []byte) error {
	s := string(b)
	if !doublestar.ValidatePattern(s) {
		return fmt.Errorf("%q is not a pattern: a bracket or brace is left open", s)
	}
	if glued.MatchString(s) {
		return fmt.Errorf("%q: ** crosses slashes only where it stands between them: write **/*", s)
	}
	if why := matchesNothing(s); why != nil {
		return fmt.Errorf("%q can match no name: %w", s, why)
	}
	*p = Pattern(s)
	return nil
}

// glued matches a ** that is only a part of a path component, where it would mean the same as *.
var glued = regexp.MustCompile(`[^/{,]\*\*|\*\*[^/},]`)

const wild = `*?[{`

// matchesNothing returns why no registry/repository:tag can match s.
func matchesNothing(s string) error {
	dir, last := "", s
	if i := strings.LastIndexByte(s, '/'); i >= 0 {
		dir, last = s[:i], s[i+1:]
	}
	_, tag, tagged := strings.Cut(last, ":")
	repo := strings.TrimSuffix(s, ":"+tag)
	switch {
	case strings.Contains(s, "@"):
		return errors.New("digests never expire, so rules apply only to tags")
	case strings.ContainsAny(s, " \t\n%,") && !strings.ContainsAny(s, "{["):
		return errors.New("it has a character that no name has")
	case strings.HasPrefix(s, "/") || strings.Contains(s, "//"):
		return errors.New("no name has an empty part")
	case dir == "" && !strings.HasPrefix(s, "**") && !strings.Contains(s, "{"):
		return errors.New("names begin with the registry, as in docker.io/library/alpine:*")
	case !tagged && !strings.ContainsAny(last, wild):
		return errors.New("names end with a tag: add :* for all of them")
	case tagged && tag == "":
		return errors.New("the tag is empty")
	case repo != strings.ToLower(repo):
		return errors.New("registries and repositories are written in lower case")
	}
	return nil
}

// Match reports whether p matches name, as registry/repository:tag. Docker's own images match by their short names too:
// docker.io/nginx:1 is docker.io/library/nginx:1.
func (p Pattern) Match(name string) bool {
	if doublestar.MatchUnvalidated(string(p), name) {
		return true
	}
	short, official := strings.CutPrefix(name, "docker.io/library/")
	return official && doublestar.MatchUnvalidated(string(p), "docker.io/"+short)
}

// registry returns the part of p for the registry, and whether it is a single one.
func (p Pattern) registry() (string, bool) {
	first, _, ok := strings.Cut(string(p), "/")
	return first, ok && !strings.ContainsAny(first, wild)
}
