package cli

import (
	"fmt"
	"io"
	"strings"
	"time"
)

// Table writes rows in columns when it is flushed. A pipe gets every cell as it is. A terminal gets short digests and relative times, in
// columns that fit its width. A row of one cell is a line of text, and ends the columns above it.
type Table struct {
	out      io.Writer
	head     []any // nil: it has been added
	rows     []tableRow
	optional []string
}

type tableRow struct {
	cells []any
	style string // the escape code for the last cell
}

// NewTable returns a table with these column headers. Without a row it writes nothing, not even those.
func NewTable(out io.Writer, head ...any) *Table { return &Table{out: out, head: head} }

// Optional names the headers of columns that a narrow terminal may leave out, the least important first.
func (t *Table) Optional(headers ...string) *Table {
	t.optional = append(t.optional, headers...)
	return t
}

// Row adds cells, which may have foreign text.
func (t *Table) Row(cells ...any) { t.StyledRow("", cells...) }

// StyledRow is Row with an escape code, such as a color, for the last cell.
func (t *Table) StyledRow(style string, cells ...any) {
	if t.head != nil {
		t.rows = append(t.rows, tableRow{cells: t.head})
		t.head = nil
	}
	t.rows = append(t.rows, tableRow{cells, style})
}

// Flush writes the rows.
func (t *Table) Flush() error {
	rows := t.rows
	t.rows = nil
	if terminal, ok := TerminalOf(t.out); ok {
		_, err := io.WriteString(terminal, terminal.layOut(rows, t.optional))
		return err
	}
	columns := Columns(t.out)
	for _, row := range rows {
		texts := make([]string, len(row.cells))
		for i, cell := range row.cells {
			texts[i] = exactText(cell)
		}
		if len(texts) > 0 {
			texts[len(texts)-1] = styled(row.style, texts[len(texts)-1]) // in another cell, the codes would count as width
		}
		fmt.Fprintln(columns, strings.Join(texts, "\t")) // Flush reports an error
	}
	return columns.Flush()
}

// Day is a cell for a time of which a pipe gets only the date. Of a time.Time, it gets the minute.
type Day time.Time

// Verbatim is a cell whose digests and times stay as they are on a terminal too.
type Verbatim string

func exactText(cell any) string {
	switch c := cell.(type) {
	case time.Time:
		return Minute(c)
	case Day:
		return time.Time(c).UTC().Format(time.DateOnly)
	}
	return Printable(fmt.Sprint(cell))
}

func styled(style, text string) string {
	if style == "" {
		return text
	}
	return style + text + "\x1b[0m"
}
