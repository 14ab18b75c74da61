package scenario

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

var bothSpellings = []string{"public.test", "public.test:443"}

// withAnyUpstream starts a server with one registry under the given name. more has further settings.
func withAnyUpstream(t *testing.T, o *origintest.Origin, name, more string) *pool {
	t.Helper()
	return inBubble(t, o, plan{registries: map[string]string{name: "http://hub.test"}, file: "any_upstream: true\n" + more})
}

func TestRulesApplyWithAndWithoutTheDefaultPort(t *testing.T) {
	t.Parallel()
	for name, rule := range map[string]string{
		"deny":       `access: {rules: [{who: anyone, deny: pull, on: "RULED/library/**"}, {who: anyone, may: pull}]}`,
		"quarantine": `admit: {rules: [{on: "RULED/library/**", age: 3d, if_none: refuse}]}`,
		"signed_by":  `admit: {rules: [{on: "RULED/library/**", signed_by: [{key_file: ` + newSigner(t, "key.pub").file + `}]}]}`,
		"inside":     `upstreams: {apps.corp: {type: hosted}, all: {type: virtual, of: [apps.corp, NAME], inside: ["library/**"], inside_of: [apps.corp]}}`,
	} {
		for i, configured := range bothSpellings {
			bubble(t, name+" "+configured, func(t *testing.T) {
				o := origintest.New()
				ruled := o.PutImage(repo, "1", origintest.Spec{})
				free := o.PutImage("free/app", "1", origintest.Spec{Seed: 1})
				w := withAnyUpstream(t, o, configured, strings.NewReplacer("RULED", bothSpellings[1-i], "NAME", `"`+configured+`"`).Replace(rule))
				for _, registry := range bothSpellings {
					w.get(at(registry+"/"+repo, "1")).is(t, http.StatusForbidden)
					// Unlike containerd, Podman gets 403 for a blocked image.
					w.do(http.MethodGet, digestPath(ruled.Top.Digest)+"?ns="+registry, "User-Agent", podmanModel.agent).is(t, http.StatusForbidden)
					w.get(at(registry+"/free/app", "1")).brings(t, free.Top.Content)
				}
			})
		}
	}
}

// Two upstreams at one host may have different credentials, so a rule for one must neither open nor close the other.
func TestSeparatelyConfiguredSpellingsKeepTheirOwnRules(t *testing.T) {
	t.Parallel()
	for i, open := range bothSpellings {
		closed := bothSpellings[1-i]
		for name, rules := range map[string]string{
			"allow":      `access: {rules: [{who: anyone, may: pull, on: "` + open + `/**"}]}`,
			"deny":       `access: {rules: [{who: anyone, deny: pull, on: "` + closed + `/**"}, {who: anyone, may: pull}]}`,
			"quarantine": `admit: {rules: [{on: "` + closed + `/**", age: 3d, if_none: refuse}]}`,
		} {
			bubble(t, name+" "+open, func(t *testing.T) {
				o := origintest.New()
				img := o.PutImage(repo, "1", origintest.Spec{})
				w := inBubble(t, o, plan{registries: map[string]string{open: "http://hub.test", closed: "http://hub.test"}, file: rules})
				w.get(at(closed+"/"+repo, "1")).is(t, http.StatusForbidden)
				w.get(at(open+"/"+repo, "1")).brings(t, img.Top.Content)
			})
		}
	}
}

// A repository's first image is served at once, so a second spelling must not count as a second repository.
func TestDefaultPortSharesQuarantineRecallsAndCredentials(t *testing.T) {
	t.Parallel()
	bubble(t, "", func(t *testing.T) {
		o := origintest.New()
		o.Private()
		old := o.PutImage(repo, "1", origintest.Spec{})
		w := withAnyUpstream(t, o, "docker.io", credentialsFor(t, o, "")+`admit: {rules: [{on: "docker.io/**", age: 3d}]}`)
		w.pulls("1", old)
		time.Sleep(day)
		w.pulls("1", old)
		time.Sleep(time.Hour)
		o.PutImage(repo, "1", origintest.Spec{Seed: 1})
		names := []string{repo, "docker.io:443/app", "docker.io:443/" + repo, "registry-1.docker.io:443/" + repo}
		for _, name := range names {
			w.get(at(name, "1")).brings(t, old.Top.Content)
			w.get(at(name, "missing")).is(t, http.StatusNotFound) // cosign and pushes rely on that status
		}
		w.recall(repo, old.Top.Digest.String(), "")
		for _, name := range names {
			w.get(at(name, old.Top.Digest.String())).is(t, http.StatusForbidden)
		}
	})
}

