package setup

import (
	"cmp"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"runtime"
	"slices"
	"strings"

	"github.com/tidepool-oci/tidepool/cache/base/textfile"
	"github.com/tidepool-oci/tidepool/deploy"
)

// client is a program that pulls images and has files on this machine that say from where.
type client struct {
	name    string
	root    string
	home    bool   // its files are an ordinary user's, below .config instead of /etc
	desktop bool   // it is Docker Desktop, whose files are below .docker
	buildx  string // replaces buildxDir for the user of this host
	next    string // what makes it read them

	containerd release // which one reads them; 0: nobody knows
}

var next = map[string]string{
	"docker":     "docker reads it after: systemctl restart docker",
	"buildx":     "new builders use it: docker buildx create --use. While the file exists, buildx cannot create builders with the remote driver",
	"containerd": "containerd reads it on each pull, so no restart is needed",
	"nerdctl":    "nerdctl reads it on each pull, so no restart is needed",
	"podman":     "podman, buildah and skopeo read it on each pull, so no restart is needed",
	"crio":       "CRI-O reads it after: systemctl reload crio",
	"k3s":        "k3s reads it when it starts: systemctl restart k3s (or k3s-agent)",
	"buildkit": "buildkitd reads it when it starts: systemctl restart buildkit. To make builds pull only from tidepool, use\n  " +
		"EXPERIMENTAL_BUILDKIT_SOURCE_POLICY=" + deploy.BuildPolicy + " docker buildx build …, " +
		"or buildctl build --source-policy-file " + deploy.BuildPolicy + " …",
}

// nextHosts is what docker's next is where it has a file for each registry.
const nextHosts = "docker reads it on each pull if it uses the containerd image store, in which case `docker info` shows " +
	"io.containerd.snapshotter.v1. Builds need: systemctl restart docker\n" +
	"Pushes to these registries are now blocked, and `push: true` would store the image only in tidepool.\n" +
	"To push to a registry itself, or if you use the classic store, see the output of `tidepool setup docker --no-fallback`"

// elsewhere says of the others what to do, as no file of this machine is theirs.
var elsewhere = map[string]string{
	"kind": "kind creates new nodes for each cluster, and they do not read this host's files: save the output of `tidepool setup kind`, and use " +
		"it with kind create cluster --config FILE",
	"helm":   "helm does not support mirrors, so there is no file to write: prefix the chart's name with the server, as `tidepool setup helm` shows",
	"ollama": "ollama has no file for this: it contacts the host that prefixes the model's name, as `tidepool setup ollama` shows",
}

// NoFileError says why nothing can be written for a client, and what to do instead.
type NoFileError struct{ Why string }

func (e NoFileError) Error() string { return e.Why }

// find is the client of that name on the machine whose files are below root.
func find(root, name string) (client, error) {
	c := client{name: name, root: root, next: next[name]}
	if why, ok := elsewhere[name]; ok {
		return c, NoFileError{why}
	}
	if c.next == "" {
		return c, NoFileError{fmt.Sprintf("tidepool writes no file for %s: see the output of `tidepool setup %[1]s`", name)}
	}
	if (name == "containerd" || name == "nerdctl") && filepath.Clean(root) == "/" {
		c.containerd = installedContainerd()
	}
	if filepath.Clean(root) != "/" {
		return c, nil
	}
	if name == "buildx" {
		return c.ofBuildxUser()
	}
	return c.ofUser(runtime.GOOS, os.Geteuid())
}

// ofUser is the client that a user of this machine has.
func (c client) ofUser(system string, uid int) (client, error) {
	home, err := os.UserHomeDir()
	hasMachine := system == "darwin" || system == "windows" // containers run in a virtual machine
	switch {
	case hasMachine && c.name == "docker":
		c.desktop, c.next = true, "Docker Desktop reads it after a restart"
	case hasMachine && c.name == "podman":
		return c, NoFileError{"podman runs in a virtual machine here, which does not read this host's files: tidepool setup podman --address " +
			"HOST:PORT | podman machine ssh sudo tee /etc/containers/registries.conf.d/tidepool.conf"}
	case hasMachine:
		return c, NoFileError{fmt.Sprintf("%s runs in a virtual machine here: add the output of `tidepool setup %[1]s` to its files there", c.name)}
	case uid != 0 && c.name == "docker" && isRootless(home, uid):
		c.next = "rootless docker reads it after: systemctl --user restart docker"
	case uid == 0 || c.name != "podman" && c.name != "nerdctl":
		return c, nil
	}
	if err != nil {
		return c, fmt.Errorf("for a non-root user, the file of %s is in the home directory: %w", c.name, err)
	}
	c.root, c.home = home, true
	return c, nil
}

// isRootless reports whether a user has a docker daemon of their own.
func isRootless(home string, uid int) bool {
	return exists(filepath.Join(home, ".config/systemd/user/docker.service")) ||
		exists(filepath.Join(cmp.Or(os.Getenv("XDG_RUNTIME_DIR"), fmt.Sprint("/run/user/", uid)), "docker.sock"))
}

