package main

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/doctor"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/setup"
	"github.com/tidepool-oci/tidepool/deploy"
)

func setupCmd() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "setup " + strings.Join(deploy.Clients(), "|"),
		Short: "Print or install a client's configuration for this server",
		Long: `Print the configuration with which a client pulls through this server. Instructions go to stderr, so that stdout can be
saved as a file.

It configures the registries that this server pulls from, by this machine's configuration. For a server on another
machine, name them with --registry. All other registries stay as they are.

The client then pulls these registries from this server only, so that nothing is pulled from a registry while it limits
pulls, or must not be reached. k3s cannot be configured so; the command then prints what to do. Docker can, with
--no-fallback, if it has the containerd image store, and BuildKit by a source policy, which --no-fallback prints. With
--fallback clients ask the registry itself after an error of this server.

--write installs the configuration into the client's own files, before other mirrors. Other settings of a file stay. A
hosts.toml that somebody else wrote for one of these registries is replaced. The old content of a file is kept beside it,
in FILE.before-tidepool. A file that cannot be changed safely is left alone, and the output says what to do by hand. A
second run changes nothing, and a run for other registries removes the ones before. --undo restores each file, and keeps
changes that others have made since. --root is for tests, and for images that are being built. For an ordinary user, the
files of podman, nerdctl and rootless docker are in the home directory.

--check reports whether the client pulls through tidepool, by what --write installed or else by files that others wrote. If not,
it says why, and the exit code is 1. So is that of --write if the client will not use the files. With --write,
--until-stopped keeps the files until SIGTERM, and then restores them, unless another process has begun to keep them: that
is how the nodes of Kubernetes are configured.`,
		ValidArgs: deploy.Clients(),
		Args:      cobra.MatchAll(single("say which client: "+strings.Join(deploy.Clients(), ", ")), knownClient),
	}
	var t setupTarget
	t.load = settings(cmd, "listen", "tls-cert", "tls-key")
	f := cmd.Flags()
	f.StringVar(&t.address, "address", "", "`HOST:PORT` at which clients reach the server, with https:// if it has TLS "+
		"(default: this machine's configuration)")
	f.StringVar(&t.second, "second-address", "", "for containerd: `HOST:PORT` to ask if nobody answers at --address, as another member; "+
		"if it is the same, a load balancer is asked again")
	f.StringSliceVar(&t.registries, "registry", nil, "`NAME` of a registry that the server pulls from, as ghcr.io; may be repeated "+
		"(default: those of this machine's configuration)")
	f.StringSliceVar(&t.hosted, "hosted", nil, "`NAME` of a registry whose images only the server has, as apps.corp; "+
		"the client asks no other host for them (default: those of this machine's configuration)")
	f.BoolVar(&t.anyUpstream, "any-upstream", false, "the server pulls from all registries: use it for the others too")
	f.StringVar(&t.ca, "ca", "", "PEM `FILE` of the authority of the server's certificate, to install for the client")
	f.BoolVar(&t.fallback, "fallback", false, "let the client ask the registry itself after an error of the server")
	f.BoolVar(&t.noFallback, "no-fallback", false, "for docker with the containerd image store, and for buildkit: never ask the registry itself")
	var a setupAction
	f.BoolVar(&a.write, "write", false, "install it into the client's files")
	f.BoolVar(&a.undo, "undo", false, "remove what --write installed")
	f.BoolVar(&a.check, "check", false, "report whether the client pulls through tidepool")
	f.BoolVar(&a.keep, "until-stopped", false, "with --write: go on running, and remove it upon SIGTERM; with --undo: go on running")
	f.StringVar(&a.root, "root", "/", "`DIR` below which --write, --undo and --check find the client's files")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		t.client, t.anySaid = args[0], f.Changed("any-upstream")
		if err := a.misuse(t, f.Changed("root")); err != nil {
			return usageError{err}
		}
		return a.run(cmd, t)
	}
	return cmd
}

// setupAction says what to do with a client's configuration. It is printed if nothing else is chosen.
type setupAction struct {
	write, undo, check, keep bool
	root                     string
}

// misuse returns an error for flags that contradict each other.
func (a setupAction) misuse(t setupTarget, rootSaid bool) error {
	changes := a.write || a.undo
	switch {
	case a.write && a.undo || a.check && changes:
		return errors.New("use only one of --write, --undo and --check")
	case a.keep && !changes:
		return errors.New("--until-stopped says how long to keep what --write installs: add --write")
	case t.fallback && t.noFallback:
		return errors.New("use either --fallback or --no-fallback")
	case t.noFallback && t.client != "docker" && t.client != "buildkit":
		return fmt.Errorf("--no-fallback is for docker and buildkit: "+
			"what `tidepool setup %s` prints keeps it from the registries already, or says what does", t.client)
	case rootSaid && (!changes && !a.check || a.root == ""):
		return errors.New("--root says below which directory --write, --undo or --check finds the client's file: say one of them, and a directory")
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
		return checkClient(cmd, a.root, t.client)
	}
	to, warnings, err := t.server(cmd.Context())
	if err != nil {
		return err
	}
	if err := setup.CanUse(a.root, t.client, to); err != nil {
		return usageError{fmt.Errorf("--address: %w", err)}
	}
	warn(cmd, warnings)
	switch {
	case a.keep:
		return unwritable(setup.Keep(cmd.Context(), a.root, t.client, to, func(d setup.Done) { _ = tell(cmd, d) },
			func(problems []string) { warn(cmd, problems) }))
	case a.write:
		return carryOut(cmd, func() (setup.Done, error) { return setup.Write(a.root, t.client, to) })
	}
	hints, snippet := deploy.Client(t.client, to)
	fmt.Fprint(cmd.ErrOrStderr(), hints)
	t.sayLine(cmd)
	_, err = fmt.Fprint(cmd.OutOrStdout(), snippet)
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
	return errors.New("the files are written, but the client does not read them yet: the first line says what to do")
}

// unwritable makes err a usage error if the client has no files.
func unwritable(err error) error {
	if _, ok := errors.AsType[setup.NoFileError](err); ok {
		return usageError{err}
	}
	return err
}

// checkClient returns why a client does not use what is installed for it.
func checkClient(cmd *cobra.Command, root, name string) error {
	problems, err := setup.Check(root, name)
	if errors.Is(err, setup.ErrNotInstalled) {
		return checkOthers(cmd, root, name, err)
	}
	if err != nil {
		return unwritable(err)
	}
	if len(problems) > 0 {
		return errors.New(strings.Join(problems, "\n"))
	}
	_, err = fmt.Fprintf(cmd.OutOrStdout(), "%s uses what is installed for it\n", name)
	return err
}

// checkOthers is checkClient for files that a person or the server's script has written. Only the servers in them can tell whether they
// are tidepools.
func checkOthers(cmd *cobra.Command, root, name string, nothing error) error {
	leads, found := doctor.Examination{Root: root}.Client(cmd.Context(), name)
	var problems []string
	for _, f := range found {
		problems = append(problems, printable(f.Problem))
	}
	if len(problems) > 0 {
		return errors.New(strings.Join(slices.Compact(problems), "\n"))
	}
	if len(leads) == 0 {
		return nothing
	}
	for _, m := range slices.CompactFunc(leads, func(a, b setup.Mirror) bool { return a.File == b.File && a.URL == b.URL }) {
		fmt.Fprintln(cmd.OutOrStdout(), printable(m.File+" leads to tidepool at "+m.URL))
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
