package monitor

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/cli"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/health"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/setup"
)

// The status is repeated every two seconds. Each one is a request to all members, so a large cluster is asked less often.
const watchEvery, watchEveryPerMember = 2 * time.Second, 30 * time.Millisecond

func statusCmd() *cobra.Command {
	cmd := &cobra.Command{
		Use:        "status",
		SuggestFor: []string{"info", "top", "ps", "df"},
		Aliases:    []string{"stats"},
		Short:      "Show hit rates, savings, disk usage, upstreams and rate limits",
		Long: "Show the status of a running server: where responses came from, what the cache has saved at upstreams, disk and memory usage, the " +
			"health of upstreams, what remains of their rate limits, and who has spent them. The command queries the admin listener.\n\n" +
			"It begins with the server's health and its problems. A terminal gets a summary above the details, and a pipe gets plain tables with " +
			"exact times.",
		Example: "  tidepool status\n  tidepool status --watch --server http://tidepool.corp:5001\n  tidepool status --output json",
		Args:    cobra.NoArgs,
	}
	find, asJSON := cli.AdminFlags(cmd), cli.OutputFlags(cmd)
	watch := cmd.Flags().Bool("watch", false, fmt.Sprintf("refresh every %v until Ctrl-C; with JSON, print one line each time", watchEvery))
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		t, err := find()
		if err != nil {
			return err
		}
		v := view{there: t, out: cmd.OutOrStdout(), trouble: cmd.ErrOrStderr(), json: *asJSON}
		v.redraw, v.colour, v.height = cli.OnTerminal(v.out) && !*asJSON, cli.InColor(v.out), func() int { return cli.LinesOf(v.out) }
		if *watch {
			return v.watch(cmd.Context())
		}
		return v.once(cmd.Context())
	}
	return cmd
}

// view shows the status of a tidepool.
type view struct {
	there        *cli.AdminClient
	out, trouble io.Writer
	json         bool       // the document itself
	redraw       bool       // in the place of what was shown before
	height       func() int // of what it is drawn on, in lines; 0: not known
	colour       bool
}

func (v view) once(ctx context.Context) error {
	s, raw, err := v.read(ctx)
	if err != nil {
		return err
	}
	if v.json {
		return cli.PrintJSON(v.out, raw)
	}
	return v.screen(v.out, s)
}

// screen writes a status as text to out, in the form for v.out. It includes what is wrong with clients of this machine.
func (v view) screen(out io.Writer, s health.Status) error {
	if s.Problems == nil {
		return errors.New("the server is too old to list its problems: upgrade it, or use its own binary")
	}
	if terminal, ok := cli.TerminalOf(v.out); ok {
		terminal.Writer = out
		return overview{s, setup.Installed("/")}.write(terminal, v.colour)
	}
	if err := screen(out, s, v.colour); err != nil {
		return err
	}
	return clientsHere(out, setup.Installed("/"), v.colour)
}

func (v view) read(ctx context.Context) (s health.Status, raw json.RawMessage, err error) {
	raw, err = v.there.Call(ctx, http.MethodGet, "/api/v1/status", nil, &s)
	return s, raw, err
}

// watch shows the status until ctx ends, also while the tidepool restarts.
func (v view) watch(ctx context.Context) error {
	tick := time.NewTicker(watchEvery)
	defer tick.Stop()
	for first := true; ; first = false {
		s, raw, err := v.read(ctx)
		switch {
		case ctx.Err() != nil:
			return nil
		case err != nil && first:
			return err
		case err != nil:
			v.missing(err)
		default:
			if err := v.show(s, raw); err != nil {
				return err
			}
			if s.Cluster != nil {
				tick.Reset(max(watchEvery, watchEveryPerMember*time.Duration(len(s.Cluster.Members))))
			}
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return nil
		}
	}
}

// missing shows that there is no new status, and why.
func (v view) missing(err error) {
	text := "tidepool: " + err.Error() + "\n"
	if v.redraw {
		_, _ = io.WriteString(v.out, v.inPlace(text)) // the next one shows whether out still takes anything
		return
	}
	_, _ = io.WriteString(v.trouble, text) // what cannot be said is no reason to end
}

func (v view) show(s health.Status, raw json.RawMessage) error {
	var b bytes.Buffer
	if v.json {
		if err := json.Compact(&b, raw); err != nil {
			return err
		}
		b.WriteByte('\n')
	} else if err := v.screen(&b, s); err != nil {
		return err
	}
	text := b.String()
	if v.redraw {
		text = v.inPlace(text)
	} else if !v.json {
		text += "\n"
	}
	_, err := io.WriteString(v.out, text)
	return err
}

// inPlace returns text with codes that replace the terminal's content line by line, without flickering or scrolling.
func (v view) inPlace(text string) string {
	const home, restOfLine, below = "\x1b[H", "\x1b[K", "\x1b[J"
	const wrapNot, wrap = "\x1b[?7l", "\x1b[?7h"
	lines := strings.SplitAfter(text, "\n")
	if room := v.height() - 1; room > 0 && len(lines) > room { // the last line is the cursor's
		lines = lines[:room]
	}
	return wrapNot + home + strings.ReplaceAll(strings.Join(lines, ""), "\n", restOfLine+"\n") + below + wrap
}
