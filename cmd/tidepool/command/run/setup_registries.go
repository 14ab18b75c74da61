package run

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/cli"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/config"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/about"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/setup"
	"github.com/tidepool-oci/tidepool/deploy"
)

var (
	upstreamName = regexp.MustCompile(`^[a-z0-9._:-]+$`)
	partOfOne    = regexp.MustCompile(`^[a-z0-9._/-]+$`)
)

// chooseRegistries chooses the registries that the client is led to the server for: those of the flags, or else of cfg, which is
// empty if this machine has none that can be read.
func (t setupTarget) chooseRegistries(ctx context.Context, to *deploy.Server, cfg config.Config) (warnings []string, err error) {
	said, hosted := t.registries, t.hosted
	to.IsSelection = len(said) > 0
	if len(said) == 0 {
		to.AnyUpstream = t.anyUpstream || cfg.AnyUpstream && !t.anySaid
		said = cfg.ClientNames()
		if cfg.Upstreams == nil {
			said = to.Names()
		}
		running, err := askRunningServer(ctx, cfg)
		said = append(said, running.Imported...)
		hosted = slices.Concat(hosted, running.Hosted)
		if err != nil && cfg.Offline {
			warnings = append(warnings, fmt.Sprintf("registries that have only imported images are left out; specify all registries with --registry: %v",
				err))
		}
		if t.client == "docker" && !t.noFallback && cfg.Upstreams != nil && cfg.DefaultUpstream != "docker.io" {
			warnings = append(warnings, fmt.Sprintf("docker requests Docker Hub's images from a mirror without a host name, and default_upstream maps "+
				"such names to %q", cfg.DefaultUpstream))
		}
	}
	said = slices.Concat(said, hosted)
	said = slices.DeleteFunc(slices.Clone(said), func(name string) bool {
		registry, part, _ := strings.Cut(name, "/")
		return part != "" && slices.Contains(said, registry)
	})
	var names []string
	for _, one := range said {
		name, why, err := t.nameForClient(one)
		switch {
		case err != nil:
			return nil, cli.Misuse(err)
		case name != "":
			names = append(names, name)
		case why != "":
			warnings = append(warnings, why)
		}
	}
	if len(names) == 0 && len(said) > 0 && !to.AnyUpstream {
		return warnings, cli.Misuse(errors.New("none of the server's upstreams has a name that clients recognize as a registry: specify one with " +
			"--registry, such as ghcr.io"))
	}
	slices.Sort(names)
	to.Registries = slices.Compact(names)
	overridden, err := t.keepHostTables(to)
	if err != nil {
		return nil, err
	}
	warnings = append(warnings, overridden...)
	for _, name := range to.Registries {
		if slices.Contains(hosted, name) || cfg.HasAlone(name) {
			to.Hosted = append(to.Hosted, name)
		}
	}
	if t.isForThisHost {
		warnings = append(warnings, t.keepLogins(to)...)
	}
	return append(warnings, to.Warnings(t.client)...), nil
}

// keepLogins keeps the fallback for the registries at which the host has a login, because its private images could not be pulled otherwise.
// It never adds one to a registry that has none, since only that enforces a recall.
func (t setupTarget) keepLogins(to *deploy.Server) (notes []string) {
	if t.fallback || !slices.Contains([]string{"podman", "crio", "containerd", "nerdctl"}, t.client) {
		return nil
	}
	logins := slices.DeleteFunc(setup.Logins(t.root, to.Registries), func(name string) bool { return slices.Contains(to.Hosted, name) })
	if !t.noFallback {
		to.FallbackFor = setup.Direct(t.root, t.client, logins)
	}
	isForPods := t.client == "crio" || t.client == "containerd" // pull secrets are not on the host
	to.HasNoLogins = !isForPods && len(logins) == len(to.FallbackFor)
	if len(to.FallbackFor) == 0 {
		return nil
	}
	return []string{fmt.Sprintf("this host has a login at %s, so %s still falls back there for images that tidepool does not serve, even recalled "+
		"ones: --no-fallback prevents that", strings.Join(to.FallbackFor, ", "), t.client)}
}

// keepHostTables leaves out the registries for which the host has Podman or CRI-O settings of its own, unless they were requested by name
// or already go through tidepool. Those settings cannot be copied: insecure would apply to tidepool's certificate.
func (t setupTarget) keepHostTables(to *deploy.Server) (warnings []string, err error) {
	conflicts := setup.Conflicts(t.root, t.client, *to)
	for _, c := range conflicts {
		table := fmt.Sprintf("the [[registry]] table for %s in %s", c.Prefix, c.File)
		if c.IsInstalled || len(t.registries) > 0 || slices.Contains(t.hosted, c.Registry) {
			warnings = append(warnings, fmt.Sprintf("tidepool's table for %s overrides %s, including its blocked, insecure and mirrors", c.Registry, table))
			continue
		}
		warnings = append(warnings, fmt.Sprintf("%s is left out, because tidepool would override %s. To include it, remove that table, or list "+
			"all registries with --registry", c.Registry, table))
		to.Registries = slices.DeleteFunc(to.Registries, func(name string) bool { return name == c.Registry })
	}
	if len(conflicts) > 0 && len(to.Registries) == 0 {
		return nil, errors.New("no registry is left to configure:\n" + strings.Join(warnings, "\n"))
	}
	return warnings, nil
}

