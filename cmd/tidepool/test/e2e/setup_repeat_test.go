package e2e

import (
	"fmt"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/setup"
	"github.com/tidepool-oci/tidepool/deploy"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// installerHost is a machine on which the one-line installer and setup --write take turns.
type installerHost struct {
	clientMachine
	client string
	caFile string
}

func newInstallerHost(t *testing.T, client string) *installerHost {
	ca, err := origintest.NewCA()
	must(t, err)
	h := &installerHost{T: t, client: client}
	h.root, h.in = freshMachine(t)
	h.caFile = mustWrite(t, filepath.Join(h.root, "ca.pem"), string(ca.PEM()))
	for _, program := range []string{"containerd", "docker", "podman"} { // the installer's checks would spend most of the time in them
		h.pretend(program, "&& exit 1")
	}
	return h
}

// installer returns the command that runs a server's installer.
func (h *installerHost) installer(to deploy.Server) string {
	var authority []byte
	if to.CA != "" {
		authority, _ = os.ReadFile(to.CA) // the comparison with --write would show an error
	}
	script, err := setup.Script(h.client, to, string(authority))
	must(h.T, err)
	h.write("installer", script)
	return "sh " + filepath.Join(h.root, "installer")
}

func (h *installerHost) setupWrite(root string, to deploy.Server) {
	_, err := setup.Write(root, h.client, to)
	must(h.T, err)
}

var writtenBy = regexp.MustCompile("# Written by `tidepool setup.*\n")

// clientFiles returns the files that clients read below root, and the names of their records. An empty directory in certs.d counts,
// because it hides _default.
func clientFiles(t *testing.T, root string) map[string]string {
	files := map[string]string{}
	for _, dir := range []string{"etc/docker", "etc/containerd/certs.d", "etc/containers/certs.d",
		"etc/containers/registries.conf.d", "etc/rancher", "etc/buildkit"} {
		_ = fs.WalkDir(os.DirFS(root), dir, func(name string, entry fs.DirEntry, err error) error { // most do not exist
			switch {
			case err != nil || entry.IsDir() && filepath.Base(filepath.Dir(name)) != "certs.d":
			case entry.IsDir() || filepath.Ext(name) == ".tidepool-setup":
				files[name] = ""
			default:
				text, err := os.ReadFile(filepath.Join(root, name))
				must(t, err)
				files[name] = writtenBy.ReplaceAllString(string(text), "")
			}
			return nil
		})
	}
	return files
}

// TestInstallerAndWriteTakeTurns checks that whatever came before, a machine has exactly the files of the last command.
func TestInstallerAndWriteTakeTurns(t *testing.T) {
	testenv.Extended(t)
	needsRoot(t)
	for seed, client := range setup.Scripted {
		t.Run(client, func(t *testing.T) {
			random := rand.New(rand.NewPCG(uint64(seed), 0))
			h := newInstallerHost(t, client)
			empty := clientFiles(t, h.root)
			var history []string
			for range 40 {
				to := deploy.Server{
					Address:    []string{"https://a.corp:5000", "https://b.corp:443"}[random.IntN(2)],
					Registries: [][]string{{"docker.io"}, {"docker.io", "ghcr.io"}, {"apps.corp:8443", "docker.io"}}[random.IntN(3)],
					CA:         h.caFile,
				}
				fresh := t.TempDir()
				h.setupWrite(fresh, to)
				want := clientFiles(t, fresh)
				step := []string{"installer", "installer", "--write", "--write", "installer --undo", "--undo"}[random.IntN(6)]
				history = append(history, fmt.Sprint(step, " ", to.Address, to.Registries))
				switch step {
				case "installer":
					h.sh(h.installer(to), true, "")
				case "--write":
					h.setupWrite(h.root, to)
				case "installer --undo":
					h.sh(h.installer(to)+" --undo", true, "")
					want = empty
				default:
					_, err := setup.Undo(h.root, client)
					must(t, err)
					want = empty
				}
				if got := clientFiles(t, h.root); !maps.Equal(got, want) {
					t.Fatalf("after %q:\ngot  %q\nwant %q", history, got, want)
				}
			}
		})
	}
}

// TestInstallerKeepsOthersSettings checks the opposite: what tidepool did not write is never lost.
func TestInstallerKeepsOthersSettings(t *testing.T) {
	testenv.Extended(t)
	needsRoot(t)
	for client, c := range map[string]struct {
		file, text string
		canUpdate  bool
	}{
		"docker":     {"etc/docker/daemon.json", `{"log-driver": "local"}`, false},
		"k3s":        {"etc/rancher/k3s/registries.yaml", "configs:\n  a.corp:\n    auth:\n      username: ann\n", false},
		"containerd": {"etc/containerd/certs.d/docker.io/hosts.toml", "server = 'https://mirror.corp'\n", true},
	} {
		t.Run(client, func(t *testing.T) {
			h := newInstallerHost(t, client)
			first := deploy.Server{Address: "https://a.corp:5000", Registries: []string{"docker.io"}, CA: h.caFile}
			second := first
			second.Address = "https://b.corp:5000"
			keeps := func(want map[string]string, names ...string) {
				t.Helper()
				got := clientFiles(t, h.root)
				for _, name := range names {
					if got[name] != want[name] {
						t.Errorf("%s: got %q, want %q", name, got[name], want[name])
					}
				}
			}
			h.write(c.file, c.text)
			original := clientFiles(t, h.root)
			h.setupWrite(h.root, first)
			merged := clientFiles(t, h.root)
			h.sh(h.installer(second), c.canUpdate, "")
			if !c.canUpdate {
				keeps(merged, c.file, deploy.CAFile(client, first)[1:], "etc/docker/certs.d/docker.io/hosts.toml")
			}
			h.sh(h.installer(second)+" --undo", true, c.file+": restored")
			if got := clientFiles(t, h.root); !maps.Equal(got, original) {
				t.Errorf("got %q, want %q", got, original)
			}

			must(t, os.Remove(filepath.Join(h.root, c.file)))
			h.sh(h.installer(first), true, "")
			h.write(c.file, clientFiles(t, h.root)[c.file]+"\n")
			edited := clientFiles(t, h.root)
			h.sh(h.installer(second), false, "add these lines")
			h.sh(h.installer(second)+" --undo", false, "take these lines out")
			keeps(edited, c.file, deploy.CAFile(client, first)[1:])
		})
	}
}

// TestInstallerKeepsRegistriesThatItOmits runs the installer of a server with a private registry after --write. Without its files,
// clients would ask whatever host has that registry's name.
func TestInstallerKeepsRegistriesThatItOmits(t *testing.T) {
	testenv.Extended(t)
	needsRoot(t)
	for client, file := range map[string]string{"containerd": certsDir + "/apps.corp/hosts.toml", "podman": conf} {
		h := newInstallerHost(t, client)
		h.env += "export omits_registries=1; "
		all := deploy.Server{Address: "https://a.corp:5000", Registries: []string{"apps.corp", "docker.io"}, CA: h.caFile}
		public := deploy.Server{Address: all.Address, Registries: []string{"docker.io"}, CA: h.caFile}
		h.setupWrite(h.root, all)
		want := clientFiles(t, h.root)
		h.sh(h.installer(public), client == "containerd", "")
		if got := clientFiles(t, h.root); !maps.Equal(got, want) || got[file] == "" {
			t.Errorf("%s: got %q, want %q", client, got, want)
		}

		h.sh(h.installer(public)+" --undo", true, file+": removed")
		h.sh(h.installer(all), true, "")
		h.sh(h.installer(public), true, "") // its own files still follow the server
		if got := clientFiles(t, h.root)[file]; got == want[file] {
			t.Errorf("%s: the installer's own file was not updated: %q", client, got)
		}
	}
}
