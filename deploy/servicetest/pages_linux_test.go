package servicetest

import (
	"regexp"
	"strings"
	"testing"

	"github.com/tidepool-oci/tidepool/docs"
)

// section is the text below a heading of the manual, up to the next heading.
type section struct {
	*testing.T
	name, text string
}

var (
	subheading = regexp.MustCompile(`(?m)^##+ `)
	codeBlock  = regexp.MustCompile("(?ms)^```(\\w*)\n(.*?)^```$")
)

func manualPage(t *testing.T, page string) string {
	t.Helper()
	text, err := docs.Pages.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func manualSection(t *testing.T, page, heading string) section {
	t.Helper()
	for _, part := range subheading.Split(manualPage(t, page), -1) {
		if text, found := strings.CutPrefix(part, heading+"\n"); found {
			return section{t, "docs/" + page + ", " + heading, text}
		}
	}
	t.Fatalf("docs/%s should have a section %q", page, heading)
	return section{}
}

// blocks returns the code blocks in a language.
func (s section) blocks(language string) (texts []string) {
	for _, block := range codeBlock.FindAllStringSubmatch(s.text, -1) {
		if block[1] == language {
			texts = append(texts, block[2])
		}
	}
	return texts
}

func (s section) exactly(count int, language string) []string {
	s.Helper()
	texts := s.blocks(language)
	if len(texts) != count {
		s.Fatalf("%s: want %d blocks of %s, got %d", s.name, count, language, len(texts))
	}
	return texts
}

func (s section) onlyBlock(language string) string {
	s.Helper()
	return s.exactly(1, language)[0]
}

// command returns the inline code that begins with a text.
func (s section) command(beginning string) string {
	s.Helper()
	_, rest, found := strings.Cut(s.text, "`"+beginning)
	if !found {
		s.Fatalf("%s: want a command that begins with %q", s.name, beginning)
	}
	rest, _, _ = strings.Cut(rest, "`")
	return beginning + rest
}

// follow does what a section says: it runs the commands, and adds and applies the keys.
func (m *machine) follow(page, heading string) {
	m.Helper()
	for _, block := range codeBlock.FindAllStringSubmatch(manualSection(m.T, page, heading).text, -1) {
		switch language, text := block[1], block[2]; language {
		case "sh":
			m.run(text)
		case "yaml":
			m.configure(text)
			m.run(m.applyCommands())
		default:
			m.Fatalf("docs/%s, %s: this test cannot follow a block of %q", page, heading, language)
		}
	}
}

func (m *machine) applyCommands() string {
	m.Helper()
	return manualSection(m.T, "service.md", "Change the configuration").onlyBlock("sh")
}
