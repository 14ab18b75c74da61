package run

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/cli"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/cli/remote"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/config"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/about"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/setup"
	"github.com/tidepool-oci/tidepool/deploy"
)

// setupTarget has the flags about the server that a client is configured for.
type setupTarget struct {
	client, root         string
	load                 func() (config.Loaded, error)
	address, second, ca  string
	registries, hosted   []string
	anyUpstream, anySaid bool
	fallback, noFallback bool
	isForThisHost        bool // its files are written once, so its logins count
}

// withRunningServer loads the configuration, and returns a replacement for load whose result has the running server's addresses.
func withRunningServer(cmd *cobra.Command, load func() (config.Loaded, error)) func() (config.Loaded, error) {
	cfg, err := load()
	if err == nil {
		local := remote.FindLocal(cmd.Context(), cfg)
		cfg = local.Loaded
		if local.Mismatch != nil && cfg.Access.URL.Host == "" {
			cli.Warn(cmd, []string{local.Mismatch.Error() + ": specify tidepool's address with --address HOST:PORT"})
		}
	}
	return func() (config.Loaded, error) { return cfg, err }
}

// server returns the server, by the flags or else by this machine's configuration.
func (t setupTarget) server(ctx context.Context) (to deploy.Server, warnings []string, err error) {
	needsOtherFiles := t.noFallback && (t.client == "docker" || t.client == "buildkit")
	to = deploy.Server{Fallback: t.fallback, NoFallback: needsOtherFiles, AnyUpstream: t.anyUpstream, CA: t.ca}
	scheme, address, complete := strings.Cut(strings.TrimSuffix(t.address, "/"), "://")
	if !complete {
		scheme, address = "", scheme
	}
	address = withDefaultPort(scheme, address)
	if !complete && t.ca != "" {
		scheme, complete = "https", address != ""
	}
	cfg, err := t.load()
	switch { // it may be none of that server's
	case err != nil && !complete:
		return to, nil, err
	case err != nil && len(t.registries) == 0:
		warnings = append(warnings, fmt.Sprintf("cannot read this host's configuration, so the well-known registries are assumed: specify others "+
			"with --registry (%v)", err))
	case err == nil && !complete && address == "":
		scheme, address, _ = strings.Cut(clientURL(cfg.Config, string(cfg.Listen)), "://")
	case err == nil:
		scheme = cmp.Or(scheme, feature.Scheme(cfg.Config))
	}
	if to.Address, err = clientAddress(scheme, address); err != nil {
		return to, nil, cli.Misuse(fmt.Errorf("--address: %q is not an address that clients can use: expected HOST:PORT, such as 10.0.0.1:5000, "+
			"tidepool.corp:5000 or [2001:db8::1]:5000", t.address))
	}
	if t.second != "" {
		if to.Second, err = t.otherAddress(to); err != nil {
			return to, nil, cli.Misuse(err)
		}
	}
	if t.ca != "" && to.Plain() {
		return to, nil, cli.Misuse(errors.New("--ca: a server without TLS has no certificate: use --address https://HOST:PORT"))
	}
	more, err := t.chooseRegistries(ctx, &to, cfg.Config)
	return to, append(warnings, more...), err
}

// otherAddress returns the second address, which has TLS if the first has.
func (t setupTarget) otherAddress(to deploy.Server) (string, error) {
	if !slices.Contains([]string{"containerd", "nerdctl"}, t.client) && !(t.client == "docker" && t.noFallback) {
		return "", fmt.Errorf("--second-address is for containerd and nerdctl, and for docker with --no-fallback: %s is configured with only one "+
			"server", t.client)
	}
	scheme, _, _ := strings.Cut(to.URL(), "://")
	said, address, ok := strings.Cut(t.second, "://")
	if !ok {
		said, address = scheme, t.second
	}
	if ok {
		address = withDefaultPort(said, address)
	}
	second, err := clientAddress(said, address)
	if err != nil || said != scheme {
		return "", fmt.Errorf("--second-address: %q is not the address of another member: expected HOST:PORT or %s://HOST:PORT", t.second, scheme)
	}
	return second, nil
}

// plainAddress matches an address that needs no quoting in clients' files.
var plainAddress = regexp.MustCompile(`^([A-Za-z0-9._-]+|\[[0-9A-Fa-f:.]+\]):[0-9]{1,5}$`)

// clientAddress returns a server's address as deploy.Server has it. An IPv6 address may have no brackets, as Kubernetes
// writes those of nodes. Then the port follows the last colon.
func clientAddress(scheme, address string) (string, error) {
	i := strings.LastIndexByte(address, ':')
	if ip, err := netip.ParseAddr(address[:max(i, 0)]); err == nil && ip.Is6() && ip.Zone() == "" {
		address = "[" + ip.String() + "]" + address[i:]
	}
	port, err := strconv.ParseUint(address[strings.LastIndexByte(address, ':')+1:], 10, 16)
	switch {
	case err != nil || port == 0 || !plainAddress.MatchString(address):
		return "", errors.New("invalid address")
	case scheme == "https":
		return "https://" + address, nil
	case scheme != "http":
		return "", errors.New("unsupported scheme")
	}
	return address, nil
}

// sayLine prints the command for other machines and what it leaves out, or why this machine's server has no script for the client.
func (t setupTarget) sayLine(cmd *cobra.Command) {
	cfg, err := t.load()
	_, hasTLS := cfg.Files()
	if err != nil || !hasTLS || t.address != "" || !slices.Contains(setup.Scripted, t.client) {
		return
	}
	running, _ := askRunningServer(cmd.Context(), cfg.Config) // it may not run yet
	installer, err := about.NewClientsSetup(cfg.Config, t.client, t.fallback, running.Imported)
	if err != nil {
		fmt.Fprintf(cmd.ErrOrStderr(), "# There is no one-line installer for other hosts: %v\n", err)
		return
	}
	fmt.Fprintf(cmd.ErrOrStderr(), "\nOn other hosts, this one command does all of it:\n\n  %s\n\n", installer.Line)
	if installer.Warning != "" {
		cli.Warn(cmd, []string{installer.Warning})
	}
}
