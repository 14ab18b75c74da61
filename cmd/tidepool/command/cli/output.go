package cli

import (
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/pins"
)

// Columns aligns text with tabs, when it is flushed.
func Columns(out io.Writer) *tabwriter.Writer { return tabwriter.NewWriter(out, 0, 0, 2, ' ', 0) }

// Minute formats a time in UTC, without seconds.
func Minute(t time.Time) string { return t.UTC().Format("2006-01-02 15:04") }

// ShortDigest returns as much of a digest as docker shows.
func ShortDigest(d string) string { return d[:min(len("sha256:")+12, len(d))] }

// Count returns a number with its noun, such as "1 image" or "2 images".
func Count(n int, what string) string {
	if n == 1 {
		return "1 " + what
	}
	return fmt.Sprintf("%d %ss", n, what)
}

// ShellWord quotes an argument for a shell, if it needs that.
var ShellWord = feature.ShellWord

// CostLine says what an order will spend at a registry, and whether that much is left.
func CostLine(c pins.WarmCost) string {
	text := fmt.Sprintf("%s: this costs %s, plus one for each new signature", Printable(c.Registry), Count(c.Pulls, "pull"))
	if c.Limit == 0 {
		return text
	}
	text += fmt.Sprintf("; %d of %d are left", c.Remaining, c.Limit)
	if usable := max(0, c.Remaining-c.Reserve); c.Pulls > usable {
		text += fmt.Sprintf(", so it stops at the reserve after %d (--platform lowers the cost)", usable)
	}
	return text
}

// OrDefaults describes where the configuration came from.
func OrDefaults(file string) string {
	if file == "" {
		return "no file, defaults only"
	}
	return file
}

// Escaping passes whole texts or JSON documents through content.Escape.
type Escaping struct{ To io.Writer }

func (e Escaping) Write(text []byte) (int, error) {
	if _, err := e.To.Write(content.Escape(text)); err != nil {
		return 0, err
	}
	return len(text), nil
}

// PrintJSON writes one document.
func PrintJSON(w io.Writer, v any) error {
	e := json.NewEncoder(Escaping{w})
	e.SetIndent("", "  ")
	e.SetEscapeHTML(false)
	return e.Encode(v)
}

// Reflow wraps the paragraphs of a text at a width. Indented paragraphs are examples, and keep their lines.
func Reflow(text string, width int) string {
	paragraphs := strings.Split(strings.TrimSpace(text), "\n\n")
	for i, paragraph := range paragraphs {
		if strings.HasPrefix(paragraph, " ") || strings.HasPrefix(paragraph, "\t") {
			continue
		}
		lines := []string{""}
		for word := range strings.FieldsSeq(paragraph) {
			if last := &lines[len(lines)-1]; *last == "" || len(*last)+1+len(word) <= width {
				*last = strings.TrimPrefix(*last+" "+word, " ")
			} else {
				lines = append(lines, word)
			}
		}
		paragraphs[i] = strings.Join(lines, "\n")
	}
	return strings.Join(paragraphs, "\n\n")
}

// WrapLines breaks the lines of a text that are wider than width at spaces, by inserting lineBreak: a newline with what ends a broken line
// and what indents the next. A word that is too long stays whole, and so does everything if width is 0.
func WrapLines(text string, width int, lineBreak string) string {
	mark, indent, _ := strings.Cut(lineBreak, "\n")
	var out strings.Builder
	for line := range strings.Lines(text) {
		for width > len(mark) && widthOf(strings.TrimSuffix(line, "\n")) > width {
			end := strings.LastIndexByte(string([]rune(line)[:width-len(mark)+1]), ' ')
			head := strings.TrimRight(line[:max(end, 0)], " ")
			if head == "" {
				break
			}
			out.WriteString(head + mark + "\n")
			line = indent + strings.TrimLeft(line[end:], " ")
		}
		out.WriteString(line)
	}
	return out.String()
}

// Positive converts a size, treating a negative one as zero.
func Positive(n int64) uint64 { return uint64(max(0, n)) }

// Size formats a number of bytes.
func Size(n int64) string { return humanize.IBytes(uint64(max(0, n))) }
