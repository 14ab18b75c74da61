package rig

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/tidepool-oci/tidepool/bench/netns"
)

// Table is a Markdown table that is written row by row, so that a long run shows its results as they come.
type Table struct{ w io.Writer }

// NewTable writes the header of a table.
func NewTable(w io.Writer, columns ...string) Table {
	t := Table{w}
	t.Row(columns...)
	t.Row(slices.Repeat([]string{"---"}, len(columns))...)
	return t
}

// Row writes a row.
func (t Table) Row(cells ...string) { netns.Row(t.w, cells...) }

// Rowf writes a row from a format in which " | " separates the cells.
func (t Table) Rowf(format string, args ...any) { t.Row(fmt.Sprintf(format, args...)) }

// Milliseconds converts a duration for a report.
func Milliseconds(d time.Duration) float64 { return float64(d.Microseconds()) / 1000 }

// Percentile returns the sample that has p percent of the samples below it, for p under 100. It returns zero if there are none.
func Percentile[T float64 | time.Duration](samples []T, p int) T {
	if len(samples) == 0 {
		return 0
	}
	return slices.Sorted(slices.Values(samples))[len(samples)*p/100]
}

// Profile records processes with perf into a file, until stop is called.
func Profile(file string, pids ...int) (stop func() error, err error) {
	perf, err := Installed("perf")
	if err != nil {
		return nil, err
	}
	if err := os.MkdirAll(filepath.Dir(file), 0o700); err != nil {
		return nil, err
	}
	var list []string
	for _, pid := range pids {
		list = append(list, strconv.Itoa(pid))
	}
	cmd := exec.Command(perf, "record", "-q", "-F", "4999", "-g", "-o", file, "-p", strings.Join(list, ","))
	return func() error {
		err := errors.Join(cmd.Process.Signal(os.Interrupt), cmd.Wait())
		if _, exited := errors.AsType[*exec.ExitError](err); exited {
			return nil // perf exits with the signal that it was sent
		}
		return err
	}, cmd.Start()
}
