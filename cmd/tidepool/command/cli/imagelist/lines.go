package imagelist

import (
	"regexp"
	"slices"
	"strings"
	"unicode"

	"github.com/tidepool-oci/tidepool/cache/imagename"
)

func (l *List) lines(text []byte) {
	l.yaml = imageKey.Match(text)
	first := len(l.names)
	lines := strings.Split(string(text), "\n")
	for n, line := range lines {
		isFirst := len(l.names) == first
		if isFirst && n < mostTitleLines && l.spreadsheet(n, lines) {
			return
		}
		l.line(n+1, line, isFirst)
	}
}

// line reads a line or a cell, which may have a comment.
func (l *List) line(n int, line string, isFirst bool) {
	line, _, _ = strings.Cut(line, "#") // no name has one
	if line = strings.TrimSpace(line); line != "" {
		l.read(n, line, isFirst)
	}
}

var (
	// imageKey matches "image:" in files of Kubernetes and Compose, also after the file name that grep prints.
	imageKey = regexp.MustCompile(`(?m)^(?:\S+:)?\s*(?:-\s+)?["']?image["']?\s*:\s+(\S.*)$`)
	otherKey = regexp.MustCompile(`^(?:\S+:\s+)?(?:-\s+)?["']?([\w.-]+)["']?\s*:(?:\s|$)`)
	title    = regexp.MustCompile(`(?i)^["']?(?:(?:container|docker) )?images?(?: names?)?["']?[,;]*$`)
	// excelSeparator matches the line by which Excel learns the separator of a file.
	excelSeparator = regexp.MustCompile(`(?i)^"?sep=.?"?[,;]*$`)
	// mapping matches a line of the file mapping.txt of oc and oc-mirror: the image, and where it is copied to.
	mapping = regexp.MustCompile(`^(\S+/\S*[:@][\w.:-]+)=\S+$`)
	bullet  = regexp.MustCompile(`^(?:[-*+•]|\d+[.)])\s+`)
	// several matches a range of versions, which may contain spaces and commas.
	several = regexp.MustCompile(`:\s*[~^<>=!]|\|\||\s-\s`)
	// imageName matches a repository with or without its registry.
	imageName = regexp.MustCompile(`^(?:[A-Za-z0-9.-]+(?::\d+)?/)?[a-z0-9]+(?:[._/-]+[a-z0-9]+)*$`)
)

// read reads a line. isFirst is set as long as there was no image.
func (l *List) read(n int, line string, isFirst bool) {
	words := strings.Fields(line)
	switch {
	case len(words) > 1 && words[0] == "REPOSITORY" && words[1] == "TAG", len(words) > 1 && words[0] == "IMAGE" && words[1] == "TAG":
		l.table = 2
		return
	case len(words) > 1 && (words[0] == "IMAGE" || words[0] == "REF"):
		l.table = 1
		return
	case l.table > 0 && len(words) >= l.table:
		l.row(n, words[:l.table])
		return
	case isFirst && excelSeparator.MatchString(line):
		return
	case isFirst && title.MatchString(line):
		l.pass(n, unquoted(line), "it is a column header")
		return
	case strings.HasPrefix(line, "```"):
		return
	case strings.HasPrefix(line, "<none>"):
		l.pass(n, line, "it has no name")
		return
	}
	if m := imageKey.FindStringSubmatch(line); m != nil {
		line = m[1]
	} else if m := otherKey.FindStringSubmatch(line); m != nil && l.yaml {
		l.pass(n, m[1], "it is not an image")
		return
	} else if l.yaml && strings.HasPrefix(line, "-") { // a port, a volume or another service, in YAML that cannot be read
		l.reject(n, "%q is ignored: it does not follow image:, and the file is not valid YAML", line)
		return
	}
	line = mapping.ReplaceAllString(unquoted(bullet.ReplaceAllString(line, "")), "$1")
	isCommand := !strings.ContainsAny(words[0], ":/") && imagename.Clean(line) != line // as docker pull alpine:3
	if several.MatchString(line) || isCommand {
		l.add(n, line)
		return
	}
	words = strings.FieldsFunc(line, func(r rune) bool { return r == ',' || r == ';' || unicode.IsSpace(r) })
	if len(words) > 1 && slices.ContainsFunc(words, func(w string) bool { return !strings.ContainsAny(w, ":@/") }) {
		l.reject(n, "%q is not an image name: write one image per line, without other columns", line)
		return
	}
	for _, word := range words {
		l.add(n, unquoted(word))
	}
}

// row reads a line of docker images, crictl images or ctr images ls.
func (l *List) row(n int, columns []string) {
	if slices.ContainsFunc(columns, func(c string) bool { return strings.HasPrefix(c, "<") }) {
		l.pass(n, strings.Join(columns, ":"), "it has no name")
		return
	}
	l.add(n, strings.Join(columns, ":"))
}

func unquoted(text string) string { return strings.Trim(text, "\"'`“”‘’,; ") }
