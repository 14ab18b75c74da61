package run

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/cli"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/doctor"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/setup"
	"github.com/tidepool-oci/tidepool/deploy"
)

func setupCmd() *cobra.Command {
	cmd := &cobra.Command{
		Use:        "setup " + strings.Join(deploy.Clients(), "|"),
		SuggestFor: []string{"install", "configure"},
		Short:      "Configure a client such as docker or containerd to use tidepool",
		Long: `Print the configuration that makes a client pull through this server. Instructions go to stderr, so you can redirect stdout to a
file.

The configuration covers the server's upstream registries, as listed in this host's configuration. For a server on another host, specify them
with --registry. Other registries are not affected.

The client then pulls these registries' images only from this server, so it never contacts a registry that is rate limiting or must not be
reached. k3s cannot be configured that way; the command prints what to do instead. Docker can, with --no-fallback, if it uses the containerd
image store. BuildKit needs a source policy, which --no-fallback prints. With --fallback, clients contact the registry directly after an error
from this server. For Podman, CRI-O, containerd and nerdctl, --write keeps that fallback for registries at which this host has a login, unless
you pass --no-fallback or an earlier run has removed it.

--write installs the configuration in the client's own files, ahead of other mirrors, and preserves all other settings. A hosts.toml that
somebody else wrote for one of these registries is replaced. The previous content of a file is saved next to it as FILE.before-tidepool. A file
that cannot be changed safely is left alone, and the output explains the manual steps. Running the command again changes nothing; running it
for other registries removes the earlier ones. --undo restores each file, and keeps changes that others have made since. --root is for tests
and image builds. For a non-root user, the files of podman, nerdctl and rootless docker are in the home directory.

--check reports whether the client pulls through tidepool, based on what --write installed or else on files that others wrote. If not, it
explains why and exits with 1, for example if an upstream was added to this host's configuration since --write. --write also exits with 1
if the client will not use the files. With --write, --until-stopped maintains the files until SIGTERM and then restores them, unless another
process has taken them over. This is how Kubernetes nodes are configured.

--boot prints a shell script for the user data of new Kubernetes nodes. It needs neither tidepool nor the network, so that even a node's first
images come from the cache. Give it the address of a load balancer: a cluster IP works only once kube-proxy runs.`,
		ValidArgs: deploy.Clients(),
		Args:      cobra.MatchAll(cli.OneArgument("specify a client: "+strings.Join(deploy.Clients(), ", ")), knownClient),
	}
	var t setupTarget
	t.load = cli.OptionalConfigFlags(cmd, "listen", "tls-cert", "tls-key")
	f := cmd.Flags()
	f.StringVar(&t.address, "address", "", "`HOST:PORT` at which clients reach the server, with https:// if it uses TLS (default: from this "+
		"host's configuration)")
	f.StringVar(&t.second, "second-address", "", "for containerd: `HOST:PORT` to try if --address does not respond, such as another member; "+
		"repeat the address to retry a load balancer")
	f.StringSliceVar(&t.registries, "registry", nil, "`NAME` of one of the server's upstream registries, such as ghcr.io; repeatable (default: "+
		"from this host's configuration)")
	f.StringSliceVar(&t.hosted, "hosted", nil, "`NAME` of a registry that the server hosts, such as apps.corp; the client contacts no other host "+
		"for it (default: from this host's configuration)")
	f.BoolVar(&t.anyUpstream, "any-upstream", false, "the server accepts any upstream: use it for all other registries too")
	f.StringVar(&t.ca, "ca", "", "PEM `FILE` of the CA that signed the server's certificate, to install for the client")
	f.BoolVar(&t.fallback, "fallback", false, "let the client fall back to the registry after an error from the server")
	f.BoolVar(&t.noFallback, "no-fallback", false, "never fall back to the registry, even where this host has a login; docker needs the "+
		"containerd image store for it")
	var a setupAction
	f.BoolVar(&a.write, "write", false, "install the configuration in the client's files")
	f.BoolVar(&a.undo, "undo", false, "remove what --write installed")
	f.BoolVar(&a.check, "check", false, "report whether the client pulls through tidepool")
	f.BoolVar(&a.keep, "until-stopped", false, "with --write: keep running, and remove the configuration on SIGTERM; with --undo: keep running")
	f.BoolVar(&a.boot, "boot", false, "for containerd: print a script that configures a new Kubernetes node at boot")
	f.StringVar(&a.root, "root", "/", "root `DIR` under which to look for the client's files")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		t.client, t.anySaid = args[0], f.Changed("any-upstream")
		t.root, t.isForThisHost = a.root, a.write && !a.keep
		if err := a.misuse(t); err != nil {
			return cli.Misuse(err)
		}
		err := a.run(cmd, t)
		switch isInstalled := err == nil && (a.write || a.check); {
		case isInstalled && t.client == "docker" && a.root == "/":
			warnOfServer(cmd, t.client)
		case isInstalled && t.client == "buildx":
			warnOfLoopback(cmd, a.root)
		}
		return err
	}
	return cmd
}

