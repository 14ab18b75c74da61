package imagename

import (
	"regexp"
	"strings"
	"unicode"
)

// pages maps the web pages of images to their names.
var pages = []struct {
	address *regexp.Regexp
	image   string
}{
	{regexp.MustCompile(`^(?:https?://)?hub\.docker\.com/_/([^/?#]+).*$`), "$1"},
	{regexp.MustCompile(`^(?:https?://)?hub\.docker\.com/r/([^/?]+/[^/?#]+).*$`), "$1"},
	{regexp.MustCompile(`^(?:https?://)?hub\.docker\.com/layers/([^/?]+/[^/?]+)/([^/?]+).*$`), "$1:$2"},
	{regexp.MustCompile(`^https?://quay\.io/repository/([^/?]+/[^/?]+).*$`), "quay.io/$1"},
	{regexp.MustCompile(`^https?://gallery\.ecr\.aws/([^/?]+/[^?]+?)/?(?:\?.*)?$`), "public.ecr.aws/$1"},
	{regexp.MustCompile(`^https?://github\.com/([^/?]+)/[^/?]+/pkgs/container/([^/?]+).*$`), "ghcr.io/$1/$2"},
	{regexp.MustCompile(`^https?://github\.com/orgs/([^/?]+)/packages/container/package/([^/?]+).*$`), "ghcr.io/$1/$2"},
}

var scheme = regexp.MustCompile(`^(?:docker|docker-pullable|oci|https?)://`)

// options matches the options of a command. Only those that take a value need to be known.
const options = `(?:\s+(?:(?:--platform|--arch|--os|--namespace|-n)\s+\S+|-\S+))*`

// wrappers match the lines from which people copy an image: a pull command, a key in YAML or JSON or in kubectl describe, and FROM.
var wrappers = []*regexp.Regexp{
	regexp.MustCompile(`^(?:\$\s+)?(?:sudo\s+)?(?:docker|podman|nerdctl|crictl|ctr|buildah|helm|oras|ollama)` + options +
		`(?:\s+images?)?\s+pull` + options + `\s+([^\s-]\S*)` + options + `$`),
	regexp.MustCompile(`(?i)^(?:-\s+)?"?image(?: ?id)?"?:\s+(\S+[:@/]\S+|[a-z"']\S*)$`),
	regexp.MustCompile(`^FROM` + options + `\s+(\S+)(?:\s+(?i:as)\s+\S+)?$`),
}

func trimmed(text string) string {
	return strings.TrimFunc(text, func(r rune) bool {
		return unicode.IsSpace(r) || unicode.Is(unicode.Cf, r) || strings.ContainsRune("\"'`“”‘’,;", r)
	})
}

// Clean returns the name of an image in docker's form. The text may have surrounding spaces or quotes, or the scheme of another tool
// (docker://, docker-pullable://, oci://). It may also be the address of the image's web page, or a line that contains the name:
// docker pull NAME, image: NAME or FROM NAME.
func Clean(text string) string {
	text = trimmed(text)
	for _, w := range wrappers {
		if m := w.FindStringSubmatch(text); m != nil {
			text = trimmed(m[1])
			break
		}
	}
	for _, p := range pages {
		if p.address.MatchString(text) {
			return p.address.ReplaceAllString(text, p.image)
		}
	}
	if scheme.MatchString(text) {
		return strings.TrimSuffix(scheme.ReplaceAllString(text, ""), "/")
	}
	return text
}
