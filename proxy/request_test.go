package proxy

import (
	"errors"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/content"
)

const (
	hex256 = "0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef"
	sum256 = "sha256:" + hex256
	sum512 = "sha512:" + hex256 + hex256
)

// testNames has one upstream of each kind.
var testNames = Names{
	Upstreams: map[string]Upstream{
		"docker.io":          {Library: true},
		"ghcr.io":            {},
		"registry.corp:5000": {},
		"localhost:5000":     {},
		"plain":              {},
		"all":                {Prefix: true},
	},
	Default: "docker.io",
	Hosts:   map[string]string{"ghcr.mirror.corp": "ghcr.io", "hub.corp:8443": "docker.io"},
}

// get returns a request as net/http parses it from a request line and a Host header.
func get(t testing.TB, host, target string) *http.Request {
	t.Helper()
	u, err := url.ParseRequestURI(target)
	if err != nil {
		t.Fatal(err)
	}
	return &http.Request{Method: http.MethodGet, URL: u, Host: host, Header: http.Header{}}
}

// Guards against git-pkgs#303.
func TestWaysIn(t *testing.T) {
	const here = "127.0.0.1:5000"
	for _, c := range []struct{ host, target, want string }{
		// No host: the default upstream, where names of one component are under library/.
		{here, "/v2/library/alpine/manifests/3", "docker.io/library/alpine:3"},
		{here, "/v2/alpine/manifests/3", "docker.io/library/alpine:3"},
		{here, "/v2/alpine/blobs/" + sum256, "docker.io/library/alpine@" + sum256},
		{here, "/v2/alpine/tags/list", "docker.io/library/alpine (tags)"},
		{here, "/v2/org/a/b/c/d/e/manifests/v1", "docker.io/org/a/b/c/d/e:v1"},
		{here, "/v2/bitnami/redis/referrers/" + sum512, "docker.io/bitnami/redis@" + sum512 + " (referrers)"},

		// Names with components that look like verbs are read from the end.
		{here, "/v2/blobs/manifests/tags/manifests/manifests", "docker.io/blobs/manifests/tags:manifests"},
		{here, "/v2/a/tags/list/tags/list", "docker.io/a/tags/list (tags)"},
		{here, "/v2/manifests/blobs/blobs/" + sum256, "docker.io/manifests/blobs@" + sum256},
		{here, "/v2/v2/v2/manifests/v2", "docker.io/v2/v2:v2"},

		// The ns parameter.
		{here, "/v2/org/img/manifests/v1?ns=ghcr.io", "ghcr.io/org/img:v1"},
		{here, "/v2/alpine/manifests/3?ns=docker.io", "docker.io/library/alpine:3"},
		{here, "/v2/alpine/manifests/3?ns=index.docker.io", "docker.io/library/alpine:3"},
		{here, "/v2/alpine/manifests/3?x=1&ns=registry-1.docker.io", "docker.io/library/alpine:3"},
		{here, "/v2/alpine/manifests/3?ns=GHCR.io", "ghcr.io/alpine:3"},
		{here, "/v2/a/b/manifests/3?ns=registry.corp%3A5000", "registry.corp:5000/a/b:3"},
		{here, "/v2/a/manifests/3?ns=plain", "plain/a:3"},

		// A registry after /v2/.
		{here, "/v2/ghcr.io/org/img/manifests/v1", "ghcr.io/org/img:v1"},
		{here, "/v2/docker.io/alpine/manifests/3", "docker.io/library/alpine:3"},
		{here, "/v2/index.docker.io/alpine/manifests/3", "docker.io/library/alpine:3"},
		{here, "/v2/registry.corp:5000/a/manifests/3", "registry.corp:5000/a:3"},
		{here, "/v2/localhost:5000/a/manifests/3", "localhost:5000/a:3"},
		{here, "/v2/localhost%3a5000/a/blobs/sha256%3A" + hex256, "localhost:5000/a@" + sum256},
		{here, "/v2/all/a/manifests/3", "all/a:3"},
		{here, "/v2/plain/a/manifests/3", "docker.io/plain/a:3"},         // no dot, and Prefix is not set
		{here, "/v2/ghcr.io/manifests/3", "docker.io/library/ghcr.io:3"}, // without a second component, no host

		// A registry before /v2/.
		{here, "/ghcr.io/v2/org/img/manifests/v1", "ghcr.io/org/img:v1"},
		{here, "/docker.io/v2/alpine/manifests/3", "docker.io/library/alpine:3"},
		{here, "/registry-1.docker.io/v2/alpine/manifests/3", "docker.io/library/alpine:3"},
		{here, "/plain/v2/a/manifests/3", "plain/a:3"},
		{here, "/all/v2/a/manifests/3", "all/a:3"},

		// A configured Host header.
		{"ghcr.mirror.corp", "/v2/org/img/manifests/v1", "ghcr.io/org/img:v1"},
		{"GHCR.Mirror.Corp:5000", "/v2/org/img/manifests/v1", "ghcr.io/org/img:v1"},
		{"hub.corp:8443", "/v2/alpine/manifests/3", "docker.io/library/alpine:3"},
		{"hub.corp", "/v2/ghcr.io/a/manifests/3", "ghcr.io/a:3"}, // configured with its port only

		// Priority: ns, Host, path. The rest is the repository.
		{"ghcr.mirror.corp", "/v2/a/manifests/3?ns=plain", "plain/a:3"},
		{"ghcr.mirror.corp", "/v2/docker.io/a/manifests/3", "ghcr.io/docker.io/a:3"},
		{here, "/v2/ghcr.io/a/manifests/3?ns=plain", "plain/ghcr.io/a:3"},
		{here, "/docker.io/v2/a/b/manifests/3?ns=ghcr.io", "ghcr.io/a/b:3"},

		// A registry that is named twice, by a mirror URL with a path and by containerd's ns, is removed once.
		{here, "/v2/ghcr.io/org/img/manifests/v1?ns=ghcr.io", "ghcr.io/org/img:v1"},
		{here, "/ghcr.io/v2/org/img/manifests/v1?ns=ghcr.io", "ghcr.io/org/img:v1"},
		{here, "/v2/docker.io/library/alpine/manifests/3?ns=registry-1.docker.io", "docker.io/library/alpine:3"},
		{"ghcr.mirror.corp", "/v2/ghcr.io/org/img/manifests/v1", "ghcr.io/org/img:v1"},
		{here, "/v2/all/a/manifests/3?ns=all", "all/all/a:3"}, // without a dot, it may be part of the repository
	} {
		ask, err := testNames.read(get(t, c.host, c.target))
		if err != nil {
			t.Errorf("%s %s: %v", c.host, c.target, err)
		} else if got := ask.ref.String(); got != c.want {
			t.Errorf("%s %s: %s, want %s", c.host, c.target, got, c.want)
		}
	}
}

