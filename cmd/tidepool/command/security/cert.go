package security

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/cli"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/config"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/setup/localca"
)

// expiresSoon is when a certificate should be renewed.
const expiresSoon = 30 * 24 * time.Hour

func certCmd() *cobra.Command {
	cmd := &cobra.Command{
		Use:        "cert HOST…",
		SuggestFor: []string{"tls", "certificate", "mkcert"},
		Short:      "Create a TLS certificate and a private CA that signs it",
		Long: `Create a TLS certificate for this server, and print how to start the server with it and how to make clients trust it. HOST is a name
(tidepool.corp), a wildcard name (*.tidepool.corp) or an IP address that clients use to reach the server.

The certificate is signed by a private certificate authority (CA). The CA is created once and reused for all hosts, so each client has to trust
it only once. Anyone who has its key, ca.key, can impersonate any server to these clients, so keep it secret.

An existing certificate is kept. --renew replaces it with a new one for the given hosts, which a running server picks up automatically. Without
HOST and --dir, it renews access.tls_cert for the same hosts. It never creates a CA, and the key stays the same, so client setup commands that you
have handed out keep working. --new-key replaces the key too.`,
		Example: `  tidepool cert tidepool.corp 10.0.0.7
  tidepool cert --renew
  tidepool cert --dir ./tls localhost 127.0.0.1 ::1`,
	}
	load, asJSON := cli.OptionalConfigFlags(cmd, "listen"), cli.OutputFlags(cmd)
	dir := cmd.Flags().String("dir", "", "`DIR` for the CA and the certificates (default: tidepool/tls in the user's configuration directory)")
	renew := cmd.Flags().Bool("renew", false, "replace an existing certificate, but keep its key")
	newKey := cmd.Flags().Bool("new-key", false, "replace the certificate and its key")
	cmd.Args = func(_ *cobra.Command, args []string) error {
		renewsConfigured := *renew && *dir == "" && !*newKey
		if len(args) == 0 && !renewsConfigured {
			return errors.New("specify the names or addresses that clients use to reach the server, as in tidepool cert tidepool.corp 10.0.0.7")
		}
		return nil
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) (err error) {
		if len(args) == 0 {
			if *dir, args, err = configuredCertificate(load); err != nil {
				return err
			}
		}
		hosts, err := localca.Hosts(args)
		if err != nil {
			return cli.Misuse(err)
		}
		at, err := certDir(*dir)
		if err != nil {
			return err
		}
		cfg, err := serverConfig(cmd, load)
		if err != nil {
			return err
		}
		if _, err := os.Lstat(filepath.Join(at, "ca.crt")); *renew && errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("there is no CA in %s, and clients would not trust a new one: specify its directory with --dir, "+
				"or run tidepool cert --renew without HOST and --dir to renew the configured certificate", at)
		}
		var issued localca.Issued
		if *newKey {
			issued, err = localca.Replace(at, hosts)
		} else {
			issued, err = localca.Issue(at, hosts, *renew)
		}
		if err != nil {
			return fmt.Errorf("cannot create the certificate: %w", err)
		}
		if time.Until(issued.Server.Expires) < expiresSoon {
			cli.Warn(cmd, []string{fmt.Sprintf("%s expires at %s: replace it with --renew", issued.Server.Cert, issued.Server.Expires.Format(time.RFC3339))})
		}
		if isInside(at, cfg.Data) {
			cli.Warn(cmd, []string{fmt.Sprintf("%s is inside the data directory, and backups do not include it. Without these files the server "+
				"does not start, and every client must trust a new CA: keep them with the configuration, using --dir", at)})
		}
		guide := newCertGuide(issued, hosts, string(cfg.Listen))
		if loaded, err := load(); err == nil && cli.IsOfService(loaded) {
			guide.service = loaded.File
		}
		if *asJSON {
			return cli.PrintJSON(cmd.OutOrStdout(), guide)
		}
		return guide.print(cmd.OutOrStdout())
	}
	return cmd
}

// certDir returns the directory in full, because the commands that are printed must work from everywhere.
func certDir(flag string) (string, error) {
	if flag != "" {
		return filepath.Abs(flag)
	}
	home, err := os.UserConfigDir()
	if err != nil {
		return "", cli.Misuse(fmt.Errorf("%w: specify a directory for the certificates with --dir", err))
	}
	return filepath.Join(home, "tidepool", "tls"), nil
}

// isInside reports whether an absolute path is dir or below it.
func isInside(path, dir string) bool {
	if dir == "" {
		return false
	}
	dir, err := filepath.Abs(dir)
	if err != nil {
		return false
	}
	rest, err := filepath.Rel(dir, path)
	return err == nil && filepath.IsLocal(rest)
}

// serverConfig returns this machine's configuration, for its listener and its data directory. That may name certificates that are yet
// to be created, so a faulty one is an error only if the command line names it.
func serverConfig(cmd *cobra.Command, load func() (config.Loaded, error)) (config.Config, error) {
	cfg, err := load()
	if err == nil {
		return cfg.Config, nil
	}
	if cmd.Flags().Changed("config") || cmd.Flags().Changed("listen") {
		return config.Config{}, err
	}
	cli.Warn(cmd, []string{fmt.Sprintf("cannot read this host's configuration, so port 5000 is assumed: specify another with --listen (%v)", err)})
	return config.Config{Listen: "127.0.0.1:5000", Data: cfg.Data}, nil
}
