package upstream_test

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
	"github.com/tidepool-oci/tidepool/proxy/upstream"
)

// asCache returns the context of a cache that has nothing from the registry yet.
func asCache(ctx context.Context) context.Context {
	return content.Request{Evidence: noEvidence{}}.Context(ctx)
}

type noEvidence struct{}

func (noEvidence) Contradicts(content.Ref, error) bool { return false }
func (noEvidence) Controls(content.Ref) []content.Ref  { return nil }

func TestErrorsNameTheStepThatFailed(t *testing.T) {
	unresolved := (&dns{}).resolver()
	for step, breaks := range map[string]func(*origintest.Origin, *upstream.Config, *upstream.Options){
		"DNS": func(_ *origintest.Origin, c *upstream.Config, o *upstream.Options) {
			c.Endpoints = []string{"https://none.test"}
			o.Resolver = unresolved
		},
		"connection": func(_ *origintest.Origin, c *upstream.Config, _ *upstream.Options) {
			c.Endpoints = []string{origintest.Dead(t)}
		},
		"TLS": func(o *origintest.Origin, c *upstream.Config, _ *upstream.Options) {
			*c = at(origintest.ServeTLS(t, o, origintest.TLS{Version: tls.VersionTLS10}))
		},
		"proxy": func(_ *origintest.Origin, c *upstream.Config, _ *upstream.Options) {
			c.Proxy = http.ProxyURL(&url.URL{Scheme: "http", Host: strings.TrimPrefix(origintest.Dead(t), "http://")})
		},
		"token": func(o *origintest.Origin, _ *upstream.Config, _ *upstream.Options) {
			o.RequireToken(origintest.TokenServer{})
			o.When(origintest.Token).Status(http.StatusBadGateway)
		},
		"response": func(o *origintest.Origin, _ *upstream.Config, _ *upstream.Options) { o.When().Drop() },
		"body":     func(o *origintest.Origin, _ *upstream.Config, _ *upstream.Options) { o.When().CutAt(10) },
	} {
		t.Run(step, func(t *testing.T) {
			o := origintest.New()
			o.PutImage(repo, "latest", origintest.Spec{})
			conf := at(origintest.Serve(t, o))
			var options upstream.Options
			breaks(o, &conf, &options)
			_, _, err := slurp(soon(t), registries(t, options, conf), tagRef("latest"), cache.Whole)
			wantErr(t, err, cache.ErrUnavailable, step+" error: ")
			var failure interface{ FailedStep() string } // tidepool doctor finds its remedies by this method and these words
			if !errors.As(err, &failure) || failure.FailedStep() != step {
				t.Errorf("%v does not report the step %q", err, step)
			}
		})
	}
}

func TestUnusualCausesGetTheirOwnRemedy(t *testing.T) {
	t.Run("fake-IP DNS", func(t *testing.T) {
		o := origintest.New()
		blob := o.PutBlob(repo, origintest.Synthetic(1, 100))
		o.RedirectBlobs("http://storage.example", time.Hour)
		names := &dns{answers: map[string][]string{"hub.example": {"198.18.0.1"}, "storage.example": {"198.18.0.2"}}}
		options := upstream.Options{Dial: (&fakeNetwork{rest: origintest.Serve(t, o).Addr()}).Dial, Resolver: names.resolver()}
		conf := upstream.Config{Endpoints: []string{"http://hub.example"}}
		wantErr(t, fetchBlob(soon(t), registries(t, options, conf), blob)(), content.ErrBarred, "VPN", "add 198.18.0.0/15 to redirect_hosts")
		conf.RedirectHosts = []string{"198.18.0.0/15"}
		mustSlurp(t, registries(t, options, conf), blobRef(blob.Digest()))
	})
	t.Run("insecure_skip_verify and a token server on another port", func(t *testing.T) {
		o := origintest.New()
		o.RequireToken(origintest.TokenServer{Realm: origintest.ServeTLS(t, o, origintest.TLS{}).URL + "/token"})
		conf := at(origintest.ServeTLS(t, o, origintest.TLS{}))
		conf.InsecureSkipVerify = true
		_, err := registries(t, upstream.Options{}, conf).Resolve(soon(t), tagRef("latest"), cache.Whole)
		wantErr(t, err, cache.ErrUnavailable, "token error", "TLS error", "ca_file", "insecure_skip_verify covers only the endpoints")
	})
	t.Run("a negative serial number", func(t *testing.T) {
		ca, err := origintest.NewCA()
		if err != nil {
			t.Fatal(err)
		}
		certificate, err := ca.Issue(time.Now().Add(time.Hour), "reg.test")
		if err != nil {
			t.Fatal(err)
		}
		_, afterVersion, _ := bytes.Cut(certificate.Certificate[0], []byte{0xa0, 3, 2, 1, 2})
		afterVersion[2] |= 0x80 // the first byte of the serial number, after its tag and length
		server := httptest.NewUnstartedServer(http.NotFoundHandler())
		server.Config.ErrorLog = log.New(io.Discard, "", 0)
		server.Listener = tls.NewListener(server.Listener, &tls.Config{Certificates: []tls.Certificate{certificate}}) // StartTLS would parse it
		server.Start()
		defer server.Close()
		h := registries(t, upstream.Options{Dial: (&fakeNetwork{rest: server.Listener.Addr().String()}).Dial}, upstream.Config{})
		_, err = h.Resolve(soon(t), tagRef("latest"), cache.Whole)
		wantErr(t, err, cache.ErrUnavailable, "TLS error", "GODEBUG=x509negativeserial=1")
	})
}