func TestRoot(t *testing.T) {
	for _, target := range []string{"/v2", "/v2/", "/ghcr.io/v2/", "/ghcr.io/v2", "/plain/v2/", "/v2/?ns=ghcr.io", "/v2/docker.io/?ns=docker.io"} {
		if ask, err := testNames.read(get(t, "", target)); err != nil || !ask.root {
			t.Errorf("%s: root %v, %v", target, ask.root, err)
		}
	}
}

func TestRefusals(t *testing.T) {
	long := strings.Repeat("a", maxPath)
	for _, c := range []struct {
		target string
		errorKind
	}{
		{"/", routeUnknown},
		{"/v1/", routeUnknown},
		{"/v2/alpine", routeUnknown},
		{"/v2/manifests/latest", routeUnknown},
		{"/v2/_catalog", routeUnknown},
		{"/v2/alpine/manifests", routeUnknown},
		{"/v2/alpine/manifests/latest/", routeUnknown},
		{"/v2/alpine/tags/lists", routeUnknown},
		{"/v2/alpine/blobs/uploads/", routeUnknown},
		{"/unknown/v2/alpine/manifests/3", routeUnknown},
		{"/a/b/v2/alpine/manifests/3", routeUnknown},
		{"http://evil.example/v2", errorKind{}}, // an absolute target is parsed like others
		{"http://evil.example", routeUnknown},

		{"/v2/quay.io/a/manifests/3", denied},
		{"/v2/localhost/a/manifests/3", denied},
		{"/v2/127.0.0.1:22/a/manifests/3", denied},
		{"/quay.io/v2/a/manifests/3", denied},
		{"/quay.io/v2/", denied},
		{"/v2/a/manifests/3?ns=quay.io", denied},
		{"/v2/a/manifests/3?ns=", nameInvalid},
		{"/v2/a/manifests/3?ns=ghcr.io.", denied},
		{"/v2/a/manifests/3?ns=ghcr.io:443", denied},
		{"/v2/a/manifests/3?ns=http://169.254.169.254/", denied},
		{"/v2/a/manifests/3?ns=ghcr.io%00", denied},
		{"/v2/a/manifests/3?ns=ghcr.io%2f..%2f..", denied},
		{"/v2/a/manifests/3?ns=ghcr.io@evil.example", denied},

		{"/v2/Alpine/manifests/3", nameInvalid},
		{"/v2/a//b/manifests/3", nameInvalid},
		{"/v2//a/manifests/3", nameInvalid},
		{"/v2/a/manifests/manifests/3/manifests/3;x", tagInvalid},
		{"/v2/a;b/manifests/3", nameInvalid},
		{"/v2/a%2fb/manifests/3", nameInvalid},
		{"/v2/%61lpine/manifests/3", nameInvalid},
		{"/v2/a/manifests/3%00", nameInvalid},
		{"/v2/ghcr.io//a/manifests/3", nameInvalid},
		{"/v2/ghcr.io/Org/manifests/3", nameInvalid},
		{"/v2/a:b/c/manifests/3", denied}, // the colon makes it a host

		{"/v2/alpine/manifests/" + strings.Repeat("t", 129), tagInvalid},
		{"/v2/alpine/manifests/-t", tagInvalid},
		{"/v2/alpine/manifests/.t", tagInvalid},
		{"/v2/alpine/manifests/a+b", tagInvalid},
		{"/v2/alpine/manifests/latest@" + sum256, digestInvalid},

		{"/v2/" + long + "/manifests/3", nameTooLong},
		{"/v2/a/manifests/3?x=" + strings.Repeat("x", maxQuery), nameTooLong},
		{"/v2/a/manifests/3?ns=ghcr.io&ns=docker.io", paramInvalid},
		{"/v2/a/tags/list?n=1&n=2", paramInvalid},
		{"/v2/a/tags/list?last=%zz", paramInvalid},
	} {
		checkVerdict(t, &testNames, c.target, c.errorKind)
	}
}

