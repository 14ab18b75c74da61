package imagelist

import (
	"bytes"
	"cmp"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"
)

// documents takes the images of a file in YAML or JSON. It reports false for any other file, which may be a list of lines.
func (l *List) documents(text []byte) bool {
	var all []finding
	isDocument := false
	for _, d := range splitDocuments(text) {
		found, isStructured := l.searchDocument(d)
		isDocument = isDocument || isStructured
		for _, f := range found {
			f.line += d.line - 1
			all = append(all, f)
		}
	}
	if !isDocument {
		return false
	}
	if len(all) == 0 && len(l.Platforms()) == 0 {
		l.pass(1, "the file", "it is YAML or JSON that names no image under a key such as image; for a chart, use the output of helm template")
	}
	l.addFindings(all)
	return true
}

// searchDocument returns what a document has, and whether it is more than a list that happens to be valid YAML.
func (l *List) searchDocument(d document) (found []finding, isStructured bool) {
	s := &imageSearch{budget: &l.budget}
	if d.root == nil {
		if secretKind.Match(d.text) {
			s.addDoubtful(1, "the document", "it is not valid YAML, and contains a Secret")
			return s.found, true
		}
		s.inText(1, string(d.text), func(string) bool { return true })
		s.sweepText(1, "", string(d.text))
		return s.found, false
	}
	root := d.root
	if !l.budget.spendOnAliases(root) {
		return nil, true
	}
	if root.Kind == yaml.DocumentNode && len(root.Content) == 1 {
		root = root.Content[0]
	}
	objects := []*yaml.Node{root}
	if root.Kind == yaml.SequenceNode && len(root.Content) > 0 { // as jq .items prints them
		objects = root.Content
	}
	switch {
	case !Child(objects[0], "apiVersion").IsZero(), isSecret(root):
		for _, object := range objects {
			found = append(found, l.searchObject(object)...)
		}
		return found, true
	case s.mirrorTool(root):
		return s.found, len(s.found) > 0 || hasStructure(root)
	}
	s.search(root)
	isStructured = len(s.found) > 0 || hasStructure(root)
	s.sweep(root, "")
	return s.found, isStructured
}

// hasStructure reports whether a document has a mapping in a mapping, directly or in a sequence. A list that a person wrote has none.
func hasStructure(root *yaml.Node) bool {
	isMapping := func(n *yaml.Node) bool { return n.Kind == yaml.MappingNode }
	return isMapping(root) && slices.ContainsFunc(root.Content, func(n *yaml.Node) bool {
		return isMapping(n) || len(n.Content) > 0 && isMapping(n.Content[0])
	})
}

// variableDefault matches ${NAME:-DEFAULT} and ${NAME-DEFAULT}, as Compose reads them.
var variableDefault = regexp.MustCompile(`\$\{\w+:?-([^${}]*)\}`)

func (l *List) addFindings(all []finding) {
	for _, f := range all {
		text := variableDefault.ReplaceAllString(strings.TrimSpace(f.text), "$1")
		image := text
		if f.inKubernetes {
			image = FullyQualified(text)
		}
		if f.isFile {
			image = filepath.Join(filepath.Dir(l.file), text)
		}
		switch {
		case f.isFile && slices.ContainsFunc(l.files, func(file string) bool { return filepath.Clean(file) == image }):
		case f.isSuspicion:
			l.suspects = append(l.suspects, suspect{finding{line: f.line, text: text, unclear: f.unclear}, image, l.file})
		case f.unclear != "":
			l.reject(f.line, "%q is ignored: %s", text, f.unclear)
		case text == "" || strings.HasPrefix(text, "sha256:") || strings.Contains(text, "<none>"):
			l.pass(f.line, cmp.Or(text, "an image"), "it has no name")
		case strings.Contains(text, "{{") || strings.Contains(text, "$"):
			l.reject(f.line, "%q contains a variable: use the output of helm template or docker compose config", text)
		case strings.HasSuffix(text, ":"):
			l.reject(f.line, "%q has no tag here: use the output of helm template", strings.TrimSuffix(text, ":"))
		default:
			if strings.Contains(f.text, "$") && variableDefault.MatchString(f.text) {
				l.note(f.line, "%s is read as %s; for other values, use the output of docker compose config", f.text, text)
			}
			isOnlyFinished := f.hasFinished && (!l.seen[image] || l.finished[image])
			l.add(f.line, image)
			l.finished[image] = isOnlyFinished
		}
	}
}

// document is a part of a file.
type document struct {
	text []byte
	line int        // where it begins, from 1
	root *yaml.Node // nil if it cannot be read
}

var (
	separator = regexp.MustCompile(`(?m)^---(?:[ \t].*)?$`)
	// YAML allows neither tabs that indent nor the fences of Markdown, but people paste both.
	tabs          = regexp.MustCompile(`(?m)^\t+`)
	markdownFence = regexp.MustCompile("(?m)^```.*$")
)

func spaces(tabs []byte) []byte { return bytes.Repeat([]byte("  "), len(tabs)) }

// splitDocuments returns the documents of a file. One that cannot be read spoils no other.
func splitDocuments(text []byte) (all []document) {
	if first := bytes.TrimSpace(text); len(first) > 0 && (first[0] == '{' || first[0] == '[') {
		if all = jsonDocuments(text); all != nil {
			return all
		}
	}
	from, line := 0, 1
	add := func(to int) {
		d := document{text[from:to], line, &yaml.Node{}}
		if yaml.Unmarshal(d.text, d.root) != nil && yaml.Unmarshal(tabs.ReplaceAllFunc(d.text, spaces), d.root) != nil {
			d.root = nil
		}
		all, from = append(all, d), to
		line += bytes.Count(d.text, []byte("\n"))
	}
	for _, at := range separator.FindAllIndex(text, -1) {
		add(at[0])
	}
	add(len(text))
	return all
}