func TestTokenRedirectsCarryCredentialsOnlyToTrustedServers(t *testing.T) {
	w := newRealmSetup(t)
	for _, target := range foreignRealms {
		if u, err := url.Parse(target); err != nil || u.Host == "" {
			continue // a relative redirect stays at the registry
		}
		w.registry.When(origintest.Token).Redirect(target)
		_, err := w.source(t, upstream.Config{}).Resolve(soon(t), tagRef("latest"), cache.Whole)
		wantErr(t, err, cache.ErrUnavailable, "redirects")
		w.atHome(t)
		w.registry.Heal()
	}
}

const lockout = `{"details": "toomanyrequests: too many failed login attempts for username or IP address"}`

// lockedHub is a registry whose token server has locked the account "locked".
func lockedHub(t *testing.T) (*origintest.Origin, upstream.Options) {
	o := origintest.New()
	o.PutImage(repo, "latest", origintest.Spec{})
	o.Account("other", canary)
	o.RequireToken(origintest.TokenServer{})
	return o, upstream.Options{Dial: rawInMemory(t, "hub.test:80", func(w http.ResponseWriter, r *http.Request) {
		if user, _, _ := r.BasicAuth(); user == "locked" {
			http.Error(w, lockout, http.StatusTooManyRequests)
			return
		}
		o.ServeHTTP(w, r)
	})}
}

func TestLockedAccountAffectsOnlyItself(t *testing.T) {
	inVirtualTime(t, "configured credentials", func(t *testing.T) {
		_, options := lockedHub(t)
		h := registries(t, options, upstream.Config{
			Endpoints: []string{"http://hub.test"}, Credentials: []upstream.Credential{{Username: "locked", Password: canary}},
		})
		if took, failed := together(asCache(t.Context()), h, 1); took != 0 || failed > 0 {
			t.Errorf("%d failed after %v, want a public image to be fetched anonymously at once", failed, took)
		}
		if s := h.Stats()[0]; len(s.Refused) != 1 || !s.Endpoints[0].Quiet.IsZero() || s.LimitedRequests > 0 {
			t.Errorf("got %+v, want the account reported as rejected and no rate limit", s)
		}
	})
	inVirtualTime(t, "clients' credentials", func(t *testing.T) {
		o, options := lockedHub(t)
		h := registries(t, options, upstream.Config{Endpoints: []string{"http://hub.test"}, CallerTTL: time.Minute})
		as := func(user string) context.Context {
			return content.WithLogin(content.WithCaller(asCache(t.Context()), cache.Caller(user)), cache.Login{Username: user, Password: canary})
		}
		for range 20 {
			wantErr(t, second(h.Resolve(as("locked"), tagRef("latest"), cache.Whole)), cache.ErrDenied, "rejected")
			if took, failed := together(as("other"), h, 1); took != 0 || failed > 0 {
				t.Fatalf("the other tenant: %d failed after %v, want it unaffected", failed, took)
			}
		}
		if n := o.Count(origintest.Token); n != 1 {
			t.Errorf("%d tokens were issued, want only the other tenant's and no anonymous one", n)
		}
	})
}