// warnOfServer prints the warnings about a client on this host that take a request to its server.
func warnOfServer(cmd *cobra.Command, client string) {
	ctx, cancel := context.WithTimeout(cmd.Context(), 2*time.Second) // the server may not run yet
	defer cancel()
	_, found := doctor.Examination{Root: "/"}.Client(ctx, client)
	if i := slices.IndexFunc(found, func(f doctor.Finding) bool { return f.Mild }); i >= 0 {
		cli.Warn(cmd, []string{cli.Printable(found[i].Problem + ": " + found[i].Remedy)})
	}
}

// warnOfLoopback warns if buildx's file points to a loopback address. That is no error, because a builder may use the host's network.
func warnOfLoopback(cmd *cobra.Command, root string) {
	for _, m := range setup.MirrorsOf(root, "buildx") {
		u, err := url.Parse(m.URL)
		if err == nil && (u.Hostname() == "localhost" || net.ParseIP(u.Hostname()).IsLoopback()) {
			cli.Warn(cmd, []string{fmt.Sprintf("in a builder's container, %s is the container itself, so builds bypass the cache: use --write with "+
				"an --address that it can reach, or create the builder with --driver-opt network=host", u.Hostname())})
			return
		}
	}
}

// setupAction says what to do with a client's configuration. It is printed if nothing else is chosen.
type setupAction struct {
	write, undo, check, keep, boot bool
	root                           string
}

// misuse returns an error for flags that contradict each other.
func (a setupAction) misuse(t setupTarget) error {
	changes := a.write || a.undo
	switch {
	case a.write && a.undo || a.check && changes:
		return errors.New("use only one of --write, --undo and --check")
	case a.boot && (changes || a.check):
		return errors.New("--boot only prints a script: remove --write, --undo and --check")
	case a.boot && (t.client != "containerd" || t.address == ""):
		return errors.New("--boot needs containerd and the address for new nodes, as in: tidepool setup containerd --boot --address tidepool.corp:5000")
	case a.keep && !changes:
		return errors.New("--until-stopped sets how long to keep what --write installs: add --write")
	case t.fallback && t.noFallback:
		return errors.New("use either --fallback or --no-fallback")
	case t.noFallback && !slices.Contains([]string{"docker", "buildkit", "podman", "crio", "containerd", "nerdctl"}, t.client):
		return fmt.Errorf("%s has no file for --no-fallback: the output of `tidepool setup %[1]s` explains what to do instead", t.client)
	case a.root == "":
		return errors.New("--root needs a directory")
	}
	return nil
}

