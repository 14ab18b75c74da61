package setup

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/deploy"
)

// buildxDir is the directory of buildx's file in deploy.Files.
const buildxDir = "/root/.docker/buildx"

// ofBuildxUser returns c with the directory in which this user's buildx looks for its configuration.
func (c client) ofBuildxUser() (client, error) {
	dir := os.Getenv("BUILDX_CONFIG")
	if docker := os.Getenv("DOCKER_CONFIG"); dir == "" && docker != "" {
		dir = filepath.Join(docker, "buildx")
	}
	if dir == "" {
		home, err := os.UserHomeDir()
		if err != nil {
			return c, fmt.Errorf("the file of buildx is in the home directory: %w", err)
		}
		dir = filepath.Join(home, ".docker", "buildx")
	}
	dir, err := filepath.Abs(dir)
	c.buildx = filepath.ToSlash(strings.TrimPrefix(dir, filepath.VolumeName(dir)))
	c.root = filepath.VolumeName(dir) + "/"
	return c, err
}

const (
	dockerConfig   = "/etc/docker/daemon.json"
	dockerHubHosts = "/etc/docker/certs.d/docker.io/hosts.toml"
)

// filesFor returns the files to write for a server, adapted to what the host already has.
func (c client) filesFor(to deploy.Server) []deploy.File {
	files := deploy.Files(c.name, to)
	i := slices.IndexFunc(files, func(f deploy.File) bool { return f.Path == dockerHubHosts })
	if i < 0 || to.NoFallback {
		return files
	}
	if slices.ContainsFunc(c.dockerHubFiles(), isForeign) { // ours would overwrite or disable it
		return slices.Delete(files, i, i+1)
	}
	daemon, _ := c.open(dockerConfig) // writing it reports any error
	text, _ := daemon.without(daemonJSON{})
	files[i].Text = withDaemonSettings(files[i].Text, text)
	return files
}

// withDaemonSettings adds the other mirrors of daemon.json to Docker Hub's hosts.toml, and marks the hosts that it names as insecure.
// Docker ignores both settings once that file exists.
func withDaemonSettings(hosts, daemon string) string {
	mirrors := daemonList(daemon, mirrorsKey)
	insecure := daemonList(daemon, insecureKey)
	isInsecure := func(url string) bool {
		return slices.Contains(insecure, url) || slices.Contains(insecure, strings.TrimPrefix(url, "https://"))
	}
	if isInsecure("https://" + content.HubAPI) {
		hosts = "skip_verify = true\n" + hosts
	}
	for _, url := range mirrors {
		if table := fmt.Sprintf("[host.%q]\n", url); !strings.Contains(hosts, table) {
			hosts += table + "  capabilities = [\"pull\", \"resolve\"]\n"
			if isInsecure(url) {
				hosts += "  skip_verify = true\n"
			}
		}
	}
	return hosts
}

// removeInstallersHosts removes Docker Hub's hosts.toml if it has no record and is exactly what the installer writes. It would outlive
// its CA certificate, without which Docker fails every pull from Docker Hub.
func (c client) removeInstallersHosts() ([]Done, error) {
	f, err := c.open(dockerHubHosts)
	if c.name != "docker" || err != nil || f.record != nil {
		return nil, nil
	}
	_, rest, _ := strings.Cut(f.text, `[host."`)
	address, _, _ := strings.Cut(rest, `"`)
	if !slices.Contains(deploy.Files(c.name, deploy.Server{Address: address, CA: "ca.crt"}), deploy.File{Path: dockerHubHosts, Text: f.text}) {
		return nil, nil
	}
	err = os.Remove(f.path)
	_ = os.Remove(filepath.Dir(f.path)) // only if it is empty, in which case it would still hide _default
	return []Done{{File: f.path, Change: Removed}}, f.failed(err)
}

// isForeign reports whether a file is somebody else's, or has replaced one that was.
func isForeign(name string) bool {
	f, _ := open(name)
	return f.record == nil || f.record.Backup != ""
}

// dockerHubFiles returns what Docker 28 and later read for Docker Hub and its mirrors: a hosts.toml, or else certificates.
func (c client) dockerHubFiles() (files []string) {
	dir := c.find("/etc/docker/certs.d/docker.io", "/etc/docker/certs.d/_default")
	entries, _ := os.ReadDir(dir)
	for _, e := range entries {
		if name := filepath.Join(dir, e.Name()); e.Name() == "hosts.toml" {
			return []string{name}
		} else if ext := filepath.Ext(name); ext == ".crt" || ext == ".cert" {
			files = append(files, name)
		}
	}
	return files
}

