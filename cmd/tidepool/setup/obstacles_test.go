package setup

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/tidepool-oci/tidepool/deploy"
)

// TestObstacles has files of others beside what Write installs. Write and Check say the same of them.
func TestObstacles(t *testing.T) {
	const (
		config   = "etc/containerd/config.toml"
		reads    = "[plugins.'io.containerd.cri.v1.images'.registry]\nconfig_path = '/etc/containerd/certs.d'\n"
		soci     = "version = 3\n[plugins.'io.containerd.cri.v1.images']\nsnapshotter = 'soci'\n" + reads
		parallel = "[pull_modes.parallel_pull_unpack]\nenable = "
		table    = "[[registry]]\nlocation = 'docker.io'\n"
		dropIn   = "etc/systemd/system/docker.service.d/proxy.conf"
		proxy    = "[Service]\nEnvironment=\"HTTP_PROXY=http://ann:secret@proxy.corp:3128\" "
	)
	for name, c := range map[string]struct {
		client string
		files  []string // names and texts
		says   string
	}{
		"AKS":                    {"containerd", []string{config, "version = 2\n" + reads}, ""},
		"no CRI":                 {"containerd", []string{config, "version = 3\ndisabled_plugins = ['io.containerd.grpc.v1.cri']\n" + reads}, "disabled_plugins"},
		"docker's containerd":    {"containerd", []string{config, `disabled_plugins = ["cri"]`}, "disabled_plugins"},
		"SOCI, as a pod sees it": {"containerd", []string{config, soci}, "layers bypass tidepool"},
		"SOCI in parallel mode":  {"containerd", []string{config, soci, sociConfig, parallel + "true"}, "FastImagePull"},
		"SOCI in its other mode": {"containerd", []string{config, soci, sociConfig, parallel + "false"}, ""},
		"SOCI with containerd 1": {"containerd", []string{config, "version = 2\n[plugins.'io.containerd.grpc.v1.cri']\ncontainerd.snapshotter = 'soci'\n" +
			"registry.config_path = '/etc/containerd/certs.d'"}, "SOCI"},
		"an earlier table":          {"podman", []string{registriesDir + "/a.conf", table}, ""},
		"a later table":             {"crio", []string{registriesDir + "/z.conf", table}, "z.conf takes precedence for docker.io"},
		"one for another registry":  {"podman", []string{registriesDir + "/z.conf", "[[registry]]\nlocation = 'quay.io'"}, ""},
		"a table of root":           {"podman", []string{"root/.config/containers/registries.conf.d/a.conf", table}, "a.conf takes precedence for docker.io"},
		"root's own file":           {"podman", []string{"root/.config/containers/registries.conf", "# empty"}, "registries.conf instead"},
		"Podman 6: root's own file": {"podman", []string{vendorMain, "", "root/.config/containers/registries.conf", table}, ""},
		"Podman 6: an earlier name": {"podman", []string{vendorMain, "", "root/.config/containers/registries.conf.d/a.conf", table}, ""},
		"Podman 6: a later name":    {"podman", []string{vendorMain, "", vendorMain + ".d/z.conf", table}, "z.conf takes precedence for docker.io"},
		"Podman 6: a masked file":   {"podman", []string{vendorMain, "", vendorMain + ".d/z.conf", table, registriesDir + "/z.conf", ""}, ""},
		"Podman 6: for root":        {"crio", []string{vendorMain, "", "etc/containers/registries.rootful.conf.d/z.conf", table}, "z.conf takes precedence"},
		"Podman 6: for other users": {"podman", []string{vendorMain, "", "etc/containers/registries.rootless.conf.d/z.conf", table}, ""},
		"Podman 6: the same name":   {"podman", []string{vendorMain, "", "etc/containers/registries.rootful.conf.d/tidepool.conf", ""}, "tidepool.conf instead"},
		"a proxy":                   {"docker", []string{dropIn, proxy + `"NO_PROXY=localhost"`}, "proxy.corp:3128: add 10.0.0.1 to NO_PROXY in"},
		"a proxy for others":        {"docker", []string{dropIn, proxy + `"NO_PROXY=localhost, 10.0.0.0/8"`}, ""},
		"a proxy in a comment":      {"docker", []string{"etc/default/docker", "#export http_proxy=http://proxy.corp:3128"}, ""},
		"a proxy in daemon.json":    {"docker", []string{"etc/docker/daemon.json", `{"proxies": {"http-proxy": "http://proxy.corp:3128"}}`}, "daemon.json, and restart"},
		"tidepool as the proxy":     {"docker", []string{dropIn, "Environment=HTTP_PROXY=http://10.0.0.1:5000"}, ""},
		"a proxy of another client": {"k3s", []string{"etc/systemd/system/k3s.service.env", "http_proxy='proxy.corp:3128'"}, "k3s reaches tidepool through the proxy"},
	} {
		root := t.TempDir()
		for i := 0; i < len(c.files); i += 2 {
			put(t, root, c.files[i], c.files[i+1])
		}
		d, err := Write(root, c.client, deploy.Server{Address: "10.0.0.1:5000", Registries: []string{"docker.io"}})
		said := strings.Join(d.Others, "\n")
		if err != nil || d.Unread != (c.says != "") || !strings.Contains(said, c.says) || strings.Contains(said, "secret") {
			t.Errorf("%s: %+v, %v", name, d, err)
		}
		if problems, err := Check(root, c.client); err != nil || strings.Join(problems, "\n") != said {
			t.Errorf("%s: Check says %q, %v", name, problems, err)
		}
	}
}

