package config

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// Glob is a pattern for repositories: ** matches one part of a name or several, * any text within a part.
type Glob string

// UnmarshalText refuses patterns that match no repository.
func (g *Glob) UnmarshalText(b []byte) error {
	if _, name, ok := strings.Cut(string(b), "://"); ok {
		return fmt.Errorf("%q matches no repository: write %s", b, name)
	}
	for i, part := range strings.Split(string(b), "/") {
		if err := checkPart(part, i == 0); err != nil {
			return fmt.Errorf("%q matches no repository: %w", b, err)
		}
	}
	*g = Glob(b)
	return nil
}

const lettersOfNames = "abcdefghijklmnopqrstuvwxyz0123456789._-*"

func checkPart(part string, first bool) error {
	host, port, _ := strings.Cut(part, ":")
	if first && port != "" && strings.Trim(port, "0123456789") == "" {
		part = host
	}
	switch {
	case part == "":
		return errors.New("no name has an empty part")
	case part != "**" && strings.Contains(part, "**"):
		return errors.New("** matches whole components of a name, as in org/**; within a component, use *")
	case strings.ContainsAny(part, ":@"):
		return errors.New("this applies to whole repositories: leave the tag or digest out")
	case part != strings.ToLower(part):
		return errors.New("registries and repositories are written in lower case")
	case strings.Trim(part, lettersOfNames) != "":
		return errors.New("it may contain only the characters of image names, * and **")
	}
	return nil
}

// cut splits g into its registry and the rest.
func (g Glob) cut() (registry string, rest Glob) {
	registry, repo, _ := strings.Cut(string(g), "/")
	return registry, Glob(repo)
}

// wildcard matches wildcards, the longer one first.
var wildcard = regexp.MustCompile(`\*\*|\*`)

// wildcards returns g's wildcards in order.
func (g Glob) wildcards() []string { return wildcard.FindAllString(string(g), -1) }

// matcher is a compiled Glob.
type matcher struct {
	prefix string // what all names begin with; looked at first, because nearly every name is none of them
	form   *regexp.Regexp
}

// compile returns a matcher that finds the texts for g's wildcards.
func (g Glob) compile() matcher {
	form := strings.NewReplacer(`\*\*`, `(.+)`, `\*`, `([^/]*)`).Replace(regexp.QuoteMeta(string(g)))
	return matcher{g.fixed(), regexp.MustCompile("^" + form + "$")}
}

func (f matcher) matches(name string) bool {
	return strings.HasPrefix(name, f.prefix) && f.form.MatchString(name)
}

// texts returns the texts that the wildcards match in name; ok: name matches.
func (f matcher) texts(name string) (all []string, ok bool) {
	if !strings.HasPrefix(name, f.prefix) {
		return nil, false
	}
	all = f.form.FindStringSubmatch(name)
	return all[min(1, len(all)):], all != nil
}

// fill replaces g's wildcards by texts.
func (g Glob) fill(texts []string) string {
	i := -1
	return wildcard.ReplaceAllStringFunc(string(g), func(string) string {
		i++
		return texts[i]
	})
}

// fixed returns what all names that g matches begin with.
func (g Glob) fixed() string {
	fixed, _, _ := strings.Cut(string(g), "*")
	return fixed
}

// covers reports whether g matches every name that other matches. It tries texts of one part and of two for other's
// wildcards.
func (g Glob) covers(other Glob) bool {
	if !strings.HasPrefix(other.fixed(), g.fixed()) { // nearly always, and a thousand rules are compared with each other
		return false
	}
	form := g.compile()
	for _, many := range []string{"\x00", "\x00/\x00"} {
		name := wildcard.ReplaceAllStringFunc(string(other), func(w string) string {
			if w == "**" {
				return many
			}
			return "\x00"
		})
		if !form.matches(name) {
			return false
		}
	}
	return true
}

// The wildcards of a pattern as single letters.
const (
	anyLetter  = 0 // one, also a slash
	anyLetters = 1 // any number, also slashes
	anyText    = 2 // any number without a slash
)

// meets reports whether both may match the same name.
func (g Glob) meets(other Glob) bool {
	wildcards := strings.NewReplacer("**", string([]byte{anyLetter, anyLetters}), "*", string([]byte{anyText}))
	a, b := wildcards.Replace(string(g)), wildcards.Replace(string(other))
	reached := make([][]bool, len(a)+1) // how far in both of them one text can lead
	for i := range reached {
		reached[i] = make([]bool, len(b)+1)
	}
	reached[0][0] = true
	for i := range reached {
		for j := range reached[i] {
			endless := i < len(a) && (a[i] == anyLetters || a[i] == anyText)
			otherEndless := j < len(b) && (b[j] == anyLetters || b[j] == anyText)
			switch {
			case !reached[i][j]:
			case endless:
				reached[i+1][j] = true
				if j < len(b) && sameLetter(a[i], b[j]) {
					reached[i][j+1] = true
				}
			case otherEndless:
				reached[i][j+1] = true
				if i < len(a) && sameLetter(b[j], a[i]) {
					reached[i+1][j] = true
				}
			case i < len(a) && j < len(b) && (sameLetter(a[i], b[j]) || sameLetter(b[j], a[i])):
				reached[i+1][j+1] = true
			}
		}
	}
	return reached[len(a)][len(b)]
}

// sameLetter reports whether a letter of a pattern can stand for another.
func sameLetter(x, y byte) bool {
	return x == y || x == anyLetter || x == anyLetters || x == anyText && y != '/'
}

// Library reports whether an upstream has repositories of one part under library/.
func Library(upstream string) bool { return upstream == "docker.io" }

// spellings returns the names that clients use for a repository: docker adds library/ to those of one part for any
// server.
func spellings(repo string) []string {
	all := []string{repo}
	if short, ok := strings.CutPrefix(repo, "library/"); ok && !strings.Contains(short, "/") {
		return append(all, short)
	}
	if !strings.Contains(repo, "/") {
		all = append(all, "library/"+repo)
	}
	return all
}

// anyMatches reports whether a pattern matches one of the spellings of repo.
func anyMatches(forms []matcher, repo string) bool {
	if len(forms) == 0 {
		return false
	}
	return slices.ContainsFunc(spellings(repo), func(name string) bool {
		return slices.ContainsFunc(forms, func(f matcher) bool { return f.matches(name) })
	})
}