func TestImagesStoredUnderTheDefaultPortAreStillServed(t *testing.T) {
	t.Parallel()
	bubble(t, "", func(t *testing.T) {
		o := origintest.New()
		image := o.PutImage(repo, "1", origintest.Spec{})
		w := withAnyUpstream(t, o, "public.test:443", "")
		expect := func(status int) {
			t.Helper()
			for _, path := range append([]string{manifestPath("1"), digestPath(image.Top.Digest)}, partsOf(image)...) {
				w.get(path+"?ns=public.test:443").is(t, status)
			}
		}
		restartWith := func(registries map[string]string, more string) {
			w.close()
			w.plan.registries = registries
			w.plan.file = "any_upstream: true\n" + more
			w.open()
		}
		expect(http.StatusOK)
		time.Sleep(time.Hour)
		o.When().Status(http.StatusServiceUnavailable)
		restartWith(map[string]string{"public.test": "http://hub.test"}, "")
		expect(http.StatusOK)
		restartWith(map[string]string{}, "offline: true\n")
		expect(http.StatusOK)
		restartWith(map[string]string{}, `access: {rules: [{who: anyone, deny: pull, on: "public.test/**"}, {who: anyone, may: pull}]}`)
		expect(http.StatusForbidden)
	})
}

// A rule for every host that names a port must not apply to the hosts that name none.
func TestWildcardWithAPortMatchesOnlyNamesWithAPort(t *testing.T) {
	t.Parallel()
	for _, pattern := range []string{"*:443/**", "*.test:443/**"} {
		for rules, want := range map[string]int{
			`access: {rules: [{who: anyone, may: pull, on: "PATTERN"}]}`:                            http.StatusForbidden,
			`access: {rules: [{who: anyone, deny: pull, on: "PATTERN"}, {who: anyone, may: pull}]}`: http.StatusOK,
			`admit: {rules: [{on: "PATTERN", age: 3d, if_none: refuse}]}`:                           http.StatusOK,
			`admit: {rules: [{on: "PATTERN"}, {on: "**", age: 3d, if_none: refuse}]}`:               http.StatusForbidden,
		} {
			rules = strings.ReplaceAll(rules, "PATTERN", pattern)
			bubble(t, rules, func(t *testing.T) {
				o := origintest.New()
				o.PutImage(repo, "1", origintest.Spec{})
				withAnyUpstream(t, o, "public.test", rules).get(at("public.test/"+repo, "1")).is(t, want)
			})
		}
	}
}

// Two upstreams at one host may have different images, so an outage of the first is no reason to serve the second's.
func TestSeparatelyConfiguredSpellingsDoNotStandInForEachOther(t *testing.T) {
	t.Parallel()
	for _, more := range []string{"", "any_upstream: true\n"} {
		bubble(t, more, func(t *testing.T) {
			down, other := origintest.New(), origintest.New()
			down.When().Status(http.StatusServiceUnavailable)
			image := other.PutImage(repo, "1", origintest.Spec{})
			net := new(origintest.Net)
			origintest.ServeIn(t, net, "other.test:80", other)
			w := inBubble(t, down, plan{
				net: net, registries: map[string]string{"public.test": "http://hub.test", "public.test:443": "http://other.test"},
				file: more + `upstreams: {all.test: {type: virtual, of: [public.test, "public.test:443"]}}`,
			})
			w.get(at("public.test:443/"+repo, "1")).brings(t, image.Top.Content)
			if a := w.get(at("all.test/"+repo, "1")); a.status < http.StatusInternalServerError {
				t.Errorf("status %d, want the outage of the first upstream", a.status)
			}
		})
	}
}

const noShare = "docker.io: {shares: [{who: 'network:10.4.0.3', share: 0%}]}"

var hubSpellings = []string{"docker.io:443", "registry-1.docker.io:443", "docker.io"}

// manifestAt requests a manifest of library/app under a spelling of the registry.
func (c *officeClient) manifestAt(method, registry, reference string) answered {
	return c.send(method, "http://10.0.0.1:5000/v2/"+registry+"/library/app/manifests/"+reference, "")
}

