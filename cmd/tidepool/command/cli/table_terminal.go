package cli

import (
	"cmp"
	"slices"
	"strings"
	"unicode/utf8"
)

const (
	columnGap = 2
	indent    = "  " // of a line that belongs to the row above
	// A column is wrapped only if it is wider than narrowText, and keeps words of up to longWord characters on one line while it can.
	narrowText = 24
	longWord   = 40
)

// layOut returns rows as lines that fit the terminal.
func (t Terminal) layOut(rows []tableRow, optional []string) string {
	var out strings.Builder
	for len(rows) > 0 {
		n := slices.IndexFunc(rows, func(r tableRow) bool { return len(r.cells) < 2 })
		switch {
		case n < 0:
			n = len(rows)
		case n == 0:
			t.writeText(&out, rows[0])
			rows = rows[1:]
			continue
		}
		t.writeColumns(&out, rows[:n], optional)
		rows = rows[n:]
	}
	return out.String()
}

// writeText writes a row without columns. The terminal wraps a word that is too long, so that it can still be copied in one piece.
func (t Terminal) writeText(out *strings.Builder, row tableRow) {
	text := ""
	if len(row.cells) > 0 {
		text = exactText(row.cells[0])
	}
	for line := range strings.SplitSeq(Reflow(text, t.Width), "\n") {
		out.WriteString(styled(row.style, line) + "\n")
	}
}

// column is a column of a table on a terminal.
type column struct {
	cells    []string // by row, the header first
	width    int
	minWidth int // below this, it is hard to read
}

// filled returns how many rows below the first have text in the column.
func (c column) filled() (n int) {
	for _, text := range c.cells[1:] {
		if text != "" {
			n++
		}
	}
	return n
}

func (c column) hasHeader() bool {
	return c.cells[0] == strings.ToUpper(c.cells[0]) && len(c.cells) > 1
}

func (c column) hasOnlyAHeader() bool { return c.hasHeader() && c.filled() == 0 }

// totalWidth adds up a width of each column, and the gaps.
func totalWidth(columns []column, of func(column) int) int {
	sum := -columnGap
	for _, c := range columns {
		sum += of(c) + columnGap
	}
	return sum
}

func currentWidth(c column) int { return c.width }

func (t Terminal) writeColumns(out *strings.Builder, rows []tableRow, optional []string) {
	columns, notes := splitNotes(slices.DeleteFunc(t.columnsOf(rows), column.hasOnlyAHeader), t.Width)
	columns, hidden := fit(columns, optional, t.Width)
	for i, row := range rows {
		writeRow(out, columns, i, row.style)
		if i > 0 && notes != nil && notes[i] != "" {
			for _, line := range wrap(notes[i], max(1, t.Width-len(indent))) {
				out.WriteString(indent + styled(row.style, line) + "\n")
			}
		}
	}
	if len(hidden) > 0 {
		t.writeText(out, tableRow{cells: []any{"(a wider terminal or a pipe also shows " + strings.Join(hidden, ", ") + ")"}})
	}
}

// splitNotes takes a last column that few rows use out of a table that is too wide. Its cells go below their rows, and leave their room to
// the other columns.
func splitNotes(columns []column, width int) (_ []column, notes []string) {
	if totalWidth(columns, currentWidth) <= width {
		return columns, nil
	}
	last := columns[len(columns)-1]
	if !last.hasHeader() || 2*last.filled() >= len(last.cells) {
		return columns, nil
	}
	return columns[:len(columns)-1], last.cells
}

func writeRow(out *strings.Builder, columns []column, row int, style string) {
	wrapped := make([][]string, len(columns))
	height := 0
	for k, c := range columns {
		wrapped[k] = wrap(c.cells[row], c.width)
		height = max(height, len(wrapped[k]))
	}
	for n := range height {
		line := ""
		for k, c := range columns {
			text := ""
			if n < len(wrapped[k]) {
				text = wrapped[k][n]
			}
			if k < len(columns)-1 {
				line += text + strings.Repeat(" ", max(0, c.width+columnGap-widthOf(text)))
			} else if text != "" {
				line += styled(style, text)
			}
		}
		out.WriteString(strings.TrimRight(line, " ") + "\n")
	}
}

func (t Terminal) columnsOf(rows []tableRow) (columns []column) {
	for i, row := range rows {
		for k, cell := range row.cells {
			if k == len(columns) {
				columns = append(columns, column{cells: make([]string, len(rows))})
			}
			c := &columns[k]
			text := t.brief(cell)
			c.cells[i] = text
			c.width = max(c.width, widthOf(text))
			c.minWidth = max(c.minWidth, min(widthOf(text), narrowText))
			for word := range strings.FieldsSeq(text) {
				c.minWidth = max(c.minWidth, min(widthOf(word), longWord))
			}
		}
	}
	return columns
}

// fit leaves out optional columns that have no room, and then narrows the widest ones. It returns the headers that it left out.
func fit(columns []column, optional []string, width int) (_ []column, hidden []string) {
	for _, header := range optional {
		i := slices.IndexFunc(columns, func(c column) bool { return c.cells[0] == header })
		if i >= 0 && totalWidth(columns, func(c column) int { return c.minWidth }) > width {
			columns = slices.Delete(columns, i, i+1)
			hidden = append(hidden, header)
		}
	}
	for excess := totalWidth(columns, currentWidth) - width; excess > 0; excess-- {
		c := &columns[widest(columns)]
		c.width = max(1, c.width-1)
	}
	return columns, hidden
}

// widest returns the widest column among those that have room to spare, or else among all.
func widest(columns []column) (best int) {
	for i, c := range columns {
		spares, bestSpares := c.width > c.minWidth, columns[best].width > columns[best].minWidth
		if spares && !bestSpares || spares == bestSpares && c.width > columns[best].width {
			best = i
		}
	}
	return best
}

// wrap breaks a cell into lines: between words, or else between the parts of an image's name. Nothing is cut off.
func wrap(text string, width int) (lines []string) {
	prefix := ""
	for widthOf(prefix+text) > width {
		head := string([]rune(text)[:width-len(prefix)])
		end := strings.LastIndexByte(text[:len(head)+1], ' ')
		isInWord := end <= 0
		if isInWord {
			end = cmp.Or(strings.LastIndexAny(head, "/@")+1, len(head))
		}
		lines = append(lines, prefix+strings.TrimRight(text[:end], " "))
		text = strings.TrimLeft(text[end:], " ")
		prefix = ""
		if isInWord && width > 2*len(indent) {
			prefix = indent
		}
	}
	return append(lines, prefix+text)
}

func widthOf(text string) int { return utf8.RuneCountInString(text) }
