package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/BurntSushi/toml"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// forEachSetup runs a test for each way to configure a client, with the commands that install and remove the configuration.
func forEachSetup(t *testing.T, client string, test func(h *adviceHost, install, undo string)) {
	for _, scheme := range []string{"http", "https"} {
		t.Run(scheme, func(t *testing.T) {
			h := newAdviceHost(t, scheme, "")
			test(h, "tidepool setup "+client+" --write"+h.flags, "tidepool setup "+client+" --undo")
		})
	}
	t.Run("installer", func(t *testing.T) {
		h := newAdviceHost(t, "https", "")
		line := h.installer(client)
		test(h, line, line+" -s -- --undo")
	})
}

// dockerTrustsMirror applies the rule of Docker 28 and later to the host's files, because the installed Docker may be older.
func (h *adviceHost) dockerTrustsMirror() {
	h.Helper()
	dir := filepath.Join(h.root, "etc/docker/certs.d/docker.io")
	var hub struct {
		CA   string
		Host map[string]struct {
			CA           string
			Capabilities []string
		}
	}
	if _, err := toml.DecodeFile(dir+"/hosts.toml", &hub); err != nil {
		h.Errorf("want a hosts.toml that gives Docker the mirror's CA: %v", err)
		return
	}
	mirror := hub.Host[h.url]
	if read(h.T, filepath.Join(dir, mirror.CA)) != read(h.T, h.root+"/tls/ca.crt") || !slices.Equal(mirror.Capabilities, []string{"pull", "resolve"}) {
		h.Errorf("the mirror is %+v, want tidepool's CA and only pull and resolve", mirror)
	}
	if hub.CA != "" || len(glob(h.T, dir+"/*.crt")) > 0 {
		h.Error("Docker trusts tidepool's CA for Docker Hub itself")
	}
}

func TestAdviceForDocker(t *testing.T) {
	if !inAdviceNetwork(t, "dockerd", "docker", "docker-registry") {
		return
	}
	for _, store := range dockerStores(t) {
		t.Run(store, func(t *testing.T) {
			forEachSetup(t, "docker", func(h *adviceHost, install, undo string) {
				h.sh(install, true, "systemctl restart docker")
				if strings.HasPrefix(h.url, "https:") {
					h.dockerTrustsMirror()
				}
				h.startDocker(store)
				h.sh("tidepool setup docker --check", true, "")
				name := h.usesCache(dockerPull, "docker.io")
				h.usesCache(dockerBuild, "docker.io")
				h.pushesToRegistry("docker tag " + name + " team/pushed:1 && docker push team/pushed:1")

				warmed, _ := h.publish("docker.io")
				h.sh(h.admin("warm "+warmed), true, "")
				h.upstream.When().Status(503)
				h.staysOffRegistry("docker pull -q "+warmed, true, "")
				h.pool.stop(h.T)
				h.bypassesCache(dockerPull, "docker.io")

				h.pool.restart()
				h.sh(undo, true, "")
				h.sh("find /etc/docker -type f ! -name key.json | grep .", false, "")
			})
		})
	}
}

// This repeats a request of Docker 29, because the installed Docker may be older. Clients that verify signatures must see the outage.
func TestDockerNeedsNoReferrersTagInOutage(t *testing.T) {
	testenv.Extended(t)
	t.Parallel()
	needs(t, "curl")
	pool := serve(t, "--upstream", "docker.io="+origintest.Dead(t))
	const docker = "docker/29.7.2 containerd-client/2.2.0"
	list := "sha256-" + strings.Repeat("a", 64)
	for _, c := range []struct{ agent, tag, want string }{
		{docker, list, "404"}, {docker, list + ".sig", "50"}, {docker, "1", "50"}, {"cosign/v3.0.4", list, "50"},
	} {
		got := run(t, nil, "curl", "-so", os.DevNull, "-w", "%{http_code}", "-A", c.agent, pool.addr+"/v2/team/app/manifests/"+c.tag)
		if !strings.HasPrefix(got, c.want) {
			t.Errorf("%s gets %s for the tag %s, want a status that starts with %s", c.agent, got, c.tag, c.want)
		}
	}
}