func TestOtherSpellingDoesNotEvadeAShare(t *testing.T) {
	t.Parallel()
	bubble(t, "", func(t *testing.T) {
		o := newOffice(t, "any_upstream: true\nupstreams: {"+noShare+"}")
		o.client("10.1.0.1", agentPodman).drain(1)
		image := o.publish("library/app:1")
		guest := o.client("10.4.0.3", "curl/8.5.0")
		for _, registry := range hubSpellings {
			guest.manifestAt(http.MethodGet, registry, "1").is(t, http.StatusTooManyRequests)
			guest.manifestAt(http.MethodGet, registry, image.Top.Digest.String()).is(t, http.StatusTooManyRequests)
		}
		if spent := o.counted() - 1; spent != 0 {
			t.Errorf("%d pulls were counted, want none for a share of 0%%", spent)
		}
	})
}

func TestOtherSpellingDownloadsNothingAtAnyMember(t *testing.T) {
	const limited = "public.test: {endpoints: ['http://hub.test'], shares: [{who: 'network:127.0.0.0/8', share: 0%}]}"
	fleetTest(t, 3, fleetSetup{anyUpstream: true, upstreams: limited}, func(t *testing.T, f *fleet) {
		f.hub.RateLimit(hubLimit, hubWindow, "192.0.2.7")
		image := f.hub.PutImage(repo, "1", origintest.Spec{})
		f.members[0].head(at("public.test/"+repo, "1")).is(t, http.StatusOK) // reveals the limit
		time.Sleep(10 * time.Second)
		for _, w := range f.members {
			w.get(at("public.test:443/"+repo, "1")).is(t, http.StatusTooManyRequests)
			w.get(at("public.test:443/"+repo, image.Top.Digest.String())).is(t, http.StatusTooManyRequests)
			w.get(at("public.test:443/"+repo, "missing")).is(t, http.StatusNotFound)
		}
	})
}

// While the 404 for a tag is cached, the other spelling would see the repository for the first time, and serve its first image immediately.
func TestOtherSpellingDoesNotEvadeQuarantineWhileA404IsCached(t *testing.T) {
	t.Parallel()
	bubble(t, "", func(t *testing.T) {
		o := newOffice(t, "any_upstream: true\nadmit: {rules: [{on: '**', age: 3d}]}")
		node := o.client("10.1.0.1", agentPodman)
		node.pullsNew("library/app:1")
		time.Sleep(day)
		node.get("library/app:2").is(t, http.StatusNotFound)
		o.publish("library/app:2")
		for _, want := range []int{http.StatusNotFound, http.StatusForbidden} {
			for _, registry := range hubSpellings {
				node.manifestAt(http.MethodHead, registry, "2").is(t, want)
				node.manifestAt(http.MethodGet, registry, "2").is(t, want)
			}
			time.Sleep(time.Minute)
		}
	})
}

func TestImageStoredUnderTheOtherSpellingIsRevalidatedButNotUpdated(t *testing.T) {
	t.Parallel()
	bubble(t, "", func(t *testing.T) {
		o := newOffice(t, "upstreams: {'docker.io:443': {endpoints: ['http://hub.test']}}")
		stored := o.publish("library/app:1")
		guest := o.client("10.4.0.3", "curl/8.5.0")
		pull := func() answered { return guest.manifestAt(http.MethodGet, "docker.io:443", "1") }
		pull().brings(t, stored.Top.Content)
		o.stop()
		o.file = "any_upstream: true\nupstreams: {" + noShare + "}" // so that the preferred spelling has nothing for this client
		o.start()
		o.client("10.1.0.1", agentPodman).drain(1)

		time.Sleep(time.Hour)
		confirmed := pull()
		confirmed.brings(t, stored.Top.Content)
		if warnings := strings.Join(confirmed.header.Values("Warning"), " "); strings.Contains(warnings, "may have changed") {
			t.Errorf("warnings %s, want a tag that the registry has confirmed", warnings)
		}
		o.publish("library/app:1")
		time.Sleep(time.Hour)
		pull().brings(t, stored.Top.Content)
		o.hub.Untag("library/app", "1")
		time.Sleep(time.Hour)
		pull().is(t, http.StatusNotFound)
	})
}