// installedTableWarnings returns what --write says about the host's own tables, for the server in the installed file. It sends no request.
func (t setupTarget) installedTableWarnings() []string {
	if t.client != "podman" && t.client != "crio" {
		return nil
	}
	mirrors := setup.MirrorsOf(t.root, t.client)
	i := slices.IndexFunc(mirrors, func(m setup.Mirror) bool { return filepath.Base(m.File) == "tidepool.conf" && m.URL != "" })
	if i < 0 {
		return nil
	}
	to := deploy.Server{Address: strings.TrimPrefix(mirrors[i].URL, "http://"), Registries: t.registries}
	if cfg, err := t.load(); err == nil && len(to.Registries) == 0 { // otherwise the well-known registries are assumed
		to.Registries = cfg.ClientNames()
	}
	to.Registries = slices.Clone(to.Names())
	t.registries = nil // only the installed file says which tables are overridden
	warnings, err := t.keepHostTables(&to)
	if err != nil {
		return []string{err.Error()}
	}
	return warnings
}

// bypassed returns the registries that --write would configure now, but that the installed files do not send to the server.
func (t setupTarget) bypassed(ctx context.Context) []string {
	installed := setup.InstalledServer(t.root, t.client)
	mirrorsOnlyHub := t.client == "docker" && !installed.NoFallback
	isLeftOutOnPurpose := installed.IsSelection && len(t.registries) == 0
	if installed.Address == "" || installed.AnyUpstream || mirrorsOnlyHub || isLeftOutOnPurpose {
		return nil
	}
	cfg, err := t.load()
	t.noFallback = installed.NoFallback
	wanted := deploy.Server{Address: installed.Address}
	if err == nil {
		_, err = t.chooseRegistries(ctx, &wanted, cfg.Config)
	}
	if err != nil { // --write would configure nothing either
		return nil
	}
	return slices.DeleteFunc(wanted.Registries, func(name string) bool {
		registry, _, _ := strings.Cut(name, "/")
		isGuess := cfg.File == "" && !wanted.IsSelection && slices.Contains(deploy.Server{}.Names(), name) // --write may have had a file
		return isGuess || slices.Contains(installed.Registries, registry)
	})
}

// askRunningServer asks this host's server for the registries that the configuration may lack: imported ones, and those of --hosted.
func askRunningServer(ctx context.Context, cfg config.Config) (doc about.About, err error) {
	if cfg.Upstreams == nil {
		return doc, nil // there is no configuration
	}
	if cfg.Admin == config.Off {
		return doc, fmt.Errorf("the admin listener is turned off (admin: %s)", config.Off)
	}
	t := cli.LocalAdmin(cfg)
	token, err := cli.ReadToken(os.Getenv("TIDEPOOL_TOKEN_FILE"))
	t.Token = token
	if err == nil {
		_, err = t.Call(ctx, http.MethodGet, "/api/v1/about", nil, &doc)
	}
	isNoHost := func(name string) bool { return !cli.RegistryHost.MatchString(name) }
	doc.Imported = slices.DeleteFunc(doc.Imported, isNoHost)
	doc.Hosted = slices.DeleteFunc(doc.Hosted, isNoHost)
	return doc, err
}

// nameForClient returns a registry, or a part of one, by the name that images have in the client's file. Without a name, why says
// what the client then does not do.
func (t setupTarget) nameForClient(said string) (name, why string, err error) {
	said = strings.ToLower(strings.TrimSpace(said))
	host, part, _ := strings.Cut(strings.TrimSuffix(said, "/**"), "/")
	switch {
	case content.CanonicalHub(host) == content.Hub:
		host = content.Hub
	case cli.RegistryHost.MatchString(host):
	case !upstreamName.MatchString(host):
		return "", "", fmt.Errorf("--registry: %q is not a registry: use its host as it appears in image names, such as ghcr.io or registry.corp:5000",
			said)
	case len(t.registries) > 0 || slices.Contains(t.hosted, said):
		return "", fmt.Sprintf("--registry %s is skipped: clients do not recognize this name as a registry host", said), nil
	default:
		return "", "", nil
	}
	switch {
	case part == "":
		return host, "", nil
	case slices.Contains([]string{"buildkit", "buildx", "crio", "podman"}, t.client) && partOfOne.MatchString(part):
		return host + "/" + part, "", nil
	case t.fallback && t.client != "buildkit" && t.client != "buildx": // for the others, the client asks the registry itself
		return host, "", nil
	case len(deploy.Files(t.client, deploy.Server{NoFallback: t.noFallback})) == 0, t.client == "docker" && !t.noFallback:
		return "", "", nil // the client has no settings for this registry in any case
	}
	return "", fmt.Sprintf("%s is skipped, so %s does not use the server for it: %[2]s can only be redirected for all of %s, and the server would "+
		"reject the other images. With --fallback it pulls those from %[3]s", said, t.client, host), nil
}