// checkVerdict checks the error for a target. The zero errorKind means no error.
func checkVerdict(t *testing.T, n *Names, target string, want errorKind) {
	t.Helper()
	_, err := n.read(get(t, "127.0.0.1:5000", target))
	var r *httpError
	switch {
	case err == nil && want == errorKind{}:
	case !errors.As(err, &r):
		t.Errorf("%.80s: %v, want it refused with %v", target, err, want)
	case r.errorKind != want:
		t.Errorf("%.80s: refused with %v (%v), want %v", target, r.errorKind, r, want)
	}
}

// TestCVE_2024_3727_Digests checks that invalid digests are refused before they are used. In other programs, they
// caused panics or became parts of file names.
// Guards against containerd#7488, oras-go#923, kraftkit#2195.
func TestCVE_2024_3727_Digests(t *testing.T) {
	for _, d := range []string{
		"sha256:", "sha256:" + hex256[1:], sum256 + "0", "sha256:" + strings.ToUpper(hex256), "SHA256:" + hex256,
		"sha384:" + hex256 + hex256[:32], "md5:" + hex256[:32], "sha256:../../../../etc/passwd", ":" + hex256,
		"sha256+b64:" + hex256, "sha512:" + hex256, "sha256:" + sum256, "sha256:" + hex256[:63] + "g", "sha256:baddigeststring",
	} {
		if strings.Contains(d, "/") {
			checkVerdict(t, &testNames, "/v2/alpine/blobs/"+d, routeUnknown)
			continue
		}
		checkVerdict(t, &testNames, "/v2/alpine/blobs/"+d, digestInvalid)
		checkVerdict(t, &testNames, "/v2/alpine/manifests/"+d, digestInvalid)
		checkVerdict(t, &testNames, "/v2/alpine/referrers/"+d, digestInvalid)
	}
	checkVerdict(t, &testNames, "/v2/alpine/blobs/sha256%2f"+hex256, nameInvalid)
}

func TestAnyUpstream(t *testing.T) {
	n := testNames
	n.Any = true
	for _, c := range []struct{ target, want string }{
		{"/v2/quay.io/a/b/manifests/3", "quay.io/a/b:3"},
		{"/v2/quay.io:8443/a/manifests/3", "quay.io:8443/a:3"},
		{"/quay.io/v2/a/manifests/3", "quay.io/a:3"},
		{"/v2/a/manifests/3?ns=quay.io", "quay.io/a:3"},
		{"/v2/a/manifests/3?ns=QUAY.IO", "quay.io/a:3"},
		{"/v2/quay.io/a/manifests/3?ns=quay.io", "quay.io/a:3"},
		{"/v2/localhost/a/manifests/3", "localhost/a:3"}, // the dialer refuses it
		{"/v2/alpine/manifests/3", "docker.io/library/alpine:3"},
	} {
		ask, err := n.read(get(t, "quay.io", c.target)) // a Host that is not configured is ignored
		if err != nil || ask.ref.String() != c.want {
			t.Errorf("%s: %v, %v; want %s", c.target, ask.ref, err, c.want)
		}
	}
	for _, ns := range []string{
		"", "quay", "quay..io", ".quay.io", "quay.io.", "-quay.io", "quay-.io", "quay.io:", "quay.io:0", "quay.io:65536",
		"quay.io:80:80", "user@quay.io", "quay.io/path", "quay.io%3fx", "quay.io%23x", "qu%61y.io%20", "q_y.io", "[::1]:80",
		"quay.io%5c.evil", "quay.io%0d%0ax", strings.Repeat("a.", 127) + "io", strings.Repeat("a", 64) + ".io",
	} {
		checkVerdict(t, &n, "/v2/a/manifests/3?ns="+ns, nameInvalid)
	}
}

