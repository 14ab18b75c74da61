package monitor

import (
	"io"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/cli"
)

// severity is the importance of a line, and its colour.
type severity string

const (
	plainly severity = ""
	heading severity = "\x1b[1m"  // bold
	good    severity = "\x1b[32m" // green
	fair    severity = "\x1b[33m" // yellow: clients are served, but not as ever
	bad     severity = "\x1b[31m" // red
)

// page collects tables with an empty line between them.
type page struct {
	rows     *[]pageRow
	terminal *cli.Terminal // nil: the page is for a pipe
}

type pageRow struct {
	severity severity
	cells    []any
}

// newPage returns an empty page for out.
func newPage(out io.Writer) page {
	p := page{rows: new([]pageRow)}
	if terminal, ok := cli.TerminalOf(out); ok {
		p.terminal = &terminal
	}
	return p
}

// row adds cells, of which the last is coloured.
func (p page) row(m severity, cells ...string) {
	var values []any
	for _, c := range cells {
		if p.terminal != nil {
			c = p.terminal.Brief(c) // also in a line of text
		}
		values = append(values, c)
	}
	p.values(m, values...)
}

// values is row for cells that include times.
func (p page) values(m severity, cells ...any) { *p.rows = append(*p.rows, pageRow{m, cells}) }

// gap adds an empty line.
func (p page) gap() { p.values(plainly) }

// head begins another table.
func (p page) head(cells ...string) {
	p.gap()
	p.row(plainly, cells...)
}

// optionalColumns are left out on a narrow terminal, in this order.
var optionalColumns = []string{
	"DOWNLOADS", "RECEIVED", "REQUESTS", "WEIGHT", "BUSY", "ZONE", "DISK BUDGET", "VERSION", "USER AGENT", "PULLED BY", "SINCE",
}

func (p page) write(out io.Writer, colour bool) error {
	table := cli.NewTable(out).Optional(optionalColumns...)
	for _, r := range *p.rows {
		if colour {
			table.StyledRow(string(r.severity), r.cells...)
		} else {
			table.Row(r.cells...)
		}
	}
	return table.Flush()
}
