package monitor

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/url"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/cli"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/cli/remote"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/doctor"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/config"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/reports"
)

func doctorCmd() *cobra.Command {
	cmd := &cobra.Command{
		Use:        "doctor [IMAGE]",
		SuggestFor: []string{"trace", "diagnose"},
		Short:      "Diagnose the setup, or a pull that fails or is slow",
		Long: `Diagnose tidepool: check the configuration, the disk, the clock, certificates, the running server, each upstream with its credentials
and rate limits, and the client configuration files on this host. It connects as a client does: at access.url, with the certificate's name
checked, and with a token from the URL that the server names. The command changes nothing, and spends no pull except for IMAGE.

With IMAGE, it also follows a pull through the running server, and shows where the time of the image's last pull went, as the server measured
it: authentication, waiting for a limit, first byte, transfer from the upstream or to the client, or another member. If no client has downloaded
the image recently, the command samples up to 8 MiB of its largest layer.

With --server, it examines a server on another host or in a container: the problems that it reports, and the pull of IMAGE.

With --request, it only explains why one request failed. Every response has its ID in the X-Request-Id header, and so does the server's log.

The running server's problems are those of tidepool status and the web UI, with their level in brackets. The exit code is 1 if a finding is
marked ERROR.`,
		Example: "  tidepool doctor\n  tidepool doctor ghcr.io/org/app:1",
		Args:    cobra.MaximumNArgs(1),
	}
	registry := &remote.Flags{Flag: "server", Inspects: true, Load: sync.OnceValues(cli.ConfigFlags(cmd))}
	registry.AddAdminFlags(cmd)
	cmd.Flags().Lookup("server").Usage = "`URL` of the admin listener of a remote server (default: examine this host)"
	asJSON := cli.OutputFlags(cmd)
	request := cmd.Flags().String("request", "", "ask the running server why the request with this `ID` failed")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		cfg, loadErr := registry.Load()
		find := registry.Admin
		unreadable, isUnreadable := errors.AsType[config.UnreadableError](loadErr)
		if !cmd.Flags().Changed("server") {
			find = func() (*cli.AdminClient, error) { return localAdmin(cmd, cfg.Config, loadErr) }
		} else if isUnreadable {
			loadErr = unreadable.Without // this host's file says nothing about that server
		}
		var err error
		var found []doctor.Finding
		var timing *PullTiming
		switch {
		case *request != "":
			return explainRequest(cmd, find, *request, *asJSON)
		case loadErr != nil && isUnreadable:
			found = []doctor.Finding{{Part: "configuration", Problem: loadErr.Error(), Remedy: "or examine the running server with --server URL"}}
			if cfg.Origin("admin") != (config.Origin{}) { // by a flag or the environment
				found = append(found, runningServerFound(cmd, find)...)
			}
		case loadErr != nil:
			found = append(faultsFound(loadErr), runningServerFound(cmd, find)...)
		default:
			if found, timing, err = diagnose(cmd, cfg, registry, find, args); err != nil {
				return err
			}
		}
		if *asJSON {
			err = cli.PrintJSON(cmd.OutOrStdout(), struct {
				Schema   int              `json:"schema"`
				Findings []doctor.Finding `json:"findings"`
				Timing   *PullTiming      `json:"timing,omitempty"`
			}{1, found, timing})
		} else {
			err = showFindings(cmd.OutOrStdout(), found)
			if err == nil && timing != nil {
				err = timing.show(cmd.OutOrStdout())
			}
		}
		problems := 0
		for _, f := range byCause(found) {
			if f.Problem != "" && !f.Mild {
				problems++
			}
		}
		if err == nil && problems > 0 {
			err = errors.New("found " + cli.Count(problems, "problem"))
		}
		return err
	}
	return cmd
}

// diagnose examines the server, and times the pull of the image in args if there is one.
func diagnose(cmd *cobra.Command, cfg config.Loaded, registry *remote.Flags, find cli.AdminFinder, args []string) (
	found []doctor.Finding, timing *PullTiming, err error) {
	if cmd.Flags().Changed("server") {
		t, err := find()
		if err != nil {
			return nil, nil, err
		}
		if registry.Address, err = remote.ClientURL(cmd.Context(), t); err != nil {
			return nil, nil, err
		}
		cfg.AnyUpstream = true // this host's configuration says nothing about that server
		cfg.Offline = false
		args = completeNames(cmd.Context(), cfg, registry, args)
		found = examine(cfg, find, args).RunRemote(cmd.Context(), t.URL, registry.Address)
	} else {
		cfg.Listen = remote.FindLocal(cmd.Context(), cfg).Listen
		args = completeNames(cmd.Context(), cfg, registry, args)
		found = append(warningsFound(cfg), examine(cfg, find, args).Run(cmd.Context())...)
	}
	if len(args) == 0 {
		return found, nil, nil
	}
	measured, err := timePull(cmd.Context(), cfg, find, registry.Address, args[0])
	if err != nil {
		measured.Unknown = err.Error()
	}
	return found, &measured, nil
}