// A running builder keeps the mirrors with which it first resolved an image.
func TestAdviceToRestartDocker(t *testing.T) {
	if !inAdviceNetwork(t, "dockerd", "docker") {
		return
	}
	for _, store := range dockerStores(t) {
		t.Run(store, func(t *testing.T) {
			h := newAdviceHost(t, "http", "")
			daemon := h.startDocker(store)
			h.bypassesCache(dockerBuild, "docker.io")
			h.sh("tidepool setup docker --write"+h.flags, true, "systemctl restart docker")
			h.sh("tidepool setup docker --check", false, "systemctl restart docker")
			daemon.stop(t)
			daemon = h.startDocker(store)
			h.sh("touch /etc/docker/daemon.json; tidepool setup docker --check", true, "")
			h.usesCache(dockerBuild, "docker.io")
			h.sh("tidepool setup docker --undo", true, "systemctl restart docker")
			daemon.stop(t)
			h.startDocker(store)
			h.bypassesCache(dockerPull, "docker.io")
		})
	}
}

func TestAdviceForDockerWithOtherCertificates(t *testing.T) {
	if !inAdviceNetwork(t, "dockerd", "docker") {
		return
	}
	for _, store := range dockerStores(t) {
		t.Run(store, func(t *testing.T) {
			h := newAdviceHost(t, "https", "")
			h.write("etc/docker/certs.d/docker.io/proxy.crt", read(t, h.root+"/public.crt"))
			command := h.advice(h.installer("docker"), `impersonate Docker Hub, run: (.*)`)
			h.sh("tidepool setup docker --write"+h.flags, true, command)
			h.sh("tidepool setup docker --check", false, "impersonate Docker Hub")
			h.sh("ls /etc/docker/certs.d/docker.io | grep -v proxy.crt", false, "")
			h.sh(command+" && tidepool setup docker --check && "+h.installer("docker"), true, "")
			h.startDocker(store)
			h.usesCache(dockerPull, "docker.io")
			h.usesCache(dockerBuild, "docker.io")
		})
	}
}

func TestAdviceKeepsOtherMirrorsOfDocker(t *testing.T) {
	if !inAdviceNetwork(t, "dockerd", "docker") {
		return
	}
	h := newAdviceHost(t, "https", "")
	h.write("etc/docker/daemon.json", `{"registry-mirrors": ["https://mirror.test"]}`)
	command := h.advice(h.installer("docker"), `To keep them, run: (.*)`)
	h.sh("test -e /etc/docker/certs.d/docker.io", false, "")
	h.sh(command+" && cat /etc/docker/certs.d/docker.io/hosts.toml", true, "https://mirror.test")
	h.sh("tidepool setup docker --check", true, "")
}

// Docker reads these files with containerd's code, so ctr stands in for a Docker without the containerd image store.
func TestAdviceForDockerWithoutFallback(t *testing.T) {
	if !inAdviceNetwork(t, "dockerd", "docker", "containerd", "ctr", "docker-registry") {
		return
	}
	for _, scheme := range []string{"http", "https"} {
		t.Run(scheme, func(t *testing.T) {
			h := newAdviceHost(t, scheme, "")
			h.sh("tidepool setup docker --write"+h.flags, true, "")
			h.sh("tidepool setup docker --no-fallback --write"+h.flags, true, "Pushes to these registries are now blocked")
			pull := "ctr content fetch --all-platforms --hosts-dir /etc/docker/certs.d $image"
			push := "ctr images push --hosts-dir /etc/docker/certs.d ghcr.io/team/pushed:1 $image"
			if slices.Contains(dockerStores(t), "containerd") {
				pull = dockerPull
				push = "docker tag $image ghcr.io/team/pushed:1 && docker push ghcr.io/team/pushed:1"
				h.startDocker("containerd")
				h.usesCache(dockerBuild, "ghcr.io")
			} else {
				h.startContainerd()
			}
			h.usesCache(pull, "docker.io")
			push = "image=" + h.usesCache(pull, "ghcr.io") + "; " + push
			h.staysOffRegistry(push, false, "store the image only here")

			recipe := strings.ReplaceAll(h.advice("tidepool setup docker --no-fallback"+h.flags, `(#   server = .*\n(?:#   .*\n)+)`), "#", "")
			const file = "etc/docker/certs.d/ghcr.io/hosts.toml"
			h.write(file, recipe+h.advice("grep ^ca "+file, `(.*)`))
			h.pushesToRegistry(push)
			h.usesCache(pull, "ghcr.io")
			h.sh("tidepool setup docker --check", true, "")

			h.pool.stop(t)
			for _, registry := range []string{"docker.io", "ghcr.io"} {
				name, _ := h.publish(registry)
				h.staysOffRegistry("image="+name+"; "+pull, false, "connection refused")
			}
		})
	}
}

