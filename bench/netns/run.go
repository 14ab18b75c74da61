package netns

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/test/programtest"
)

// Bench is a program that measures.
type Bench struct {
	Name    string
	Options *Options
	Build   bool // it needs a tidepool
}

// Main measures by run, and ends the process if that fails. It builds tidepool where its modules can be fetched, and
// measures where nothing disturbs: in a network of its own, if there can be one.
func (b Bench) Main(run func(context.Context) error) {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	context.AfterFunc(ctx, stop) // a second signal ends the process at once
	err := b.start(ctx, run)
	stop()
	if err != nil {
		b.fail(1, err)
	}
}

func (b Bench) start(ctx context.Context, run func(context.Context) error) (err error) {
	if b.Options.Dir, err = os.MkdirTemp(b.Options.Dir, b.Name+"-"); err != nil {
		return err
	}
	defer b.remove(b.Options.Dir)
	if b.Options.Inside {
		if err := Furnish(); err != nil {
			return err
		}
		return run(ctx)
	}
	args := slices.Clone(os.Args[1:])
	if b.Options.Binary == "" && b.Build {
		b.Options.Binary = filepath.Join(b.Options.Dir, "tidepool")
		if err := programtest.Build(ctx, b.Options.Binary); err != nil {
			return err
		}
		args = append(args, "-tidepool", b.Options.Binary)
	}
	entered, err := Enclose(ctx, append(args, "-dir", b.Options.Dir, "-inside"))
	if entered {
		return err
	}
	fmt.Fprintf(os.Stderr, "%s: %v\n", b.Name, err)
	return run(ctx)
}

// remove removes the servers' data. That can take minutes, in which the program would seem to hang.
func (b Bench) remove(dir string) {
	note := time.AfterFunc(3*time.Second, func() { fmt.Fprintf(os.Stderr, "%s: removing %s\n", b.Name, dir) })
	defer note.Stop()
	if err := os.RemoveAll(dir); err != nil {
		fmt.Fprintf(os.Stderr, "%s: %v\n", b.Name, err)
	}
}

// Misused ends the process that was called with what it cannot make sense of.
func (b Bench) Misused(err error) { b.fail(2, err) }

func (b Bench) fail(code int, err error) {
	fmt.Fprintf(os.Stderr, "%s: %v\n", b.Name, err)
	os.Exit(code)
}

// Deliver prints a report, as a table or as JSON, and writes the table to a file where one is named.
func Deliver(report any, table func(io.Writer), format, file string) error {
	if file != "" {
		var page strings.Builder
		table(&page)
		if err := os.WriteFile(file, []byte(page.String()), 0o644); err != nil {
			return err
		}
	}
	if format == "json" {
		e := json.NewEncoder(os.Stdout)
		e.SetIndent("", "  ")
		return e.Encode(report)
	}
	table(os.Stdout)
	return nil
}

// Row writes a row of a Markdown table.
func Row(w io.Writer, cells ...string) { fmt.Fprintf(w, "| %s |\n", strings.Join(cells, " | ")) }