// completeNames returns images under the names that the server has for them. It leaves the others for the examination to report.
func completeNames(ctx context.Context, cfg config.Loaded, registry *remote.Flags, images []string) []string {
	if len(images) == 0 {
		return nil
	}
	src, choices, err := (&remote.Flags{Flag: "doctor", Address: registry.Address, Inspects: true}).FindEach(ctx, cfg, images, 1, false)
	if err != nil {
		return images
	}
	_ = src.Close()
	if c := choices[0]; c.Err == nil && c.One() {
		return []string{c.Refs[0].String()}
	}
	return images
}

// localAdmin returns the client for the admin listener of the server that the configuration describes.
func localAdmin(cmd *cobra.Command, cfg config.Config, loadErr error) (t *cli.AdminClient, err error) {
	if cfg.Admin == config.Off {
		return nil, cli.Misuse(errors.New("the admin listener is turned off (admin: off): search the server's log instead"))
	}
	if t, err = cli.ConfiguredAdmin(cmd, cfg, loadErr, func(cfg config.Config) config.Address { return cfg.Admin }); err != nil {
		return nil, err
	}
	t.Token, err = cli.TokenOf(cmd)
	return t, err
}

// explainRequest asks the running server why a request failed.
func explainRequest(cmd *cobra.Command, find cli.AdminFinder, id string, asJSON bool) error {
	path := "/api/v1/failures?here=false&request=" + url.QueryEscape(id)
	return cli.Show(cmd, find, path, nil, asJSON, func(out io.Writer, doc reports.Failures) error {
		if len(doc.Failures) == 0 {
			return fmt.Errorf("request %s is not among the last thousand failures since startup: search the server's log for it", cli.Printable(id))
		}
		for _, f := range doc.Failures {
			fmt.Fprintf(out, "%s  %s %s by %s, from %s\n%d after %.3f s: %s\n", f.Time.Format(time.RFC3339), f.Method, cli.Printable(f.Image),
				cli.Printable(f.UserAgent), f.Network, f.Status, f.Seconds, cli.Printable(f.Reason))
		}
		return nil
	})
}

func examine(cfg config.Loaded, find cli.AdminFinder, args []string) doctor.Examination {
	e := doctor.Examination{
		Config: cfg.Config, Root: "/", Image: strings.Join(args, ""),
		Listed: func(upstream string) bool {
			return cfg.Origin("upstreams."+upstream) != config.Origin{} || upstream == cfg.DefaultUpstream
		},
	}
	e.Config.Data, _ = cli.DataDirectory(cfg)
	if t, err := find(); err == nil { // a token that is needed but missing becomes a finding
		e.Token = t.Token
	}
	return e
}

// runningServerFound examines the server without an invalid configuration, as one on another host is examined.
func runningServerFound(cmd *cobra.Command, find cli.AdminFinder) []doctor.Finding {
	t, err := find()
	if err != nil {
		return []doctor.Finding{{Part: "server", Problem: "it was not examined: " + err.Error(), Remedy: "correct the configuration first", Mild: true}}
	}
	clients, _ := remote.ClientURL(cmd.Context(), t) // the examination reports an admin listener that is down or needs a token
	return doctor.Examination{Token: t.Token}.RunRemote(cmd.Context(), t.URL, clients)
}

// faultsFound returns the faults of the configuration.
func faultsFound(err error) (found []doctor.Finding) {
	const remedy = "correct the error; tidepool config example explains every key"
	var faults config.Faults
	if !errors.As(err, &faults) {
		return []doctor.Finding{{Part: "configuration", Problem: err.Error(), Remedy: remedy}}
	}
	for _, f := range faults {
		found = append(found, doctor.Finding{Part: "configuration", Problem: f.Error(), Remedy: remedy})
	}
	return found
}

// warningsFound returns the warnings of a valid configuration, or that it is well.
func warningsFound(cfg config.Loaded) (found []doctor.Finding) {
	for _, w := range cfg.Warnings {
		found = append(found, doctor.Finding{Part: "configuration", Problem: w, Remedy: "change this, unless it is intended", Mild: true})
	}
	if len(found) == 0 {
		return []doctor.Finding{{Part: "configuration"}}
	}
	return found
}

// byCause merges consecutive findings that differ only in their part.
func byCause(found []doctor.Finding) (merged []doctor.Finding) {
	for i, f := range found {
		isSameCause := i > 0 && f.Problem == found[i-1].Problem && f.Remedy == found[i-1].Remedy
		if isSameCause && f.Problem != "" {
			merged[len(merged)-1].Part += ", " + f.Part
		} else {
			merged = append(merged, f)
		}
	}
	return merged
}

// showFindings prints problems first.
func showFindings(out io.Writer, found []doctor.Finding) error {
	var wrong, less, good []string
	for _, f := range byCause(found) {
		text := fmt.Sprintf("%s: %s\n      %s", cli.Printable(f.Part), cli.Printable(f.Problem), cli.Printable(f.Remedy))
		switch {
		case f.Problem == "":
			good = append(good, cli.Printable(f.Part))
		case f.Mild:
			less = append(less, "note  "+text)
		default:
			wrong = append(wrong, "ERROR "+text)
		}
	}
	lines := append(wrong, less...)
	if len(good) > 0 {
		lines = append(lines, "ok    "+strings.Join(good, ", "))
	}
	_, err := fmt.Fprintln(out, strings.Join(lines, "\n"))
	return err
}
