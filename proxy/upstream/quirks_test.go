package upstream_test

import (
	"context"
	"net"
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
	"github.com/tidepool-oci/tidepool/proxy/upstream"
)

// Some servers send manifests as any other document: what is in them says of what type they are.
func TestManifestsOfAnotherType(t *testing.T) {
	for name, spec := range map[string]origintest.Spec{
		origintest.OCIManifest: {}, origintest.OCIIndex: {Platforms: []string{"linux/amd64", "linux/arm64"}},
		origintest.DockerManifest: {Docker: true}, origintest.DockerList: {Docker: true, Platforms: []string{"linux/amd64", "linux/arm64"}},
	} {
		for _, sent := range []string{"text/plain; charset=utf-8", "application/json", "application/octet-stream", ""} {
			o := origintest.New()
			img := o.PutImage(repo, "latest", spec)
			o.When(origintest.Manifest).Header("Content-Type", sent)
			h := registries(t, upstream.Options{}, at(origintest.Serve(t, o)))
			for _, ref := range []cache.Ref{tagRef("latest"), tagRef("").At(img.Top.Digest)} {
				a, b, err := slurp(t.Context(), h, ref, cache.Whole)
				if err != nil || a.MediaType != name || !img.Top.Digest.Names(b) {
					t.Errorf("%s sent as %q: %q, %v", name, sent, a.MediaType, err)
				}
				if a, err := h.Resolve(t.Context(), ref, cache.Whole); err != nil || a.MediaType != name {
					t.Errorf("%s sent as %q, by HEAD: %q, %v", name, sent, a.MediaType, err)
				}
			}
		}
	}
}

// A registry that refuses HEADs is asked by GET; one that answers them is believed.
func TestHeadsRefused(t *testing.T) {
	for _, status := range []int{http.StatusForbidden, http.StatusNotFound, http.StatusMethodNotAllowed, http.StatusNotImplemented} {
		o := origintest.New()
		img := o.PutImage(repo, "latest", origintest.Spec{})
		refusal := o.When(origintest.HEAD).Status(status)
		h := registries(t, upstream.Options{}, at(origintest.Serve(t, o)))
		for range 2 {
			if a, err := h.Resolve(t.Context(), tagRef("latest"), cache.Whole); err != nil || a.Digest != img.Top.Digest {
				t.Errorf("%d to a HEAD: %v", status, err)
			}
		}
		refusal.End()
		if _, err := h.Resolve(t.Context(), tagRef("latest"), cache.Whole); err != nil {
			t.Error(err)
		}
		o.Forget()
		if _, err := h.Resolve(t.Context(), tagRef("absent"), cache.Whole); err == nil || o.Count() != 1 {
			t.Errorf("%v after %d requests", err, o.Count())
		}
	}
}

// A registry that hides private repositories from those without a login, and asks for none, is shown the configured one.
func TestHiddenRepositories(t *testing.T) {
	for name, manners := range map[string]func(*origintest.Origin){
		"by Basic": func(o *origintest.Origin) { o.RequireBasic() },
		"by token": func(o *origintest.Origin) { o.RequireToken(origintest.TokenServer{}) },
	} {
		for _, status := range []int{http.StatusNotFound, http.StatusForbidden} {
			o := origintest.New()
			o.PutImage(repo, "latest", origintest.Spec{})
			o.Account("acme", canary, repo)
			o.Private(repo)
			manners(o)
			o.When(origintest.Manifest, origintest.Where(func(r *origintest.Request) bool { return !r.Authorized() })).Status(status)
			c := at(origintest.Serve(t, o))
			c.Credentials = []upstream.Credential{{Username: "acme", Password: canary}}
			h := registries(t, upstream.Options{}, c)
			mustSlurp(t, h, tagRef("latest"))
			o.Forget()
			mustSlurp(t, h, tagRef("latest"))
			if n := o.Count(); n != 1 {
				t.Errorf("%s, %d: the second pull costs %d requests", name, status, n)
			}
		}
	}
}

