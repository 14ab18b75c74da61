package content

import (
	"fmt"
	"regexp"
	"strings"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"
)

// Kind is the kind of object that a Ref names.
type Kind uint8

// The four kinds. A manifest and a blob may have equal bytes. If an upstream registry serves one of them, that does not
// mean that it has the other.
const (
	KindBlob      Kind = iota
	KindManifest       // an image, an index or an artifact, by tag or by digest
	KindTags           // the list of a repository's tags
	KindReferrers      // the list of the manifests that refer to Ref.Digest
)

// String returns the kind's name as it appears in logs and metrics.
func (k Kind) String() string {
	switch k {
	case KindBlob:
		return "blob"
	case KindManifest:
		return "manifest"
	case KindTags:
		return "tags"
	default:
		return "referrers"
	}
}

// MaxManifest is the size of the largest accepted manifest, in bytes. The distribution specification tells clients to expect
// no more ("Pulling manifests" and "Pushing Manifests").
const MaxManifest = 4 << 20

// Ref names one object in one repository of one upstream registry. It is comparable and always canonical: the client
// listener resolves short names, aliases and virtual upstreams before it makes a Ref.
//
// The zero Kind is KindBlob, so a Tag alone does not name a manifest: set Kind, or use [Ref.Tagged].
type Ref struct {
	Registry string // the configured name of an upstream registry: "docker.io"
	Repo     string // "library/alpine"
	Kind     Kind
	Tag      string // empty when Digest is set
	Digest   Digest // zero when Tag is set, and for KindTags
}

// Mutable reports whether the content behind r may change. This is so for tags and for lists.
func (r Ref) Mutable() bool {
	return r.Kind == KindTags || r.Kind == KindReferrers || r.Digest.IsZero()
}

// At returns r with its tag replaced by a digest.
func (r Ref) At(d Digest) Ref {
	r.Tag, r.Digest = "", d
	return r
}

// Blob returns the Ref of a blob in the repository of r.
func (r Ref) Blob(d Digest) Ref {
	return Ref{Registry: r.Registry, Repo: r.Repo, Kind: KindBlob, Digest: d}
}

// Tagged returns the Ref of a tag in the repository of r.
func (r Ref) Tagged(tag string) Ref {
	return Ref{Registry: r.Registry, Repo: r.Repo, Kind: KindManifest, Tag: tag}
}

// TagList returns the Ref of the list of tags in the repository of r.
func (r Ref) TagList() Ref { return Ref{Registry: r.Registry, Repo: r.Repo, Kind: KindTags} }

// Referrers returns the Ref of the list of manifests that refer to a digest in the repository of r.
func (r Ref) Referrers(d Digest) Ref {
	return Ref{Registry: r.Registry, Repo: r.Repo, Kind: KindReferrers, Digest: d}
}

// Repository returns the Ref that stands for the complete repository of r.
func (r Ref) Repository() Ref { return Ref{Registry: r.Registry, Repo: r.Repo, Kind: KindManifest} }

// String returns r in the usual form of image names, for logs and errors.
func (r Ref) String() string {
	s := r.Registry + "/" + r.Repo
	if r.Tag != "" {
		s += ":" + r.Tag
	}
	if !r.Digest.IsZero() {
		s += "@" + r.Digest.String()
	}
	if r.Mutable() && r.Kind != KindManifest {
		s += " (" + r.Kind.String() + ")"
	}
	return s
}

// Desc describes the content that a Ref names.
type Desc struct {
	MediaType string // of manifests and lists; empty for blobs, which have no media type of their own
	Digest    Digest
	Size      int64 // in bytes; -1 if it is not known yet
}

// ListsRegistry is the registry under whose name tidepool import stores which lists of images a site got. No host has such a
// name.
const ListsRegistry = "tidepool.invalid"

// registryForm matches the name of an upstream, which is mostly a host name.
var registryForm = regexp.MustCompile(`^[a-z0-9]+(?:[._-]+[a-z0-9]+)*(?::[0-9]{1,5})?$`)

const (
	maxRegistry = 260 // a host name of 253 characters and a port
	// MaxRepo is the maximum length of a repository's name. Clients and registries have the same limit.
	MaxRepo = 255
)

// Check returns an error if r is not valid. It is used for each Ref that comes from the network or from a file.
func (r Ref) Check() error {
	if len(r.Registry) > maxRegistry || !registryForm.MatchString(r.Registry) {
		return fmt.Errorf("%.80q is not the name of a registry", r.Registry)
	}
	return r.CheckPath()
}

// CheckPath is Check without the registry's name.
func (r Ref) CheckPath() error {
	named := r.Tag != ""
	switch {
	case !ValidRepo(r.Repo):
		return fmt.Errorf("%.80q is not the name of a repository", r.Repo)
	case named && !ValidTag(r.Tag):
		return fmt.Errorf("%.80q is not a tag", r.Tag)
	case r.Kind > KindReferrers, r.Kind == KindTags && (named || !r.Digest.IsZero()),
		(r.Kind == KindBlob || r.Kind == KindReferrers) && (named || r.Digest.IsZero()),
		r.Kind == KindManifest && named == !r.Digest.IsZero():
		return fmt.Errorf("a %s needs either a tag or a digest", r.Kind)
	}
	return nil
}