func TestIPv6Addresses(t *testing.T) {
	const at = "[2001:db8::1]:5000"
	for _, c := range []struct {
		client, config string
		to             deploy.Server
		works          bool
	}{
		{"podman", "", deploy.Server{Address: at}, false},
		{"crio", "", deploy.Server{Address: "https://" + at}, false},
		{"containerd", "version = 2", deploy.Server{Address: at}, true},
		{"containerd", "version = 2", deploy.Server{Address: "10.0.0.1:5000", Second: at}, true},
		{"containerd", "version = 2", deploy.Server{Address: at, Second: "10.0.0.1:5000"}, false},
		{"containerd", "version = 2", deploy.Server{Address: at, Fallback: true}, false},
		{"containerd", "version = 2", deploy.Server{Address: at, AnyUpstream: true}, false},
		{"containerd", "version = 3", deploy.Server{Address: at, Fallback: true}, true},
	} {
		root := t.TempDir()
		put(t, root, containerdConfig, c.config)
		before := tree(t, root)
		if _, err := Write(root, c.client, c.to); c.works != (err == nil) || err != nil && !strings.Contains(err.Error(), "use a host name") {
			t.Errorf("%+v: %v", c, err)
		}
		if !c.works {
			equal(t, "refused", tree(t, root), before)
		}
	}
}

func TestFilesOfAUser(t *testing.T) {
	home := t.TempDir()
	t.Setenv("HOME", home)
	t.Setenv("XDG_RUNTIME_DIR", home)
	check := func(system, name, want string) {
		t.Helper()
		c, err := client{name: name, root: "/"}.ofUser(system, 1000)
		got := ""
		if err == nil {
			got, err = c.locate("/etc/docker/daemon.json")
		}
		if got != want && (err == nil || !strings.Contains(err.Error(), want)) {
			t.Errorf("%s on %s: %s, %v", name, system, got, err)
		}
	}
	check("darwin", "docker", filepath.Join(home, ".docker/daemon.json"))
	check("darwin", "podman", "podman machine ssh")
	check("windows", "containerd", "virtual machine")
	check("linux", "docker", "/etc/docker/daemon.json")
	put(t, home, "docker.sock", "")
	check("linux", "docker", filepath.Join(home, ".config/docker/daemon.json"))
}
