package interop

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/google/go-containerregistry/pkg/crane"

	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// The phases in which all requests are made. Each has its own tags to push and delete.
const (
	before = "before"
	after  = "after"
	back   = "back"
)

// The credentials of clients.
const (
	anonymous = ""
	user      = "ann:" + password
	impostor  = "ann:wrong"
)

// refused is the answer to a request that fails: with a 4xx status for the script, and with any error for other clients.
const refused = "refused"

// probe is a client's command, and what it must print.
type probe struct{ who, command, want string }

// fill gives Docker Hub and distribution their images. Both have a different library/nginx:1.
func (m *migration) fill() {
	t := m.t
	m.digests = map[string]string{}
	spec := func() origintest.Spec {
		return origintest.Spec{Seed: uint64(len(m.digests)), Platforms: []string{"linux/amd64", "linux/arm64"}}
	}
	m.hub.RequireToken(origintest.TokenServer{})
	m.digests["public"] = m.hub.PutImage("library/nginx", "1", spec()).Top.Digest.String()
	if m.isMirror {
		if m.hasLogins {
			m.hub.Account("site", password)
			m.hub.Private()
		}
		return
	}
	source := origintest.New()
	address := origintest.Serve(t, source).Addr()
	stock := m.runContainer(m.program, trialAddress)
	defer stock.stop()
	for _, image := range [][2]string{
		{"overwritten", "team/app:1"}, {"app", "team/app:1"}, {"other", "team/app:2"}, {"untagged", "team/app@"},
		{"late", "team/late:1"}, {"next", "team/late@"}, {"mirrored", "library/nginx:1"}, {"nested", "docker.io/nginx:1"},
		{"path", "quay.io/acme/node:1"},
		{before, "team/scratch:old-before"}, {after, "team/scratch:old-after"}, {back, "team/scratch:old-back"},
	} {
		name, target := image[0], image[1]
		m.digests[name] = source.PutImage("source", name, spec()).Top.Digest.String()
		if strings.HasSuffix(target, "@") {
			target += m.digests[name]
		}
		must(t, crane.Copy(address+"/source:"+name, trialAddress+"/"+target, crane.Insecure))
	}
	m.digests["early"] = m.digests["late"]
}

func (m *migration) url() string {
	if m.hasTLS || m.isBehindNginx {
		return "https://registry.corp:5000"
	}
	return "http://registry.corp:5000"
}

// prepareClients makes the registry containerd's mirror for several registries.
func (m *migration) prepareClients() {
	paths := map[string]string{"docker.io": "", "ghcr.io": "", "cgr.dev": "", "registry.corp:5000": "", "quay.io": "/v2/quay.io"}
	for registry, path := range paths {
		dir := filepath.Join(m.other.dir, "certs.d", registry)
		must(m.t, os.MkdirAll(dir, 0o700))
		text := fmt.Sprintf("server = %[1]q\noverride_path = %[2]t\n[host.%[1]q]\noverride_path = %[2]t\n", m.url()+path, path != "")
		must(m.t, os.WriteFile(filepath.Join(dir, "hosts.toml"), []byte(text), 0o600))
	}
	m.runContainerd()
}

// functions returns the shell functions with which probes run the clients. Those for pulls download the image, and print its digest.
func (m *migration) functions(who string) string {
	if !m.hasLogins && !m.isBehindNginx {
		who = anonymous
	}
	return fmt.Sprintf(`REGISTRY=registry.corp:5000 URL=%s LOGIN=%q`, m.url(), who) + `
work=$(mktemp -d) && export DOCKER_CONFIG=$work
[ -z "$LOGIN" ] || echo "{\"auths\": {\"$REGISTRY\": {\"auth\": \"$(echo -n "$LOGIN" | base64 -w0)\"}}}" >$work/config.json
by_containerd() {
  ctr content fetch --all-platforms --hosts-dir certs.d ${LOGIN:+--user "$LOGIN"} $1 >&2
  ctr images list | awk 'NR == 2 {print $3}'
  ctr images remove --sync $1 >&2
}
by_skopeo() {
  skopeo --insecure-policy copy --all --src-tls-verify=false docker://$REGISTRY/$1 dir:$work/image >&2
  skopeo manifest-digest $work/image/manifest.json
}
by_crane() { crane pull --insecure --format oci $REGISTRY/$1 $work/image && jq -r '.manifests[0].digest' $work/image/index.json; }
by_script() {
  status=$(curl -sS -X $1 -o $work/body -w '%{http_code}' --cacert "$SSL_CERT_FILE" ${LOGIN:+--user "$LOGIN"} \
    -H 'Accept: application/vnd.oci.image.index.v1+json' "$URL/v2/$2") || true
  case $status in 2*) jq -rc "${3:-empty}" $work/body ;; 4*) echo refused ;; *) echo "status $status" ;; esac
}
`
}