// Who has no login may ask any token server, and is given a token for the repository that the registry names.
func TestAnonymousTokens(t *testing.T) {
	o := origintest.New()
	o.PutImage(repo, "latest", origintest.Spec{})
	s := origintest.ServeTLS(t, o, origintest.TLS{Names: []string{"reg.com", "auth.elsewhere.test"}})
	o.RequireToken(origintest.TokenServer{Realm: "https://auth.elsewhere.test/token"})
	w := &fakeNetwork{rest: s.Addr()}
	c := upstream.Config{Endpoints: []string{"https://reg.com"}, CAFile: file(t, "ca.pem", s.CA.PEM())}
	mustSlurp(t, registries(t, upstream.Options{Dial: w.Dial}, c), tagRef("latest"))
	c.Credentials = []upstream.Credential{{Username: "acme", Password: canary}}
	o.Forget()
	_, err := registries(t, upstream.Options{Dial: w.Dial}, c).Open(t.Context(), tagRef("latest"), cache.Whole)
	wantErr(t, err, cache.ErrUnavailable, "token server", "set realm:")
	if n := o.Count(origintest.Token); n != 0 {
		t.Errorf("a login went to %d of them", n)
	}
}

// Names that lead to another registry, as lscr.io's do to ghcr.io, are followed with the token that it gives to everybody.
func TestRedirectToAnotherRegistry(t *testing.T) {
	there, front := origintest.New(), origintest.New()
	img := there.PutImage("linuxserver/app", "latest", origintest.Spec{})
	s := origintest.ServeTLS(t, there, origintest.TLS{Names: []string{"ghcr.test", "lscr.test"}})
	there.RequireToken(origintest.TokenServer{Realm: "https://ghcr.test/token", Life: time.Hour})
	blob := img.Blobs[0].Digest
	front.When(origintest.Manifest).Redirect("https://ghcr.test/v2/linuxserver/app/manifests/latest")
	front.When(origintest.Blob).Redirect("https://ghcr.test/v2/linuxserver/app/blobs/" + blob.String())
	f := origintest.ServeTLS(t, front, origintest.TLS{CA: s.CA, Names: []string{"lscr.test"}})
	w := &fakeNetwork{routes: map[string]string{"lscr.test:443": f.Addr()}, rest: s.Addr()}
	c := upstream.Config{Endpoints: []string{"https://lscr.test"}, CAFile: file(t, "ca.pem", s.CA.PEM())}
	h := registries(t, upstream.Options{Dial: w.Dial}, c)
	mustSlurp(t, h, tagRef("latest"))
	mustSlurp(t, h, blobRef(blob))
	if n := there.Count(origintest.Token); n != 1 {
		t.Errorf("%d tokens", n)
	}
	for _, r := range front.Requests() {
		if r.Authorized() {
			t.Errorf("%+v", r)
		}
	}
}

// An early connection there would be made with the endpoint's client certificate and its exemption from verification.
func TestAnotherRegistryGetsNoEarlyConnection(t *testing.T) {
	there, front := origintest.New(), origintest.New()
	there.PutImage("app", "latest", origintest.Spec{})
	s := origintest.ServeTLS(t, there, origintest.TLS{Names: []string{"ghcr.test", "auth.ghcr.test"}})
	there.RequireToken(origintest.TokenServer{Realm: "https://auth.ghcr.test/token"})
	front.When(origintest.Manifest).Redirect("https://ghcr.test/v2/app/manifests/latest")
	f := origintest.ServeTLS(t, front, origintest.TLS{CA: s.CA, Names: []string{"lscr.test"}})
	w := &fakeNetwork{routes: map[string]string{"lscr.test:443": f.Addr()}, rest: s.Addr()}
	var dials atomic.Int32
	dial := func(ctx context.Context, network, addr string) (net.Conn, error) {
		if addr == "ghcr.test:443" {
			dials.Add(1)
		}
		return w.Dial(ctx, network, addr)
	}
	c := upstream.Config{Endpoints: []string{"https://lscr.test"}, CAFile: file(t, "ca.pem", s.CA.PEM())}
	mustSlurp(t, registries(t, upstream.Options{Dial: dial}, c), tagRef("latest"))
	if n := dials.Load(); n != 1 {
		t.Errorf("the other registry got %d connections, want 1", n)
	}
}
