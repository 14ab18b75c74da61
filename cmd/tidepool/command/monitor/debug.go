package monitor

import (
	"archive/tar"
	"bytes"
	"cmp"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/cli"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/config"
)

func debugCmd() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "debug [-o FILE]",
		Short: "Collect diagnostics for a bug report, or change the log level",
		Long: `Collect diagnostics for a bug report in one archive: the version, this host's configuration without secrets, and the running server's
status, health, metrics, recent failed requests, goroutines and memory profile. The archive contains the names of upstreams, images and client
networks, and the error of a rejected reload, which may quote the file. Review it before you share it.

With --log-level LEVEL, the command instead changes the running server's log level until the next change or restart.`,
		Example: "  tidepool debug -o report.tar.gz\n  tidepool debug --log-level debug",
		Args:    cli.NoArguments,
	}
	load := cli.OptionalConfigFlags(cmd, "admin")
	find := cli.ListenerFlagsWith(cmd, load, func(cfg config.Config) config.Address { return cfg.Admin })
	file := cmd.Flags().StringP("out", "o", "", "`FILE` to write; - is standard output (default: tidepool-debug-TIME.tar.gz)")
	level := cmd.Flags().String("log-level", "", "set the running server's log `LEVEL`: debug, info, warn or error")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		t, err := find()
		if err != nil {
			return err
		}
		if *level != "" {
			return setLogLevel(cmd, t, *level)
		}
		path := cmp.Or(*file, "tidepool-debug-"+time.Now().UTC().Format("20060102-150405")+".tar.gz")
		cfg, err := load()
		parts := append(localParts(cfg, cli.WithoutValues(err)), remoteParts(cmd.Context(), t)...)
		if err := saveArchive(cmd.OutOrStdout(), path, parts); err != nil {
			return err
		}
		missing := 0
		for _, p := range parts {
			if p.err != nil {
				missing++
				fmt.Fprintf(cmd.ErrOrStderr(), "%s is missing from the archive: %s\n", p.name, cli.Printable(p.err.Error()))
			}
		}
		if path != "-" {
			fmt.Fprintln(cmd.OutOrStdout(), path)
		}
		if missing > 0 {
			return cli.Partial(errors.New(cli.Count(missing, "part") + " could not be collected"))
		}
		return nil
	}
	return cmd
}

func setLogLevel(cmd *cobra.Command, t *cli.AdminClient, level string) error {
	var doc struct{ Level string }
	if _, err := t.Call(cmd.Context(), http.MethodPut, "/api/v1/log", map[string]string{"level": level}, &doc); err != nil {
		return err
	}
	_, err := fmt.Fprintf(cmd.OutOrStdout(), "the log level is %s until the next change or restart\n", cli.Printable(doc.Level))
	return err
}

// debugPart is a file of the archive. With an error it has only that.
type debugPart struct {
	name string
	text []byte
	err  error
}

func localParts(cfg config.Loaded, err error) []debugPart {
	var text bytes.Buffer
	fmt.Fprintln(&text, "file:", cli.OrDefaults(cfg.File))
	for _, w := range cfg.Warnings {
		fmt.Fprintln(&text, "warning:", w)
	}
	if err == nil {
		for _, v := range cfg.Values() {
			fmt.Fprintf(&text, "%s = %s   (%s)\n", v.Key, v.Value, v.Origin)
		}
	}
	return []debugPart{{name: "version.txt", text: []byte(cli.VersionLine() + "\n")}, {name: "config.txt", text: text.Bytes(), err: err}}
}

// remoteParts asks the running server.
func remoteParts(ctx context.Context, t *cli.AdminClient) (parts []debugPart) {
	for _, one := range []struct{ name, path string }{
		{"health.txt", "/healthz?verbose"}, {"status.json", "/api/v1/status"}, {"failures.json", "/api/v1/failures"}, {"saved.json", "/api/v1/saved"},
		{"pins.json", "/api/v1/pins"}, {"metrics.txt", "/metrics"}, {"goroutines.txt", "/api/v1/profiles/goroutines"},
		{"heap.pprof", "/api/v1/profiles/heap"},
	} {
		status, body, err := t.Ask(ctx, http.MethodGet, one.path, nil)
		if err == nil && status != http.StatusOK && one.name != "health.txt" {
			err = errors.New(cli.StatusText(status) + ": " + cli.Reason(body))
		}
		parts = append(parts, debugPart{one.name, body, err})
	}
	return parts
}

func saveArchive(stdout io.Writer, path string, parts []debugPart) error {
	if path == "-" && cli.OnTerminal(stdout) {
		return cli.Misuse(errors.New("-o -: standard output is a terminal: redirect it, and run docker exec or kubectl exec without -t"))
	}
	if path == "-" {
		return writeArchive(stdout, parts)
	}
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return fmt.Errorf("%w: choose another file with -o, or stream the archive with -o - >report.tar.gz", err)
	}
	return errors.Join(writeArchive(f, parts), f.Close())
}

func writeArchive(out io.Writer, parts []debugPart) (err error) {
	zipped := gzip.NewWriter(out)
	archive := tar.NewWriter(zipped)
	for _, p := range parts {
		if p.err != nil {
			p.text = []byte(p.err.Error() + "\n")
		}
		head := &tar.Header{Name: "tidepool-debug/" + p.name, Mode: 0o600, Size: int64(len(p.text)), ModTime: time.Now()}
		if err = archive.WriteHeader(head); err == nil {
			_, err = archive.Write(p.text)
		}
		if err != nil {
			break
		}
	}
	return errors.Join(err, archive.Close(), zipped.Close())
}