// allowed returns the requests that succeed in a phase.
func (m *migration) allowed(phase string) []probe {
	d := m.digests
	if m.isMirror {
		catalog := `["library/nginx"]`
		if phase == after { // as the manual says
			catalog = refused
		}
		return []probe{
			{user, "by_containerd docker.io/library/nginx:1", d["public"]},
			{user, "by_skopeo library/nginx@" + d["public"], d["public"]},
			{user, "by_crane library/nginx:1", d["public"]},
			{user, "by_script GET library/nginx/tags/list .tags", `["1"]`},
			{user, "by_script GET _catalog .repositories", catalog},
		}
	}
	probes := []probe{
		{user, "by_containerd registry.corp:5000/team/app:1", d["app"]},
		{user, "by_containerd registry.corp:5000/team/app@" + d["overwritten"], d["overwritten"]},
		{user, "by_containerd docker.io/library/nginx:1", d["mirrored"]},
		{user, "by_containerd ghcr.io/team/app:2", d["other"]},
		{user, "by_containerd cgr.dev/team/app:1", d["app"]},
		{user, "by_containerd quay.io/acme/node:1", d["path"]},
		{user, "by_skopeo team/app@" + d["untagged"], d["untagged"]},
		{user, "by_skopeo docker.io/nginx:1", d["nested"]},
		{user, "by_crane team/late:1", d["late"]},
		{user, "by_crane team/late@" + d["early"], d["early"]},
		{user, "by_crane quay.io/acme/node:1", d["path"]},
		{user, "by_script GET team/app/tags/list '[.name, (.tags | sort)]'", `["team/app",["1","2"]]`},
		{user, "by_script GET docker.io/nginx/tags/list '[.name, .tags]'", `["docker.io/nginx",["1"]]`},
		{user, "by_script GET _catalog .repositories",
			`["docker.io/nginx","library/nginx","quay.io/acme/node","team/app","team/late","team/scratch"]`},
		{user, "by_script GET '_catalog?n=1&last=quay.io/acme/node' .repositories", `["team/app"]`},
	}
	if m.isReadOnly {
		return probes
	}
	for _, push := range pushes(phase) {
		probes = append(probes, probe{user, push, ""})
	}
	for _, earlier := range map[string][]string{before: {before}, after: {before, after}, back: {before, after, back}}[phase] {
		probes = append(probes,
			probe{user, "by_crane quay.io/acme/node:" + earlier, d["app"]},
			probe{user, "crane config --insecure $REGISTRY/team/scratch:new-" + earlier + " | jq -r .config.Labels.phase", earlier})
	}
	if m.allowsDeletes {
		probes = append(probes,
			probe{user, "by_script DELETE team/scratch/manifests/" + d[phase], ""},
			probe{user, "by_script GET team/scratch/manifests/old-" + phase, refused})
	}
	return probes
}

func pushes(phase string) []string {
	return []string{
		"skopeo --insecure-policy copy --quiet --all --src-tls-verify=false --dest-tls-verify=false docker://$REGISTRY/team/app:1 " +
			"docker://$REGISTRY/quay.io/acme/node:" + phase,
		"crane mutate --insecure --platform linux/amd64 --label phase=" + phase + " $REGISTRY/team/app:2 " +
			"-t $REGISTRY/team/scratch:new-" + phase + " >&2",
	}
}

// denied returns the script's requests that must never succeed.
func (m *migration) denied() (probes []probe) {
	const upload = "POST library/nginx/blobs/uploads/"
	remove := "DELETE library/nginx/manifests/" + m.digests["mirrored"]
	if m.isMirror {
		remove += m.digests["public"]
	}
	add := func(who string, requests ...string) {
		for _, request := range requests {
			probes = append(probes, probe{who, "by_script " + request, refused})
		}
	}
	if m.hasLogins || m.isBehindNginx {
		add(anonymous, "GET library/nginx/manifests/1", "GET 'library/nginx/manifests/1?ns=cgr.dev'", "GET library/nginx/tags/list")
		add(anonymous, "GET _catalog", "GET docker.io/nginx/manifests/1", upload, remove)
		add(impostor, "GET library/nginx/manifests/1", upload)
	}
	if m.isMirror || m.isReadOnly {
		add(user, upload)
	}
	if m.isMirror || m.isReadOnly || !m.allowsDeletes {
		add(user, remove)
	}
	return probes
}

// checkAll makes all requests. Their answers are the same for distribution and for tidepool.
func (m *migration) checkAll(phase string) {
	m.t.Helper()
	probes := append(m.denied(), m.allowed(phase)...)
	if m.hasLogins || m.isBehindNginx {
		for _, pull := range []string{"by_containerd docker.io/", "by_skopeo ", "by_crane "} {
			probes = append(probes, probe{anonymous, pull + "library/nginx:1", refused})
		}
	}
	if m.isReadOnly {
		for _, push := range pushes(phase) {
			probes = append(probes, probe{user, push, refused})
		}
	}
	for _, p := range probes {
		if got, log := m.answer(p); got != p.want {
			m.t.Errorf("%s: %s as %q: got %q, want %q\n%s", phase, p.command, p.who, got, p.want, log)
		}
	}
	if ports := m.openPorts(); ports != "5000" {
		m.t.Errorf("%s: another host reaches the ports %q, want only 5000", phase, ports)
	}
}

// checkNothingOpened checks that the other host has gained no access by a step. The registry may be down.
func (m *migration) checkNothingOpened(step string) {
	m.t.Helper()
	ports := m.openPorts()
	if ports != "5000" && ports != "" {
		m.t.Errorf("after %s: another host reaches the ports %q, want only 5000", step, ports)
	}
	for _, p := range m.denied() {
		if got, log := m.answer(p); got != refused && got != "status 000" && got != "status 502" {
			m.t.Errorf("after %s: %s as %q: got %q, want it refused\n%s", step, p.command, p.who, got, log)
		}
	}
}

func (m *migration) answer(p probe) (answer, log string) {
	var stderr strings.Builder
	cmd := m.other.shell(m.functions(p.who) + p.command)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return refused, stderr.String()
	}
	return strings.TrimSpace(string(out)), stderr.String()
}