// ValidRepo and ValidTag are written by hand because every request needs them. A regular expression would take longer than
// the rest of a request for cached content.

// ValidRepo reports whether s is a repository name: components of letters and digits, separated inside by ".", "_",
// "__" or any number of "-" (distribution-spec, "Pulling manifests").
func ValidRepo(s string) bool {
	if len(s) > MaxRepo {
		return false
	}
	for more := true; more; {
		var c string
		if c, s, more = strings.Cut(s, "/"); !validComponent(c) {
			return false
		}
	}
	return true
}

func validComponent(s string) bool {
	for {
		n := alphanumerics(s)
		if n == 0 {
			return false
		}
		if s = s[n:]; s == "" {
			return true
		}
		if n = separator(s); n == 0 {
			return false
		}
		s = s[n:]
	}
}

// alphanumerics returns the number of lower-case letters and digits at the start of s.
func alphanumerics(s string) (n int) {
	for n < len(s) && (isLower(s[n]) || isDigit(s[n])) {
		n++
	}
	return n
}

// separator returns the length of the separator at the start of s, or 0. s must not be empty.
func separator(s string) (n int) {
	switch {
	case s[0] == '.':
		return 1
	case strings.HasPrefix(s, "__"):
		return 2
	case s[0] == '_':
		return 1
	}
	for n < len(s) && s[n] == '-' {
		n++
	}
	return n
}

// ValidTag reports whether s is a tag (distribution-spec, "Pulling manifests").
func ValidTag(s string) bool {
	if s == "" || len(s) > 128 || s[0] == '.' || s[0] == '-' {
		return false
	}
	for i := range len(s) {
		if c := s[i]; !isLower(c) && !isDigit(c) && (c < 'A' || c > 'Z') && c != '_' && c != '.' && c != '-' {
			return false
		}
	}
	return true
}

func isLower(c byte) bool { return 'a' <= c && c <= 'z' }
func isDigit(c byte) bool { return '0' <= c && c <= '9' }

// ParseKind parses a kind in the form that Kind.String returns.
func ParseKind(s string) (Kind, error) {
	for _, k := range []Kind{KindBlob, KindManifest, KindTags, KindReferrers} {
		if k.String() == s {
			return k, nil
		}
	}
	return 0, fmt.Errorf("%.40q is not a kind of content", s)
}

// attachedEndings end the tags under which cosign stores what belongs to an image: signatures, attestations and SBOMs.
// Clients that know no referrers API store their list under the tag without an ending.
var attachedEndings = []string{"", ".sig", ".att", ".sbom"}

// AttachedTo returns the digest of the image that a tag's content belongs to, if the tag says so: "sha256-HEX.sig" and the
// like. Such a tag is no version of an image.
func AttachedTo(tag string) (image Digest, ok bool) {
	alg, rest, _ := strings.Cut(tag, "-")
	text, _, _ := strings.Cut(rest, ".")
	for _, ending := range attachedEndings {
		if text+ending == rest {
			d, err := ParseDigest(alg + ":" + text)
			return d, err == nil
		}
	}
	return Digest{}, false
}

// AttachedTags returns the tags whose content belongs to an image.
func AttachedTags(image Digest) (tags []string) {
	for _, ending := range attachedEndings {
		tags = append(tags, image.Algorithm()+"-"+image.Hex()+ending)
	}
	return tags
}

// Printable replaces what could forge a line of a log, and all else in a text from outside that is not visible.
func Printable(s string, instead rune) string {
	return strings.Map(func(r rune) rune {
		if r == utf8.RuneError || !unicode.IsPrint(r) {
			return instead
		}
		return r
	}, s)
}

// Escape writes control and invisible characters other than newlines and tabs as \uXXXX, because terminals obey them. JSON keeps its meaning.
func Escape(text []byte) []byte {
	var escaped []byte
	done := 0
	for i := 0; i < len(text); i++ {
		if c := text[i]; ' ' <= c && c <= '~' || c == '\n' || c == '\t' {
			continue
		}
		r, n := utf8.DecodeRune(text[i:])
		if n == 1 || !unicode.IsGraphic(r) {
			escaped = append(escaped, text[done:i]...)
			for _, unit := range utf16.AppendRune(nil, r) {
				escaped = fmt.Appendf(escaped, `\u%04x`, unit)
			}
			done = i + n
		}
		i += n - 1
	}
	if done == 0 {
		return text
	}
	return append(escaped, text[done:]...)
}

// OneLine replaces line ends and control characters by spaces. Other invisible characters stay, because words and names in
// some languages need them.
func OneLine(s string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsControl(r) || r == '\u2028' || r == '\u2029' {
			return ' '
		}
		return r
	}, s)
}
