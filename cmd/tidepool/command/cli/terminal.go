package cli

import (
	"bufio"
	"cmp"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/server"
)

// Terminal is output that a person reads, unlike that to a pipe or a file.
type Terminal struct {
	io.Writer
	Width int       // in columns
	Now   time.Time // that times are relative to
}

// TerminalOf returns w as a Terminal, if it is one.
func TerminalOf(w io.Writer) (Terminal, bool) {
	if t, ok := w.(Terminal); ok {
		return t, true
	}
	if !OnTerminal(w) {
		return Terminal{}, false
	}
	return Terminal{w, cmp.Or(ColumnsOf(w), 80), time.Now()}, true // docker exec -t sets the size only after the start
}

// OnTerminal reports whether w is a terminal that can be drawn on.
func OnTerminal(w io.Writer) bool {
	f, ok := w.(*os.File)
	return ok && term.IsTerminal(int(f.Fd())) && os.Getenv("TERM") != "dumb"
}

// InColor reports whether output to w may have colours (no-color.org).
func InColor(w io.Writer) bool { return OnTerminal(w) && os.Getenv("NO_COLOR") == "" }

// LinesOf returns the number of lines of the terminal w; 0: unknown.
func LinesOf(w io.Writer) int {
	_, lines := sizeOf(w)
	return lines
}

// ColumnsOf returns the width of the terminal w; 0: unknown.
func ColumnsOf(w io.Writer) int {
	columns, _ := sizeOf(w)
	return columns
}

func sizeOf(w io.Writer) (columns, lines int) {
	if t, ok := w.(Terminal); ok {
		return t.Width, 0
	}
	if f, ok := w.(*os.File); ok {
		if columns, lines, err := term.GetSize(int(f.Fd())); err == nil {
			return columns, lines
		}
	}
	return 0, 0
}

// Printable returns a foreign text without control characters.
var Printable = server.Printable

// CanAnswer reports whether in is a terminal.
func CanAnswer(in io.Reader) bool {
	f, ok := in.(*os.File)
	return ok && term.IsTerminal(int(f.Fd()))
}

// Agrees asks a question on the terminal.
func Agrees(cmd *cobra.Command, question string) (bool, error) {
	fmt.Fprint(cmd.ErrOrStderr(), question+" [y/N] ")
	answer, err := bufio.NewReader(cmd.InOrStdin()).ReadString('\n')
	if err != nil && err != io.EOF {
		return false, err
	}
	answer = strings.ToLower(strings.TrimSpace(answer))
	return answer == "y" || answer == "yes", nil
}
