package e2e

import (
	"bufio"
	"crypto/tls"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
)

// impostor answers for every host, with a certificate that nobody trusts, to clients that take it for their proxy.
func impostor(t *testing.T) *refuser {
	t.Helper()
	registry := new(refuser)
	registry.Server = httptest.NewUnstartedServer(registry)
	registry.StartTLS()
	t.Cleanup(registry.Close)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	t.Cleanup(func() { l.Close() })
	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			go func() {
				defer c.Close()
				q, err := http.ReadRequest(bufio.NewReader(c))
				if err != nil {
					return
				}
				if q.Method != http.MethodConnect {
					registry.ServeHTTP(httptest.NewRecorder(), q)
					return
				}
				if _, err := c.Write([]byte("HTTP/1.1 200 OK\r\n\r\n")); err != nil {
					return
				}
				secure := tls.Server(c, registry.TLS)
				if q, err = http.ReadRequest(bufio.NewReader(secure)); err != nil {
					return // the client refused the certificate
				}
				registry.ServeHTTP(httptest.NewRecorder(), q)
			}()
		}
	}()
	registry.URL = "http://" + l.Addr().String()
	return registry
}

// TestSetupKeepsCertificateChecks has podman and skopeo log in, push and list tags by the file that setup writes, at a
// registry whose certificate nobody trusts: they must not say a word to it.
func TestSetupKeepsCertificateChecks(t *testing.T) {
	testenv.Extended(t)
	t.Parallel()
	needs(t, "podman", "skopeo")
	needsRoot(t)
	registry := impostor(t)
	source, _ := app(t, "org/app", 0)
	p := newPodman(t, "127.0.0.1:1").(podman)
	for _, client := range []string{"podman", "crio"} {
		root := machine(t, "127.0.0.1:1", []string{client})
		file := filepath.Join(root, conf)
		env := append([]string{"CONTAINERS_REGISTRIES_CONF=" + file, "HTTPS_PROXY=" + registry.URL, "HTTP_PROXY=" + registry.URL,
			"NO_PROXY=127.0.0.1"}, p.env[1:]...)
		for what, command := range map[string][]string{
			"a login": append([]string{"podman"}, append(p.args, "login", "--authfile", filepath.Join(root, "auth.json"), "-u", "me", "-p", "secret", "docker.io")...),
			"a push": {"skopeo", "--registries-conf", file, "--insecure-policy", "copy", "-q", "--src-tls-verify=false", "--dest-creds", "me:secret",
				"docker://" + source + "/org/app:1", "docker://docker.io/org/app:1"},
			"a list of tags": {"skopeo", "--registries-conf", file, "list-tags", "--creds", "me:secret", "docker://docker.io/org/app"},
		} {
			if _, err := try(env, command[0], command[1:]...); err == nil || !strings.Contains(err.Error(), "certificate") {
				t.Errorf("%s, %s: it does not fail because of the certificate: %v", client, what, err)
			}
			if got := registry.take(); got != "" {
				t.Errorf("%s, %s: a registry that nobody trusts was asked\n%s", client, what, got)
			}
		}
	}
}

// TestSetupWithAuthority has clients pull from a tidepool whose certificate is of an authority that this machine does not
// trust, by the files that setup writes.
func TestSetupWithAuthority(t *testing.T) {
	testenv.Extended(t)
	t.Parallel()
	needs(t, "containerd", "ctr", "skopeo")
	needsRoot(t)
	const ref = "docker.io/library/app:1"
	registry, digest := app(t, "library/app", 0)
	g := newGate(t)
	pool := serve(t, "--upstream", "docker.io=http://"+registry,
		"--tls-cert", g.file("server", "client.cert"), "--tls-key", g.file("server", "client.key"))
	root := machine(t, "https://"+pool.addr, []string{"containerd", "podman"}, "--ca", g.file("ca.crt"))
	c := startContainerd(t, "127.0.0.1:1").(containerd)
	for range 2 { // the second time, setup is not told again
		if err := c.fetch(root, ref); err != nil {
			t.Errorf("containerd: %v", err)
		}
		checkBlobs(t, c.blobs, digest)
		if _, err := skopeoBy(root, "copy", "-q", "--src-cert-dir", filepath.Join(root, "etc/containers/certs.d", pool.addr), "docker://"+ref, "dir:"+t.TempDir()); err != nil {
			t.Errorf("skopeo: %v", err)
		}
		for _, client := range []string{"containerd", "podman"} {
			setUp(t, root, client, "--write", "--address", "https://"+pool.addr)
		}
	}
}

// TestSetupOfDocker has dockerd use a tidepool on another machine as its mirror, by the files that setup writes: one
// without TLS, and one whose certificate is of an authority that this machine does not trust. Docker takes either from
// 127.0.0.1 without being told, so both are at another address.
func TestSetupOfDocker(t *testing.T) {
	testenv.Extended(t)
	needs(t, "dockerd", "docker")
	needsRoot(t)
	_, err := program() // builds it once, outside of the network
	must(t, err)
	if !testenv.InNetwork(t, "dockerd", "docker") {
		return
	}
	const elsewhere, ref = "10.99.0.1", "docker.io/library/app:1"
	run(t, nil, "ip", "address", "add", elsewhere+"/32", "dev", "lo")
	registry, _ := app(t, "library/app", 0)
	g := newGate(t)
	g.client("elsewhere", g.ca, elsewhere)
	for scheme, flags := range map[string]struct{ serve, setup []string }{
		"http":  {},
		"https": {[]string{"--tls-cert", g.file("elsewhere", "client.cert"), "--tls-key", g.file("elsewhere", "client.key")}, []string{"--ca", g.file("ca.crt")}},
	} {
		t.Run(scheme, func(t *testing.T) {
			at := strings.Replace(address(t), "127.0.0.1", elsewhere, 1)
			serve(t, append(flags.serve, "--upstream", "docker.io=http://"+registry, "--listen", at)...)
			files := filepath.Join(machine(t, scheme+"://"+at, []string{"docker"}, flags.setup...), "etc/docker")
			d := startDockerdIn(t, files, at)
			for _, name := range []string{ref, at + "/" + ref} {
				if _, err := try(nil, "docker", "-H", d.host, "pull", "-q", name); err != nil {
					t.Errorf("docker did not pull %s through tidepool: %v", name, err)
				}
			}
		})
	}
}

// startDockerdIn starts a daemon by the files that setup wrote into a directory. dockerd looks for certificates in
// /etc/docker alone, so for this one that is the directory.
func startDockerdIn(t *testing.T, files, mirror string) docker {
	t.Helper()
	real, err := exec.LookPath("dockerd")
	must(t, err)
	dir := t.TempDir()
	mustWrite(t, filepath.Join(dir, "dockerd"), "#!/bin/sh\nexec unshare --mount sh -c 'mount --bind "+files+" /etc/docker && exec "+real+" \"$@\"' dockerd \"$@\"\n")
	must(t, os.Chmod(filepath.Join(dir, "dockerd"), 0o700))
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	return startDockerdBy(t, filepath.Join(files, "daemon.json"), mirror)
}
