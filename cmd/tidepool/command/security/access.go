package security

import (
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/cli"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/guard"
	"github.com/tidepool-oci/tidepool/proxy/access"
)

func accessCmd() *cobra.Command {
	cmd := &cobra.Command{Use: "access", Short: "Check what the access rules allow", Args: cli.NoArguments, RunE: cli.ChooseOne}
	cmd.AddCommand(accessCheckCmd())
	return cmd
}

func accessCheckCmd() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "check WHO ACTION [IMAGE]",
		Short: "Check whether a client has a permission, and show the rule that decides",
		Long: `Check whether a client has a permission, and show the rule that decides. The command evaluates this host's configuration and sends no
request.

WHO is a username, anyone, or an identity as written in a rule: token:ci, certificate:node-1.corp, network:10.1.2.3 or
issuer:github?repository=acme/app. ACTION is pull, push, delete or admin.

The exit code is 1 if the action is denied.`,
		Example: "  tidepool access check ann pull docker.io/team/app\n  tidepool access check anyone push alpine",
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) < 2 || len(args) > 3 {
				return errors.New("specify an identity, an action and an image, as in tidepool access check ann pull alpine:3")
			}
			return nil
		},
	}
	load, asJSON := cli.ConfigFlags(cmd, "config"), cli.OutputFlags(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		var action access.Action
		if err := action.UnmarshalText([]byte(args[1])); err != nil {
			return cli.Misuse(err)
		}
		cfg, err := load()
		if err != nil {
			return err
		}
		answer, err := guard.CheckAccess(cfg.Config, clusterRevocations(cmd, cfg), args[0], action, strings.Join(args[2:], ""))
		if err != nil {
			return cli.Misuse(err)
		}
		switch {
		case *asJSON:
			err = cli.PrintJSON(cmd.OutOrStdout(), answer)
		case answer.Allowed:
			_, err = fmt.Fprintln(cmd.OutOrStdout(), "yes:", answer.Reason)
		}
		if err == nil && !answer.Allowed {
			err = errors.New("no: " + answer.Reason)
		}
		return err
	}
	return cmd
}