// isHere reports whether the client is one of this machine, and not of files below a directory.
func (c client) isHere() bool { return c.home || filepath.Clean(c.root) == "/" }

// locate is where a file is that has this path where the client is root's.
func (c client) locate(name string) (string, error) {
	if rest, ok := strings.CutPrefix(name, buildxDir); ok && c.buildx != "" {
		name = c.buildx + rest
	} else if c.desktop {
		name = "/.docker" + strings.TrimPrefix(name, "/etc/docker")
	} else if c.home {
		name = "/.config" + strings.TrimPrefix(name, "/etc")
	}
	return locate(c.root, name)
}

func (c client) open(name string) (*file, error) {
	at, err := c.locate(name)
	if err != nil {
		return &file{path: filepath.Join(c.root, name)}, err
	}
	return open(at)
}

// target is one of a client's files, and how tidepool comes into it.
type target struct {
	path string
	form fileFormat
}

// fileFormat is how a kind of file takes a server in.
type fileFormat interface {
	// merge is text with the server in it; text itself where it has that already.
	merge(text string) (string, error)
	// remove is text without the server at address; text itself where it has nothing of it.
	remove(text, address string) (string, error)
}

// target is how tidepool comes into a file of the client's; to and f.Text do not matter where it is only taken out.
func (c client) target(f deploy.File, to deploy.Server) target {
	t := target{path: f.Path, form: own{f.Text, mark}}
	switch {
	case c.name == "buildx":
		t.form = tables{"buildkit", f.Text, to.Address}
	case strings.HasPrefix(f.Path, deploy.CertsDir(c.name)+"/"):
	case f.Path == deploy.BuildPolicy: // JSON has no comments
		t.form = own{text: f.Text}
	case c.name == "docker":
		t.form = daemonJSON{to}
	case c.name == "k3s":
		t.form = registriesYAML{to}
	default:
		t.form = tables{c.name, f.Text, to.Address}
	}
	return t
}

// authority is the file in which the client finds the authority that it trusts for the server; nil: it needs none. What
// is in that place already is used where to.CA names no other.
func (c client) authority(to *deploy.Server) (*target, error) {
	if to.Plain() || c.name == "buildx" && to.CA == "" {
		return nil, nil
	}
	place := deploy.CAFile(c.name, *to)
	if to.CA == "" {
		f, err := c.open(place)
		if err != nil || f.info == nil {
			return nil, f.failed(err)
		}
		to.CA = f.path
		return &target{place, own{text: f.text}}, nil
	}
	text, err := textfile.Read(to.CA)
	if err != nil {
		return nil, fmt.Errorf("cannot read the CA certificate: %w", err)
	}
	text = textfile.PEM(text)
	if !x509.NewCertPool().AppendCertsFromPEM(text) {
		return nil, fmt.Errorf("specify the file of the CA that signed the server's certificate: %s has %w", to.CA, textfile.ErrNoCertificate)
	}
	if c.name == "buildx" { // it copies the file into each builder, from whatever directory it is run in
		to.CA, err = filepath.Abs(to.CA)
		return nil, err
	}
	return &target{place, own{text: string(text)}}, nil
}

// written are the files in the client's directory for hosts that an earlier Write put there; last the one for which most
// directories were made, which go with it.
func (c client) written() ([]string, error) {
	dir := deploy.CertsDir(c.name)
	at, err := c.locate(dir)
	if err != nil || dir == "" {
		return nil, err
	}
	entries, err := os.ReadDir(at)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	made := map[string]int{}
	for _, e := range entries {
		for _, base := range []string{"hosts.toml", "ca.crt"} {
			name := path.Join(dir, e.Name(), base)
			at, err := c.locate(name)
			if f := (&file{path: at}); err == nil && exists(f.recordPath()) {
				if err := f.readRecord(); err != nil {
					return nil, f.failed(err)
				}
				made[name] = f.record.Made
			}
		}
	}
	names := slices.Sorted(maps.Keys(made))
	slices.SortStableFunc(names, func(a, b string) int { return made[a] - made[b] })
	return names, nil
}

// outdated are those of them that are not among targets; and the file for all registries that a person wrote for the
// server at address, as every registry that this does not know is cut off by it.
func (c client) outdated(targets []target, address string) ([]string, error) {
	names, err := c.written()
	if f, err := c.open(c.forAll()); err == nil && f.record == nil && leadsTo(f.text, address) {
		names = append(names, c.forAll())
	}
	return slices.DeleteFunc(names, func(name string) bool {
		return slices.ContainsFunc(targets, func(t target) bool { return t.path == name })
	}), err
}

// forAll is the file for all registries without one of their own.
func (c client) forAll() string { return path.Join(deploy.CertsDir(c.name), "_default/hosts.toml") }

func exists(name string) bool {
	_, err := os.Lstat(name)
	return err == nil
}