func TestPublicImagesOutliveARejectedBasicPassword(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		private, public := origintest.New(), origintest.New()
		private.RequireBasic()
		public.PutImage("pub/app", "latest", origintest.Spec{})
		dial := rawInMemory(t, "hub.test:80", func(w http.ResponseWriter, r *http.Request) {
			if strings.HasPrefix(r.URL.Path, "/v2/pub/") {
				public.ServeHTTP(w, r)
			} else {
				private.ServeHTTP(w, r)
			}
		})
		h := registries(t, upstream.Options{Dial: dial}, acme(upstream.Config{Endpoints: []string{"http://hub.test"}}))
		ref := tagRef("latest")
		wantErr(t, second(h.Resolve(asCache(t.Context()), ref, cache.Whole)), cache.ErrUnavailable, "was rejected")
		ref.Repo = "pub/app"
		if a, err := h.Resolve(asCache(t.Context()), ref, cache.Whole); err != nil || !a.Anonymous {
			t.Errorf("got %v, want the public image without credentials", err)
		}
	})
}

func TestPublicImagesOutliveRejectedCredentialsWithoutHEAD(t *testing.T) {
	// A 401 from the token server suspends the credentials. A 403 does not, so any further request would send them again.
	for _, tokenStatus := range []int{http.StatusUnauthorized, http.StatusForbidden} {
		for name, c := range map[string]struct {
			headStatus, getStatus int // 0: the registry responds normally
			wantGETs              int
		}{
			"HEAD works":           {},
			"HEAD gets 403":        {headStatus: http.StatusForbidden, wantGETs: 1},
			"HEAD gets 404":        {headStatus: http.StatusNotFound, wantGETs: 1},
			"HEAD gets 405":        {headStatus: http.StatusMethodNotAllowed, wantGETs: 1},
			"HEAD gets 501":        {headStatus: http.StatusNotImplemented, wantGETs: 1},
			"GET hides the image":  {headStatus: http.StatusMethodNotAllowed, getStatus: http.StatusNotFound, wantGETs: 1},
			"GET denies the image": {headStatus: http.StatusMethodNotAllowed, getStatus: http.StatusForbidden, wantGETs: 2}, // one with a renewed token
		} {
			inVirtualTime(t, fmt.Sprint(tokenStatus, "/", name), func(t *testing.T) {
				o := origintest.New()
				img := o.PutImage(repo, "latest", origintest.Spec{})
				o.RequireToken(origintest.TokenServer{})
				authorized := origintest.Where((*origintest.Request).Authorized)
				o.When(origintest.Token, authorized).Status(tokenStatus)
				if c.headStatus != 0 {
					o.When(origintest.Manifest, origintest.HEAD, authorized).Status(c.headStatus)
				}
				if c.getStatus != 0 {
					o.When(origintest.Manifest, origintest.GET, authorized).Status(c.getStatus)
				}
				options := upstream.Options{Dial: rawInMemory(t, "hub.test:80", o.ServeHTTP)}
				h := registries(t, options, acme(upstream.Config{Endpoints: []string{"http://hub.test"}}))

				a, err := h.Resolve(asCache(t.Context()), tagRef("latest"), cache.Whole)
				if c.getStatus != 0 {
					wantErr(t, err, cache.ErrUnavailable, "credential")
				} else if err != nil || a.Digest != img.Top.Digest || !a.Anonymous {
					t.Errorf("got %+v, %v; want the public image without credentials", a, err)
				}
				if n := o.Count(origintest.Manifest, origintest.GET); n != c.wantGETs {
					t.Errorf("%d GET requests for the manifest, want %d", n, c.wantGETs)
				}
				if n := o.Count(origintest.Token, authorized); n != 1 {
					t.Errorf("the credentials were sent %d times, want once", n)
				}
			})
		}
	}
}