// securesLoopback reports whether the operator's daemon.json has insecure-registries without loopback.
func (c client) securesLoopback() bool {
	f, _ := c.open(dockerConfig) // writing it reports any error
	text, _ := f.without(daemonJSON{})
	d, _ := readDaemon(text, insecureKey)
	return d.list != nil && !slices.Contains(d.items, deploy.DockerLoopback[0])
}

// unlistedLoopback returns what to do if Docker demands HTTPS from a server on loopback that has none.
func (c client) unlistedLoopback(to deploy.Server) string {
	daemon := read(c.find(dockerConfig))
	insecure := daemonList(daemon, insecureKey)
	_, byDefault := deploy.Client("docker", deploy.Server{Address: to.Address})
	isOnLoopback := to.Plain() && !strings.Contains(byDefault, insecureKey)
	isListed := slices.Contains(insecure, to.URL()) || slices.Contains(insecure, to.Address)
	if !isOnLoopback || isListed || !leadsTo(daemon, to.Address) || !c.securesLoopback() {
		return ""
	}
	return fmt.Sprintf("Docker 29.10 and later demand HTTPS from %s, because %s has neither that address nor %s: run tidepool setup docker --write",
		to.Address, insecureKey, deploy.DockerLoopback[0])
}

// untrustedMirror returns what to do if the mirror's CA is installed only where current versions of Docker do not look for it.
func (c client) untrustedMirror(to deploy.Server) string {
	to.CA, to.SecureLoopback = c.find(deploy.CAFile(c.name, to)), c.securesLoopback()
	needsHosts := !to.Plain() && !to.NoFallback && len(deploy.Files(c.name, to)) > 1
	files := c.dockerHubFiles()
	trusts := func(name string) bool {
		return leadsTo(read(name), to.Address) || strings.Contains(read(name), read(to.CA))
	}
	if !needsHosts || !leadsTo(read(c.find(dockerConfig)), to.Address) || slices.ContainsFunc(files, trusts) {
		return ""
	}
	const bypass = "Docker 28 and later do not verify a mirror with its own ca.crt, and pull from Docker Hub instead: "
	switch {
	case !slices.ContainsFunc(files, isForeign):
		return bypass + "run tidepool setup docker --write --address " + to.URL()
	case filepath.Ext(files[0]) == ".toml":
		return bypass + fmt.Sprintf("add the [host] table from `tidepool setup docker --address %s --ca %s` to %s", to.URL(), to.CA, files[0])
	}
	return bypass + fmt.Sprintf("a hosts.toml would disable %s, so run `cp %s %s/tidepool.crt` if you accept that the CA's key can then "+
		"impersonate Docker Hub", files[0], to.CA, filepath.Dir(files[0]))
}

// buildsBypass returns why docker build does not use the mirror although docker pull does.
func (c client) buildsBypass(to deploy.Server) string {
	if !c.isHere() || c.home {
		return ""
	}
	daemon := read(c.find(dockerConfig))
	_, ours := deploy.Client("docker", deploy.Server{Address: to.Address})
	insecure := daemonList(daemon, insecureKey) // the caller reports a file that cannot be parsed
	mirrors := daemonList(daemon, mirrorsKey)
	if slices.Contains(mirrors, to.URL()) && strings.Contains(ours, insecureKey) && !slices.Contains(insecure, to.URL()) {
		return fmt.Sprintf("docker build may bypass tidepool unless %s has %s, with the scheme: run tidepool setup docker --write", insecureKey, to.URL())
	}
	started, err := os.Stat("/var/run/docker.pid")
	names, _ := c.files()
	writtenSince := func(name string) bool { // unlike the file, its record is not touched by unrelated edits
		f, _ := c.open(name)
		record, err := os.Stat(f.recordPath())
		return err == nil && started.ModTime().Before(record.ModTime())
	}
	if err == nil && slices.ContainsFunc(names, writtenSince) {
		return "docker build keeps its previous mirrors until: systemctl restart docker"
	}
	return ""
}