func TestNoDefault(t *testing.T) {
	n := testNames
	n.Default = ""
	checkVerdict(t, &n, "/v2/alpine/manifests/3", nameUnknown)
	checkVerdict(t, &n, "/v2/ghcr.io/alpine/manifests/3", errorKind{})
}

// TestCVE_2024_4956_Traversal checks for path traversal. Whatever a name, tag, digest or ns contains, it is refused or
// has no component of dots.
// Guards against CVE-2022-47747, CVE-2021-3762, CVE-2014-9356, CVE-2014-9358.
func TestCVE_2024_4956_Traversal(t *testing.T) {
	var steps []string
	for _, dot := range []string{".", "%2e", "%252e", "%c0%ae", "%uff0e"} {
		for _, slash := range []string{"/", "%2f", "%2F%2F", "%5c", "\\", "%252f", "//", "/./", ";/"} {
			steps = append(steps, dot+dot+slash, slash+dot+dot+slash, dot+dot+dot+dot+slash+slash)
		}
	}
	tried := 0
	for _, step := range steps {
		evil := strings.Repeat(step, 6) + "etc/passwd"
		for _, target := range []string{
			"/v2/" + evil + "/manifests/3", "/v2/a/" + evil + "/manifests/3", "/v2/a/manifests/" + evil,
			"/v2/a/blobs/" + evil, "/v2/a/blobs/sha256:" + evil, "/v2/ghcr.io/" + evil + "/blobs/" + sum256,
			"/" + evil + "/v2/a/manifests/3", "/v2/" + evil, evil, "/v2/a/manifests/3?ns=" + evil, "/v2/../v2/a/" + evil,
		} {
			u, err := url.ParseRequestURI(target)
			if err != nil {
				continue // net/http responds with 400 itself
			}
			tried++
			r := &http.Request{Method: http.MethodGet, URL: u, Header: http.Header{}}
			if ask, err := testNames.read(r); err == nil {
				t.Errorf("%s means %v", target, ask.ref)
			}
		}
	}
	if tried < 200 {
		t.Errorf("only %d targets came as far as the grammar", tried)
	}
}

// TestCVE_2024_6915_Spellings checks that two spellings of the same content give the same Ref, and that different
// content gives different ones. The vulnerable cache mixed them up. Upstream URLs are made from the Ref, so equal Refs
// have the same content.
func TestCVE_2024_6915_Spellings(t *testing.T) {
	same := []string{
		"/v2/library/alpine/manifests/3", "/v2/alpine/manifests/3", "/v2/docker.io/alpine/manifests/3",
		"/docker.io/v2/alpine/manifests/3", "/v2/alpine/manifests/3?ns=docker.io", "/v2/alpine/manifests/3?n=5&x=y",
		"/v2/alpine/manifests/3?ns=index.docker.io&utm=1",
	}
	first, err := testNames.read(get(t, "", same[0]))
	if err != nil {
		t.Fatal(err)
	}
	for _, target := range same[1:] {
		if ask, err := testNames.read(get(t, "", target)); err != nil || ask.ref != first.ref {
			t.Errorf("%s: %v, %v; want %v", target, ask.ref, err, first.ref)
		}
	}
	seen := map[cache.Ref]string{}
	for _, target := range []string{
		"/v2/alpine/manifests/3", "/v2/alpine/manifests/latest", "/v2/alpine/manifests/" + sum256, "/v2/alpine/blobs/" + sum256,
		"/v2/alpine/referrers/" + sum256, "/v2/alpine/tags/list", "/v2/library/library/alpine/manifests/3",
		"/v2/ghcr.io/alpine/manifests/3", "/v2/alpine/manifests/" + sum512, "/v2/al-pine/manifests/3",
	} {
		ask, err := testNames.read(get(t, "", target))
		if err != nil {
			t.Errorf("%s: %v", target, err)
		}
		if other, ok := seen[ask.ref]; ok {
			t.Errorf("%s and %s are both %v", target, other, ask.ref)
		}
		seen[ask.ref] = target
	}
}