func TestOnlyHarborsPolicyMakesA412ADenial(t *testing.T) {
	for code, isDenial := range map[string]bool{"PROJECTPOLICYVIOLATION": true, "PRECONDITION": false} {
		inVirtualTime(t, code, func(t *testing.T) {
			dial := rawInMemory(t, "hub.test:80", func(w http.ResponseWriter, _ *http.Request) {
				http.Error(w, `{"errors": [{"code": "`+code+`", "message": "current image with 3 vulnerabilities"}]}`, http.StatusPreconditionFailed)
			})
			h := registries(t, upstream.Options{Dial: dial}, upstream.Config{Endpoints: []string{"http://hub.test"}, DeniedIsMissing: true})
			_, err := h.Resolve(t.Context(), tagRef("latest"), cache.Whole)
			if errors.Is(err, content.ErrWithheld) != isDenial || errors.Is(err, cache.ErrUnavailable) == isDenial {
				t.Errorf("got %v; want a denial of the object: %v", err, isDenial)
			}
			wantErr(t, err, err, "3 vulnerabilities")
		})
	}
}

func TestCentralCachesImageRulesAreFinal(t *testing.T) {
	for status, isFinal := range map[string]bool{
		"detail=new": true, "detail=unsigned": true, "detail=recalled": true, "detail=refused": false, "fwd=uri-miss; detail=denied": false,
	} {
		inVirtualTime(t, status, func(t *testing.T) {
			var network origintest.Net
			central, registry := origintest.New(), origintest.New()
			central.When().Status(http.StatusForbidden).Header("Cache-Status", "tidepool; "+status)
			registry.PutImage(repo, "latest", origintest.Spec{})
			conf := at(origintest.ServeIn(t, &network, "central.test:80", central), origintest.ServeIn(t, &network, "hub.test:80", registry))
			_, err := registries(t, upstream.Options{Dial: network.DialContext}, conf).Resolve(asCache(t.Context()), tagRef("latest"), cache.Whole)
			if errors.Is(err, cache.ErrDenied) != isFinal || (registry.Count() == 0) != isFinal {
				t.Errorf("got %v after %d requests to the registry; want the denial to be final: %v", err, registry.Count(), isFinal)
			}
		})
	}
}

func TestSavedPauseKeepsItsLengthWhenTheClockIsSetBack(t *testing.T) {
	for name, headers := range map[string]map[string]string{"requests": nil, "pulls": {"Docker-Ratelimit-Source": "192.0.2.7"}} {
		var ledger []byte
		inVirtualTime(t, name+" while the clock is ahead", func(t *testing.T) {
			time.Sleep(40 * 24 * time.Hour)
			_, o, h := overPit(t)
			refusal := o.When().Status(http.StatusTooManyRequests).Header("Retry-After", "60")
			for key, value := range headers {
				refusal.Header(key, value)
			}
			wantErr(t, second(h.Open(t.Context(), tagRef("latest"), cache.Whole)), cache.ErrLimited)
			ledger = h.Ledger()
		})
		inVirtualTime(t, name+" after a restart", func(t *testing.T) {
			p, _, _ := overPit(t)
			h := registries(t, upstream.Options{Dial: p.dial, Ledger: ledger}, upstream.Config{Endpoints: []string{"http://hub.test:80"}})
			wantErr(t, second(h.Open(t.Context(), tagRef("latest"), cache.Whole)), cache.ErrLimited)
			time.Sleep(time.Minute)
			mustSlurp(t, h, tagRef("latest"))
		})
	}
}

func TestBulkRequestsAreMarkedFromTheFirstOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, o, h := overPit(t)
		o.When().Delay(time.Second) // all are sent before any response shows what the endpoint is
		bulk := content.WithRequester(t.Context(), &content.Requester{Who: "network:10.0.0.1", Bulk: true})
		marked := origintest.Where(func(r *origintest.Request) bool { return r.Header.Get("Tidepool-Priority") == "bulk" })
		together(bulk, h, 16)
		if n := o.Count(marked); n != 16 {
			t.Errorf("%d of the first 16 requests are marked, want all", n)
		}
		together(bulk, h, 1)
		if n := o.Count(marked); n != 16 {
			t.Error("a request is marked although the endpoint has turned out to be a registry")
		}
	})
}