func TestAdviceForDockerWithLogins(t *testing.T) {
	if !inAdviceNetwork(t, "dockerd", "docker") {
		return
	}
	const warning = "does not log in to a mirror"
	for _, store := range dockerStores(t) {
		t.Run(store, func(t *testing.T) {
			h := newAdviceHost(t, "https", "htpasswd: "+mustWrite(t, t.TempDir()+"/users", "")+
				", rules: [{who: 'user:*', may: pull}, {who: anyone, may: pull, on: 'ghcr.io/**'}]")
			for _, command := range []string{h.installer("docker"), "tidepool setup docker --check", "tidepool setup docker --write" + h.flags} {
				h.sh(command, true, warning)
			}
			h.advice(h.admin("doctor --config config.yaml"), "(client docker.*"+warning+")")
			h.startDocker(store)
			h.bypassesCache(dockerPull, "docker.io")

			h.pool.stop(t)
			h.write("config.yaml", strings.Replace(read(t, h.root+"/config.yaml"), "user:*", "network:"+gateway, 1))
			h.pool.restart()
			h.sh("tidepool setup docker --check 2>&1 | grep warning", false, "")
			h.usesCache(dockerPull, "docker.io")
		})
	}
}

func TestAdviceForContainerdAndPodman(t *testing.T) {
	if !inAdviceNetwork(t, "containerd", "ctr", "podman") {
		return
	}
	for client, pull := range map[string]string{"containerd": ctrPull, "podman": podmanPull} {
		t.Run(client, func(t *testing.T) {
			forEachSetup(t, client, func(h *adviceHost, install, undo string) {
				warning := "" // Podman has no login here, but pods may have pull secrets
				if client == "containerd" {
					h.startContainerd()
					warning = "with its own credentials will get 403"
				}
				h.sh(install, true, warning)
				for _, registry := range []string{"docker.io", "registry-1.docker.io", "ghcr.io"} {
					h.usesCache(pull, registry)
				}
				denied := h.upstream.When(origintest.Manifest).Status(403)
				private, _ := h.publish("ghcr.io")
				h.staysOffRegistry("image="+private+"; "+pull, false, "")
				denied.End()
				h.sh(undo, true, "")
				h.bypassesCache(pull, "docker.io")

				h.sh("tidepool setup "+client+" --write --fallback"+h.flags, true, "")
				h.usesCache(pull, "docker.io")
				h.pool.stop(h.T)
				h.bypassesCache(pull, "docker.io")
			})
		})
	}
}

func TestAdviceAfterRecall(t *testing.T) {
	if !inAdviceNetwork(t, "dockerd", "docker", "podman") {
		return
	}
	for _, store := range append(dockerStores(t), "podman") {
		t.Run(store, func(t *testing.T) {
			h := newAdviceHost(t, "http", "")
			client := "docker"
			if store == "podman" {
				client = store
			}
			h.sh("tidepool setup "+client+" --write"+h.flags, true, "")
			if client == "docker" {
				h.startDocker(store)
			}
			pull := client + " pull -q $image"
			harmless := h.usesCache(pull, "docker.io")
			const onlyByDigest = `at=$($client image inspect -f '{{index .RepoDigests 0}}' $image) && $client rmi $image && $client pull -q $at`
			for _, then := range []string{":", "$client tag $image mine:1", onlyByDigest} {
				name := h.usesCache(pull, "docker.io")
				id := h.advice(client+" image inspect -f {{.Id}} "+name, `([0-9a-f]{64})`)
				h.sh("client="+client+" image="+name+"; "+then+" && $client image inspect "+id, true, "")
				cleanup := h.advice(h.admin("recall --yes --because malicious "+name), fmt.Sprintf(`(?m)^  (%s images .*)`, client))
				h.sh(cleanup, true, "")
				h.sh(client+" image inspect -f {{.RepoTags}} "+id, false, "")
				h.sh(cleanup, true, "") // as on a host that never had the image
			}
			h.sh(client+" image inspect "+harmless, true, "")
		})
	}
}

func TestUpgradeOfDockerSetup(t *testing.T) {
	// 1.5.0 wrote other files, which setup still has to remove.
	releases := append([]string{lastRelease(t)}, slices.DeleteFunc(slices.Clone(olderReleases), func(binary string) bool {
		return !strings.HasSuffix(binary, "61921d95")
	})...)
	if !inAdviceNetwork(t) {
		return
	}
	h := newAdviceHost(t, "https", "")
	for _, release := range releases {
		for _, updates := range []bool{false, true} {
			h.sh(release+" setup docker --write"+h.flags, true, "")
			if updates {
				h.sh("tidepool setup docker --write --address "+h.url+" && tidepool setup docker --check", true, "")
				h.dockerTrustsMirror()
			}
			h.sh("tidepool setup docker --undo", true, "")
			h.sh("find /etc/docker -mindepth 1 | grep .", false, "")
		}
	}
}
