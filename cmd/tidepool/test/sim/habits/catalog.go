package habits

import (
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// delay is longer than tidepool waits before it suspects a request, and shorter than containerd 2 waits for a response.
const delay = 20 * time.Second

var slow = []Habit{
	{Name: "slow-handshake", IsSlow: true, Apply: func(r *Registry) { r.handshakeDelay = 8 * time.Second }},
	{Name: "slow-token", IsSlow: true, Apply: func(r *Registry) { r.When(origintest.Token).Delay(delay) }},
	{Name: "slow-manifest", IsSlow: true, Apply: func(r *Registry) { r.When(origintest.Manifest, authorized).Delay(delay) }},
	{Name: "slow-layers", IsSlow: true, Apply: func(r *Registry) { r.When(origintest.Blob).Delay(delay) }},
	{Name: "very-slow-layers", IsSlow: true, ExceedsHeaderTimeout: true, Apply: func(r *Registry) {
		r.When(origintest.Blob).Delay(70 * time.Second)
	}},
	{Name: "very-slow-manifest", IsSlow: true, ExceedsHeaderTimeout: true, Apply: func(r *Registry) {
		r.When(origintest.Manifest, origintest.GET, authorized).Delay(130 * time.Second)
	}},
	{Name: "slow-storage", IsSlow: true, Apply: func(r *Registry) {
		r.RedirectBlobs("https://"+r.alias("storage"), time.Hour)
		r.When(origintest.CDN).Delay(delay)
	}},
	{Name: "slow-everything", IsSlow: true, Apply: func(r *Registry) { r.When().Delay(17 * time.Second) }},
	{Name: "pause-in-token", IsSlow: true, Apply: func(r *Registry) { r.pauseBodies("/token", 10) }},
	{Name: "pause-in-manifest", IsSlow: true, Apply: func(r *Registry) { r.pauseBodies("/manifests/", 200) }},
	{Name: "pause-before-layers", IsSlow: true, Apply: func(r *Registry) { r.pauseBodies("/blobs/", 0) }},
	{Name: "pause-in-layers-without-ranges", IsSlow: true, Apply: func(r *Registry) {
		r.When(origintest.Blob).NoRange()
		r.pauseBodies("/blobs/", 2000)
	}},
}

var redirects = []Habit{
	{Name: "token-redirects-to-another-path", IsPrivate: true, Apply: func(r *Registry) {
		r.RequireToken(origintest.TokenServer{Realm: "https://" + r.Host + "/old/token"})
		r.redirect("/old/token", http.StatusFound, func(req *http.Request) string { return "/token?" + req.URL.RawQuery })
	}},
	{Name: "token-redirects-to-https", Apply: func(r *Registry) { r.nameTokenServerWithoutTLS(r.Host) }},
	{Name: "anonymous-token-redirects-to-another-host", MovesAuthentication: true, Apply: func(r *Registry) { r.moveTo("auth", "/token") }},
	{Name: "private-token-redirects-to-another-host", IsPrivate: true, Exception: "An unknown token server", Apply: func(r *Registry) {
		r.moveTo("auth", "/token")
	}},
	{Name: "manifest-redirects-to-another-path", Apply: func(r *Registry) { r.redirectRepeatedly("/manifests/", 1) }},
	{Name: "layers-redirect-eight-times", Apply: func(r *Registry) { r.redirectRepeatedly("/blobs/", 8) }},
	{Name: "layers-redirect-to-storage", Apply: func(r *Registry) { r.RedirectBlobs("https://"+r.alias("storage"), time.Hour) }},
	{Name: "layers-redirect-to-plain-http", Exception: "An unsafe redirect", Apply: func(r *Registry) {
		r.RedirectBlobs("http://"+r.alias("storage"), time.Hour)
	}},
	{Name: "layers-redirect-to-a-private-address", Exception: "An unsafe redirect", Apply: func(r *Registry) {
		r.RedirectBlobs("https://"+r.alias(insideAlias), time.Hour)
	}},
	{Name: "redirect-to-another-registry", MovesAuthentication: true, Apply: func(r *Registry) { r.moveTo("new", "/v2/") }},
	{Name: "redirect-to-a-private-registry", IsPrivate: true, Exception: "A registry that has moved", Apply: func(r *Registry) {
		r.moveTo("new", "/v2/")
	}},
	{Name: "redirect-to-a-registry-behind-a-tls-proxy", MovesAuthentication: true, Apply: func(r *Registry) {
		r.moveTo("new", "/v2/")
		r.nameTokenServerWithoutTLS(r.alias("new"))
	}},
	{Name: "redirect-to-a-registry-without-scope", MovesAuthentication: true, Apply: func(r *Registry) {
		r.moveTo("new", "/v2/")
		r.challenge(`Bearer realm="REALM",service="registry"`)
	}},
}

var challenges = []Habit{
	{Name: "challenge-without-scope", Apply: func(r *Registry) { r.challenge(`Bearer realm="REALM",service="registry"`) }},
	{Name: "challenge-without-service", Apply: func(r *Registry) { r.challenge(`Bearer realm="REALM"`) }},
	{Name: "challenge-in-lower-case-with-spaces", Apply: func(r *Registry) { r.challenge(`bearer Realm="REALM", Service=registry`) }},
	{Name: "challenge-with-a-query", Apply: func(r *Registry) { r.challenge(`Bearer realm="REALM?tenant=1",service="registry"`) }},
	{Name: "challenge-after-negotiate", Apply: func(r *Registry) { r.challenge("Negotiate", `Bearer realm="REALM",service="registry"`) }},
	{Name: "basic-authentication", IsPrivate: true, Apply: func(r *Registry) { r.RequireBasic() }},
	{Name: "base-is-open", Apply: func(r *Registry) { r.When(origintest.Ping).Body("application/json", []byte("{}")) }},
	{Name: "token-server-on-another-host", IsPrivate: true, Exception: "An unknown token server", Apply: func(r *Registry) {
		r.RequireToken(origintest.TokenServer{Realm: "https://" + r.alias("auth") + "/token"})
	}},
}

var tokens = []Habit{
	{Name: "only-access-token", Apply: func(r *Registry) { r.changeTokens(func(doc map[string]any) { delete(doc, "token") }) }},
	{Name: "token-differs-from-access-token", Apply: func(r *Registry) { r.changeTokens(func(doc map[string]any) { doc["token"] = "other" }) }},
	{Name: "token-without-expiry", Apply: func(r *Registry) { r.changeTokens(func(doc map[string]any) { delete(doc, "expires_in") }) }},
	{Name: "expiry-as-a-string", Apply: func(r *Registry) { r.changeTokens(func(doc map[string]any) { doc["expires_in"] = "300" }) }},
	{Name: "token-with-trailing-bytes", Apply: func(r *Registry) { r.When(origintest.Token).Pad(2) }},
	{Name: "token-with-status-201", Apply: func(r *Registry) {
		r.changeResponses("/token", func(_ *http.Request, _ http.Header, status *int) {
			if *status == http.StatusOK {
				*status = http.StatusCreated
			}
		})
	}},
	{Name: "token-only-by-post", IsPrivate: true, Apply: (*Registry).takeTokenRequestsByPost},
	{Name: "revoked-token-gets-a-challenge", Apply: func(*Registry) {}, Later: revoke},
	{Name: "revoked-token-gets-401-without-challenge", Later: revoke, Apply: func(r *Registry) { r.refuseOldTokens(http.StatusUnauthorized, "") }},
	{Name: "revoked-token-gets-another-realm", Later: revoke, Apply: func(r *Registry) {
		r.refuseOldTokens(http.StatusUnauthorized, fmt.Sprintf(`Bearer realm="https://%s/login"`, r.alias("gateway")))
	}},
	{Name: "revoked-token-gets-403", Later: revoke, Apply: func(r *Registry) { r.refuseOldTokens(http.StatusForbidden, "") }},
	{Name: "revoked-token-gets-400", Later: revoke, Apply: func(r *Registry) { r.refuseOldTokens(http.StatusBadRequest, "") }},
}

var responses = []Habit{
	{Name: "manifest-503-once", Apply: func(r *Registry) {
		r.When(origintest.Manifest, authorized).Once().Status(http.StatusServiceUnavailable)
	}},
	{Name: "manifest-408-once", Apply: func(r *Registry) { r.When(origintest.Manifest, authorized).Once().Status(http.StatusRequestTimeout) }},
	{Name: "manifest-429-once", IsSlow: true, Apply: func(r *Registry) {
		r.When(origintest.Manifest, authorized).Once().Status(http.StatusTooManyRequests)
	}},
	{Name: "hangs-up-once", Apply: func(r *Registry) { r.When(origintest.Manifest).Once().Drop() }},
	{Name: "no-head-requests", RejectsHeads: true, Apply: func(r *Registry) {
		r.When(origintest.HEAD, authorized).Status(http.StatusMethodNotAllowed)
	}},
	{Name: "no-digest-header", OmitsDigest: true, Apply: func(r *Registry) { r.When().Header("Docker-Content-Digest", "") }},
	{Name: "no-content-length", Apply: func(r *Registry) { r.When(origintest.GET).NoLength() }},
	{Name: "layer-500-once", IsSlow: true, Apply: func(r *Registry) { r.When(origintest.Blob).Once().Status(http.StatusInternalServerError) }},
	{Name: "layer-breaks-off-once", IsSlow: true, Apply: func(r *Registry) { r.When(origintest.Blob).Nth(2).CutAt(2000) }},
	{Name: "layers-labeled-as-html", Exception: "A response that is not the content", Apply: func(r *Registry) {
		r.When(origintest.Blob, authorized).Header("Content-Type", "text/html")
	}},
	{Name: "layers-compressed-unasked", Exception: "A response that is not the content", Apply: func(r *Registry) {
		r.When(origintest.Blob, authorized).Gzip()
	}},
}

var networks = []Habit{
	{Name: "first-nameserver-is-silent", IsSlow: true, Apply: func(r *Registry) { r.hasSilentNameserver = true }},
	{Name: "three-of-eight-addresses-are-dead", IsSlow: true, Apply: func(r *Registry) { r.deadAddresses = 3 }},
	{Name: "only-http1", Apply: func(r *Registry) { r.isHTTP1 = true }},
	{Name: "gateway-forgets-connections", IsSlow: true, Apply: func(*Registry) {}, Later: (*Registry).silenceConnections},
	{Name: "gateway-forgets-http1-connections", IsSlow: true, Apply: func(r *Registry) { r.isHTTP1 = true }, Later: (*Registry).silenceConnections},
}

var authorized = origintest.Where(func(r *origintest.Request) bool { return r.Authorized() })

func revoke(r *Registry) { r.RevokeTokens() }

func unless(condition bool, s string) string {
	if condition {
		return ""
	}
	return s
}

// moveTo redirects the paths that contain part to another host.
func (r *Registry) moveTo(alias, part string) {
	r.redirect(part, http.StatusTemporaryRedirect, func(req *http.Request) string {
		return unless(req.Host != r.Host, "https://"+r.alias(alias)+req.URL.RequestURI())
	})
}

// nameTokenServerWithoutTLS does what Harbor does behind a proxy that terminates TLS, and redirects plain HTTP.
func (r *Registry) nameTokenServerWithoutTLS(host string) {
	r.RequireToken(origintest.TokenServer{Realm: "http://" + host + "/token"})
	r.redirect("/token", http.StatusPermanentRedirect, func(req *http.Request) string {
		return unless(req.TLS != nil, "https://"+host+req.URL.RequestURI())
	})
}

func (r *Registry) redirectRepeatedly(part string, times int) {
	r.redirect(part, http.StatusTemporaryRedirect, func(req *http.Request) string {
		hops := req.URL.Query().Get("hops")
		return unless(len(hops) == times, req.URL.Path+"?hops=x"+hops)
	})
}

func (r *Registry) changeTokens(change func(doc map[string]any)) {
	r.RequireToken(origintest.TokenServer{Answer: change})
}

// challenge replaces the registry's challenges. REALM is a placeholder for the URL of its token server.
func (r *Registry) challenge(values ...string) {
	r.changeResponses("/v2/", func(req *http.Request, header http.Header, status *int) {
		if *status != http.StatusUnauthorized {
			return
		}
		header.Del("WWW-Authenticate")
		for _, value := range values {
			header.Add("WWW-Authenticate", strings.Replace(value, "REALM", "https://"+req.Host+"/token", 1))
		}
	})
}

// refuseOldTokens replaces the response to a token that has expired or was revoked.
func (r *Registry) refuseOldTokens(with int, challenge string) {
	r.changeResponses("/v2/", func(_ *http.Request, header http.Header, status *int) {
		if !strings.Contains(header.Get("WWW-Authenticate"), "invalid_token") {
			return
		}
		*status = with
		header.Del("WWW-Authenticate")
		if challenge != "" {
			header.Set("WWW-Authenticate", challenge)
		}
	})
}

// takeTokenRequestsByPost makes the token server speak only OAuth 2.
func (r *Registry) takeTokenRequestsByPost() {
	r.intercept("/token", func(w http.ResponseWriter, req *http.Request, next http.Handler) {
		if req.PostFormValue("grant_type") != "password" {
			w.WriteHeader(http.StatusMethodNotAllowed)
			return
		}
		get := req.Clone(req.Context())
		get.Method = http.MethodGet
		get.URL.RawQuery = req.PostForm.Encode()
		get.SetBasicAuth(req.PostFormValue("username"), req.PostFormValue("password"))
		next.ServeHTTP(w, get)
	})
}
