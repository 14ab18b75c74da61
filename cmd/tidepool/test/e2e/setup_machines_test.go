package e2e

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
)

// clientMachine is a machine with files of its own in /etc, on which people run the lines of a server.
type clientMachine struct {
	*testing.T
	root string
	in   func(args ...string) (string, error)
	env  string // commands before each line
}

// sh runs a command line. All that it prints must contain a text.
func (m *clientMachine) sh(line string, succeeds bool, says string) {
	m.Helper()
	out, err := m.in("sh", "-c", "exec 2>&1; "+m.env+line)
	if err != nil {
		_, out, _ = strings.Cut(err.Error(), ": exit status")
	}
	if succeeds != (err == nil) || !strings.Contains(out, says) {
		m.Errorf("%s: want success: %t, and %q: %s", line, succeeds, says, out)
	}
}

func (m *clientMachine) write(name, text string) {
	m.Helper()
	must(m.T, os.MkdirAll(filepath.Dir(filepath.Join(m.root, name)), 0o755))
	must(m.T, os.WriteFile(filepath.Join(m.root, name), []byte(text), 0o755))
}

// pretend has a program print a text.
func (m *clientMachine) pretend(program, text string) {
	m.write("bin/"+program, "#!/bin/sh\necho "+text+"\n")
	m.env = "PATH=" + m.root + "/bin:$PATH; "
}