// TestHostHeaderChoosesNothing checks that Host, X-Forwarded-Host and Forwarded, which clients can set freely, do not
// select content.
// Guards against host-header-poisoning.
func TestHostHeaderChoosesNothing(t *testing.T) {
	want, err := testNames.read(get(t, "127.0.0.1:5000", "/v2/alpine/manifests/3"))
	if err != nil {
		t.Fatal(err)
	}
	for _, host := range []string{"", "evil.example", "ghcr.io", "quay.io:443", "ghcr.mirror.corp.evil.example", "[::1]:5000",
		"xghcr.mirror.corp", "hub.corp:8444"} {
		r := get(t, host, "/v2/alpine/manifests/3")
		for _, h := range []string{"X-Forwarded-Host", "X-Forwarded-Server", "X-Original-Host", "X-Host", "X-Original-Url"} {
			r.Header.Set(h, "ghcr.mirror.corp")
		}
		r.Header.Set("Forwarded", "host=ghcr.mirror.corp")
		if ask, err := testNames.read(r); err != nil || ask.ref != want.ref {
			t.Errorf("Host %q: %v, %v", host, ask.ref, err)
		}
	}
}

// Guards against containerd#7488, oras-go#923, kraftkit#2195, CVE-2024-3727.
func FuzzRequest(f *testing.F) {
	for _, target := range []string{
		"/v2/", "/v2/alpine/manifests/3", "/v2/ghcr.io/a/b/blobs/" + sum256, "/ghcr.io/v2/a/tags/list?n=3&last=x",
		"/v2/a/referrers/" + sum512 + "?artifactType=a%2Fb&ns=docker.io", "/v2/localhost:5000/a__b/manifests/x",
		"/v2/..%2f/manifests/3", "/v2/a//b/blobs/sha256:00", "/v2/all/x/manifests/_", "//v2/a/manifests/3",
	} {
		f.Add("ghcr.mirror.corp", target, true)
		f.Add("127.0.0.1:5000", target, false)
	}
	f.Fuzz(func(t *testing.T, host, target string, anyUpstream bool) {
		if _, err := url.ParseRequestURI(target); err != nil {
			return // net/http responds with 400 itself
		}
		n := testNames
		n.Any = anyUpstream
		ask, err := n.read(get(t, host, target))
		if err != nil || ask.root {
			return
		}
		ref := ask.ref
		if _, known := n.Upstreams[ref.Registry]; !known && !(anyUpstream && validHost(ref.Registry)) {
			t.Errorf("%q asks %q, which is no upstream", target, ref.Registry)
		}
		if !content.ValidRepo(ref.Repo) {
			t.Errorf("%q is about the repository %q", target, ref.Repo)
		}
		if ref.Digest.String() != ask.digest || ref.Kind == cache.KindManifest && ask.digest == "" && !content.ValidTag(ref.Tag) {
			t.Errorf("%q is about %v", target, ref)
		}
		// The canonical spelling of the result must give the same result.
		again, err := n.read(get(t, "", canonicalTarget(ref)))
		if err != nil || again.ref != ref {
			t.Errorf("%q is %v, and %q is %v (%v)", target, ref, canonicalTarget(ref), again.ref, err)
		}
	})
}

// canonicalTarget returns the unambiguous path of ref. It names the registry twice, because the parser removes one of
// them, and the repository may begin with the registry's name too.
func canonicalTarget(ref cache.Ref) string {
	repo := ref.Repo
	if content.IsHost(ref.Registry) {
		repo = ref.Registry + "/" + repo
	}
	last := map[cache.Kind]string{cache.KindTags: "tags/list", cache.KindReferrers: "referrers/", cache.KindBlob: "blobs/",
		cache.KindManifest: "manifests/"}[ref.Kind]
	return "/v2/" + repo + "/" + last + ref.Tag + ref.Digest.String() + "?ns=" + url.QueryEscape(ref.Registry)
}

func BenchmarkRead(b *testing.B) {
	for _, target := range []string{
		"/v2/library/alpine/manifests/3.20", "/v2/ghcr.io/org/team/image/blobs/" + sum256, "/v2/library/alpine/blobs/" + sum256 + "?ns=docker.io",
	} {
		b.Run(target[4:18], func(b *testing.B) {
			r := get(b, "127.0.0.1:5000", target)
			b.ReportAllocs()
			for b.Loop() {
				if _, err := testNames.read(r); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