func (a setupAction) run(cmd *cobra.Command, t setupTarget) error {
	switch {
	case a.undo:
		err := carryOut(cmd, func() (setup.Done, error) { return setup.Undo(a.root, t.client) })
		if err == nil && a.keep { // or Kubernetes would start it again
			<-cmd.Context().Done()
		}
		return err
	case a.check:
		cli.Warn(cmd, t.installedTableWarnings())
		return checkClient(cmd, t)
	}
	if t.address == "" {
		t.load = withRunningServer(cmd, t.load)
	}
	to, warnings, err := t.server(cmd.Context())
	if err != nil {
		return err
	}
	if err := setup.CanUse(a.root, t.client, to); err != nil {
		return cli.Misuse(fmt.Errorf("--address: %w", err))
	}
	cli.Warn(cmd, warnings)
	switch {
	case a.keep:
		return keepConfigured(cmd, a.root, t.client, to)
	case a.boot:
		return printBootScript(cmd.OutOrStdout(), to)
	case a.write:
		return carryOut(cmd, func() (setup.Done, error) { return setup.Write(a.root, t.client, to) })
	}
	hints, snippet := deploy.Client(t.client, to)
	fmt.Fprint(cmd.ErrOrStderr(), hints)
	_, err = fmt.Fprint(cmd.OutOrStdout(), snippet)
	t.sayLine(cmd)
	return err
}

// knownClient refuses a client that setup does not know, and names those that it knows.
func knownClient(_ *cobra.Command, args []string) error {
	if clients := deploy.Clients(); !slices.Contains(clients, args[0]) {
		return fmt.Errorf("unknown client %q: use one of %s", args[0], strings.Join(clients, ", "))
	}
	return nil
}

// carryOut changes a client's files, prints the result for each, and on stderr what to do next.
func carryOut(cmd *cobra.Command, do func() (setup.Done, error)) error {
	done, err := do()
	if err != nil {
		return unwritable(err)
	}
	if err := tell(cmd, done); err != nil || !done.Unread {
		return err
	}
	return errors.New("the files were written, but the client does not read them yet: the first line explains what to do")
}

// unwritable makes err a usage error if the client has no files.
func unwritable(err error) error {
	if _, ok := errors.AsType[setup.NoFileError](err); ok {
		return cli.Misuse(err)
	}
	return err
}

// checkClient returns why a client does not use what is installed for it.
func checkClient(cmd *cobra.Command, t setupTarget) error {
	root, name := t.root, t.client
	problems, err := setup.Check(root, name)
	if errors.Is(err, setup.ErrNotInstalled) {
		return checkOthers(cmd, root, name, err)
	}
	if err != nil {
		return unwritable(err)
	}
	if len(problems) > 0 {
		return errors.New(asOnNode(root, strings.Join(problems, "\n")))
	}
	if registries := t.bypassed(cmd.Context()); len(registries) > 0 {
		return fmt.Errorf("%s bypasses tidepool for %s: run tidepool setup %[1]s --write again, with --registry to leave registries out",
			name, strings.Join(registries, ", "))
	}
	_, err = fmt.Fprintf(cmd.OutOrStdout(), "%s uses the installed configuration\n", name)
	return err
}

// checkOthers is checkClient for files that a person or the server's script has written. Only the servers in them can tell whether they
// are tidepools.
func checkOthers(cmd *cobra.Command, root, name string, nothing error) error {
	leads, found := doctor.Examination{Root: root}.Client(cmd.Context(), name)
	var problems []string
	for _, f := range found {
		if !f.Mild {
			problems = append(problems, cli.Printable(f.Problem))
		}
	}
	if len(problems) > 0 {
		return errors.New(strings.Join(slices.Compact(problems), "\n"))
	}
	if len(leads) == 0 {
		return nothing
	}
	for _, m := range slices.CompactFunc(leads, func(a, b setup.Mirror) bool { return a.File == b.File && a.URL == b.URL }) {
		fmt.Fprintln(cmd.OutOrStdout(), cli.Printable(m.File+" points to tidepool at "+m.URL))
	}
	return nil
}

// tell prints the result for each file, and on stderr what to do next.
func tell(cmd *cobra.Command, done setup.Done) error {
	for _, d := range append([]setup.Done{done}, done.Besides...) {
		if _, err := fmt.Fprintln(cmd.OutOrStdout(), d); err != nil {
			return err
		}
	}
	if done.Next != "" {
		fmt.Fprintln(cmd.ErrOrStderr(), done.Next)
	}
	return nil
}