// TestLinesOnOtherMachines runs the server's lines on machines that are not as the manual's. It has a network of its own, because clients
// that do not use the server ask Docker Hub.
func TestLinesOnOtherMachines(t *testing.T) {
	testenv.NeedsLong(t) // TestSetupLine runs by default
	if !testenv.InNetwork(t, "curl", "containerd", "skopeo", "dockerd", "docker") {
		return
	}
	const host, ref = "10.99.0.1", "docker.io/library/app:1"
	testenv.Arrange(t, "ip", "address", "add", host+"/32", "dev", "lo")
	registry, _ := app(t, "library/app", 0)
	at, dir := host+":5000", t.TempDir()
	bin, err := program()
	must(t, err)
	run(t, nil, bin, "cert", "--dir", dir, host)
	config := mustWrite(t, filepath.Join(dir, "config.yaml"),
		"access: {url: 'https://"+at+"', tls_cert: "+dir+"/"+host+"/tls.crt, tls_key: "+dir+"/"+host+"/tls.key}\n")
	serve(t, "--config", config, "--upstream", "docker.io=http://"+registry, "--listen", at)
	line := func(client string) string {
		said := run(t, []string{noAdmin}, "sh", "-c", `exec "$@" 2>&1`, "sh", bin, "setup", client, "--config", config)
		return strings.Replace(regexp.MustCompile(`curl .*`).FindString(said), "| sudo sh", "| sh", 1)
	}
	check := func(client string) string { return bin + " setup " + client + " --check" }
	pull := "skopeo --insecure-policy inspect --raw docker://" + ref
	for name, test := range map[string]func(m *clientMachine){
		"each client, in a shell with a proxy": func(m *clientMachine) {
			for _, client := range []string{"containerd", "docker", "podman", "crio", "k3s", "buildkit"} {
				m.sh("export https_proxy=http://127.0.0.1:1; "+line(client), true, " read")
				m.sh(check(client), true, client+" uses the installed configuration")
			}
		},
		"containerd does not read the files": func(m *clientMachine) {
			for text, says := range map[string]string{
				strings.Replace(readsHosts, "/etc/containerd/certs.d", "", 1): "set config_path =", `disabled_plugins = ["cri"]`: "disabled_plugins",
				strings.Replace(readsHosts, "/etc/containerd/", "/opt/", 1): "config_path",
			} {
				m.write("etc/containerd/config.toml", text)
				m.sh(line("containerd"), false, says)
				m.sh(check("containerd"), false, says)
			}
			m.write("etc/containerd/config.toml", readsHosts+"[plugins.'io.containerd.grpc.v1.cri'.containerd]\nsnapshotter = 'soci'\n")
			m.sh(line("containerd"), true, "no restart is needed")
			m.write("etc/soci-snapshotter-grpc/config.toml", "[pull_modes.parallel_pull_unpack]\nenable = true\n")
			m.sh(line("containerd"), false, "layers bypass tidepool")
			m.sh(check("containerd"), false, "layers bypass tidepool")
		},
		"other files of podman": func(m *clientMachine) {
			for _, file := range []string{"home/.config/containers/registries.conf", "etc/containers/registries.conf.d/z.conf"} {
				m.write(file, "[[registry]]\nprefix = 'docker.io'\nlocation = '127.0.0.1:1'\n")
				m.sh(line("podman"), false, filepath.Base(file))
				m.sh(pull, false, "127.0.0.1:1")
				m.sh(bin+" setup podman --write --registry docker.io --address https://"+at, false, filepath.Base(file))
				m.sh(bin+" setup podman --undo", true, "")
				must(m.T, os.Remove(filepath.Join(m.root, file)))
			}
			m.sh(line("podman"), true, "")
			m.sh(pull, true, "schemaVersion")
		},
		"registries that podman blocks": func(m *clientMachine) {
			const main, ours = "etc/containers/registries.conf", "/etc/containers/registries.conf.d/tidepool.conf"
			const blocks = "[[registry]]\nlocation = 'docker.io'\nblocked = true\n"
			for _, text := range []string{
				blocks + "[[registry]]\nlocation = 'public.ecr.aws'\n# blocked = true\n",
				`registry = [{prefix = "*.io", blocked = true}]`,
				"[registries.search]\nregistries = ['public.ecr.aws']\n[registries.block]\nregistries = [\n  'docker.io',\n]\n",
			} {
				m.write(main, text)
				m.sh(line("podman"), true, "docker.io is left out, because /"+main+" blocks it")
				m.sh(`! grep -x 'prefix = "docker.io"' `+ours+" && cat "+ours, true, `prefix = "public.ecr.aws"`)
			}
			m.write(main, strings.Replace(blocks, "docker.io", "docker.io/other", 1))
			m.sh(line("podman"), true, "tidepool.conf: written")
			m.sh(pull, true, "schemaVersion")

			m.write(main, blocks) // the installed file now lifts a block
			m.sh(line("podman"), true, "tidepool.conf: written")
			m.sh(pull, false, "blocked")
			m.sh(line("podman"), true, "tidepool.conf: nothing to change")
			m.write(main, "")
			m.sh(line("podman")+" -s -- --undo", true, "tidepool.conf: removed")
		},
		"podman 6": func(m *clientMachine) {
			const overrides = "[[registry]]\nlocation = 'docker.io'\ninsecure = true\n"
			m.pretend("podman", "podman version 6.0.0")
			m.write("home/.config/containers/registries.conf", overrides)
			m.write("home/.config/containers/registries.conf.d/a.conf", overrides)
			m.sh(line("podman"), true, "")
			m.sh(check("podman"), true, "podman uses the installed configuration")
			m.sh("CONTAINERS_REGISTRIES_CONF=/dev/null "+check("podman"), false, "CONTAINERS_REGISTRIES_CONF is set")
			for _, name := range []string{"z.conf", "tidepool.conf"} {
				file := "etc/containers/registries.rootful.conf.d/" + name
				m.write(file, overrides)
				m.sh(line("podman"), false, file)
				m.sh(check("podman"), false, file)
				must(m.T, os.Remove(filepath.Join(m.root, file)))
			}
		},
		"an ordinary user": func(m *clientMachine) {
			m.pretend("id", "1000")
			m.sh(line("podman"), true, "/home/.config/containers/registries.conf.d/tidepool.conf: written")
			m.sh(pull, true, "schemaVersion")
			m.sh(line("docker"), false, "only root")
			m.write("home/.config/systemd/user/docker.service", "")
			m.sh(line("docker"), true, "/home/.config/docker/daemon.json: written\n"+m.root+
				"/home/.config/docker/certs.d/docker.io/hosts.toml: written\nrootless docker reads it after: systemctl --user restart")
		},
		"a Mac": func(m *clientMachine) {
			m.pretend("uname", "Darwin")
			m.pretend("sudo", "trusted")
			m.sh(line("docker"), true, "/home/.docker/daemon.json: written\n"+m.root+
				"/home/.docker/certs.d/docker.io/hosts.toml: written\nDocker Desktop reads it")
			m.sh(line("podman"), false, "| podman machine ssh sudo sh")
			m.sh(line("containerd"), false, "virtual machine")
		},
		"a proxy in docker's unit": func(m *clientMachine) {
			for direct, works := range map[string]bool{"localhost,.corp": false, "10.98.0.0/16": false, "a, 10.0.0.0/8": true, at: true, "*": true} {
				m.write("etc/systemd/system/docker.service.d/proxy.conf",
					"[Service]\nEnvironment=\"HTTPS_PROXY=http://127.0.0.1:1\" \"NO_PROXY="+direct+"\"\n")
				m.sh(line("docker"), works, "")
				m.sh(check("docker"), works, "")
			}
		},
		"a running docker with a proxy": func(m *clientMachine) {
			d := startDockerdBy(m.T, mustWrite(m.T, filepath.Join(m.root, "daemon.json"), "{}"), at, "HTTPS_PROXY=http://127.0.0.1:1")
			m.env = "export DOCKER_HOST=" + d.host + "; "
			m.sh(line("docker"), false, "add "+host+" to dockerd's NO_PROXY")
			m.sh(check("docker"), false, "add "+host+" to NO_PROXY")
		},
	} {
		t.Run(name, func(t *testing.T) {
			m := &clientMachine{T: t}
			m.root, m.in = freshMachine(t)
			test(m)
		})
	}
}
