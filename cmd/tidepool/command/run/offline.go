package run

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/cli"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/upstreams"
)

func offlineCmd() *cobra.Command {
	cmd := &cobra.Command{
		Use:        "offline [on|off] [UPSTREAM]",
		SuggestFor: []string{"online"},
		Short:      "Stop or resume all requests to upstreams, or to one",
		Long: `Switch offline mode on or off, for all upstreams or for one, on all cluster members. Without an argument, show the current state.

In offline mode tidepool opens no connection to an upstream. It serves what is cached, and responds to everything else with 404. A restart ends
the setting, and a reload ends offline off; to make it permanent, set offline in the configuration.

The exit code is 3 if a member did not confirm the change.`,
		Example:   "  tidepool offline on\n  tidepool offline off ghcr.io\n  tidepool offline",
		ValidArgs: []string{"on", "off"},
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) > 2 || len(args) > 0 && args[0] != "on" && args[0] != "off" {
				return errors.New("specify on or off, and optionally one upstream, as in tidepool offline on ghcr.io")
			}
			return nil
		},
	}
	find, asJSON, here := cli.AdminFlags(cmd), cli.OutputFlags(cmd), cli.HereFlag(cmd, "only on this cluster member")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		t, err := find()
		if err != nil {
			return err
		}
		method, path, body := http.MethodGet, "/api/v1/offline", any(nil)
		if len(args) > 0 {
			method, body = http.MethodPut, map[string]bool{"offline": args[0] == "on"}
		}
		if len(args) > 1 {
			path += "/" + url.PathEscape(args[1])
		}
		var mode upstreams.OfflineMode
		raw, err := t.Call(cmd.Context(), method, cli.PathFor(path, *here), body, &mode)
		switch {
		case err != nil:
			return err
		case *asJSON:
			err = cli.PrintJSON(cmd.OutOrStdout(), raw)
		default:
			err = showOffline(cmd.OutOrStdout(), mode)
		}
		if err == nil && len(args) > 0 && len(mode.Silent) > 0 {
			err = cli.Partial(fmt.Errorf("not confirmed by %s: repeat the command later", cli.Printable(strings.Join(mode.Silent, ", "))))
		}
		return err
	}
	return cmd
}

func showOffline(out io.Writer, mode upstreams.OfflineMode) error {
	single := slices.DeleteFunc(slices.Sorted(maps.Keys(mode.Upstreams)), func(name string) bool { return !mode.Upstreams[name] })
	lines := cli.NewTable(out)
	switch {
	case mode.Offline:
		lines.Row("Offline mode is on for all upstreams. To end it: tidepool offline off")
	case len(single) > 0:
		lines.Row("Offline mode is on for " + strings.Join(single, ", ") + ". To end it: tidepool offline off UPSTREAM")
	default:
		lines.Row("Offline mode is off.")
	}
	if len(mode.Differ) > 0 {
		lines.Row("Members with a different setting: " + strings.Join(mode.Differ, ", "))
	}
	if len(mode.Silent) > 0 {
		lines.Row("Members that did not respond: " + strings.Join(mode.Silent, ", "))
	}
	return lines.Flush()
}
