package cli

import (
	"slices"
	"strings"
	"unicode/utf8"
)

const (
	columnGap = 2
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

func (c column) hasOnlyAHeader() bool {
	isHeader := c.cells[0] == strings.ToUpper(c.cells[0]) && len(c.cells) > 1
	return isHeader && !slices.ContainsFunc(c.cells[1:], func(text string) bool { return text != "" })
}

func (t Terminal) writeColumns(out *strings.Builder, rows []tableRow, optional []string) {
	columns, hidden := fit(t.columnsOf(rows), optional, t.Width)
	for i, row := range rows {
		wrapped := make([][]string, len(columns))
		height := 0
		for k, c := range columns {
			wrapped[k] = wrap(c.cells[i], c.width)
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
					line += styled(row.style, text)
				}
			}
			out.WriteString(strings.TrimRight(line, " ") + "\n")
		}
	}
	if len(hidden) > 0 {
		t.writeText(out, tableRow{cells: []any{"(a wider terminal or a pipe also shows " + strings.Join(hidden, ", ") + ")"}})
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

// fit leaves out empty columns and optional ones that have no room, and then narrows the widest. It returns the headers of those that had
// no room.
func fit(columns []column, optional []string, width int) (_ []column, hidden []string) {
	columns = slices.DeleteFunc(columns, column.hasOnlyAHeader)
	total := func(of func(column) int) int {
		sum := -columnGap
		for _, c := range columns {
			sum += of(c) + columnGap
		}
		return sum
	}
	for _, header := range optional {
		i := slices.IndexFunc(columns, func(c column) bool { return c.cells[0] == header })
		if i >= 0 && total(func(c column) int { return c.minWidth }) > width {
			columns = slices.Delete(columns, i, i+1)
			hidden = append(hidden, header)
		}
	}
	for excess := total(func(c column) int { return c.width }) - width; excess > 0; excess-- {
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
	for widthOf(text) > width {
		head := string([]rune(text)[:width])
		end := strings.LastIndexByte(text[:len(head)+1], ' ')
		if end <= 0 {
			end = strings.LastIndexAny(head, "/@") + 1
		}
		if end == 0 {
			end = len(head)
		}
		lines = append(lines, strings.TrimRight(text[:end], " "))
		text = strings.TrimLeft(text[end:], " ")
	}
	return append(lines, text)
}

func widthOf(text string) int { return utf8.RuneCountInString(text) }
