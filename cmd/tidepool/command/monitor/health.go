package monitor

import (
	"fmt"
	"net/http"

	"github.com/spf13/cobra"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/cli"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/config"
)

func healthCmd() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "health",
		Short: "Check whether the server is ready, for health probes",
		Long: `Exit with 0 if the running server is ready to serve clients, and with 1 if not.

With --live, also exit with 0 while the server is starting or draining its last requests. An exit code of 1 then means that the process must be
restarted.`,
		Args: cobra.NoArgs,
	}
	find := cli.ListenerFlags(cmd, func(cfg config.Config) config.Address {
		if cfg.Admin == config.Off {
			return cfg.Metrics
		}
		return cfg.Admin
	})
	live := cmd.Flags().Bool("live", false, "only check whether the process responds")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		t, err := find()
		if err != nil {
			return err
		}
		path := "/readyz"
		if *live {
			path = "/livez"
		}
		status, reply, err := t.Ask(cmd.Context(), http.MethodGet, path, nil)
		if err == nil && status != http.StatusOK {
			err = fmt.Errorf("%s%s: %s: %s", t.URL, path, cli.StatusText(status), cli.Reason(reply))
		}
		if err == nil {
			_, err = fmt.Fprintln(cmd.OutOrStdout(), "ok")
		}
		return err
	}
	return cmd
}
