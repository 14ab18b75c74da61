package audit

import (
	"context"
	"net/http"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature"
	"github.com/tidepool-oci/tidepool/proxy"
	"github.com/tidepool-oci/tidepool/proxy/access"
)

// pull writes the event of a client's request, if it is one.
func (a *auditLog) pull(x proxy.Exchange, clients *access.Guard) {
	if !audited(x) {
		return
	}
	result, reason, digest, path := resultOf(x.Status), "", x.Digest, ""
	if digest == "" && !x.Ref.Digest.IsZero() {
		digest = x.Ref.Digest.String()
	}
	if x.Ref.Registry == "" { // no repository was understood
		path = x.Request.URL.Path
	}
	if x.Err != nil {
		reason = feature.Reason(x)
		if result == resultOK { // it was cut off
			result = resultFailed
		}
	}
	by, user := whoSent(x, clients)
	action := actionOf(x)
	if (action == "pull" || action == "resolve") && feature.IsInspection(x, clients) {
		action = "inspect"
	}
	a.events.Info("event", text("action", action), text("result", result), text("reason", reason),
		text("identified_by", by), text("user", user), text("client", x.Client),
		text("registry", x.Ref.Registry), text("repository", x.Ref.Repo), text("tag", x.Ref.Tag), text("digest", digest),
		text("asked", x.Asked), text("path", path), text("user_agent", x.UserAgent), text("request_id", x.ID),
		zap.Int("status", x.Status), zap.Int64("bytes", x.Sent))
}

// audited reports whether a request is worth a line. A pull is its manifests: whoever has a manifest may have its blobs.
// Of all other requests only refused ones are.
func audited(x proxy.Exchange) bool {
	manifest := x.Ref.Registry != "" && x.Ref.Kind == content.KindManifest
	switch {
	case manifest && (x.Method != http.MethodHead || x.Ref.Tag != ""):
		return true
	case x.Login && (x.Err != nil || !x.Identity.Anonymous()):
		return true
	case x.Ref.Registry == "" && x.Status == http.StatusUnauthorized && !x.OwnLogin:
		return false // GET /v2/, which says that a login may be sent
	}
	return resultOf(x.Status) == resultRefused
}

func actionOf(x proxy.Exchange) string {
	if x.Login {
		return "login"
	}
	switch x.Method {
	case http.MethodGet, http.MethodHead:
		switch {
		case x.Ref.Registry == "" && x.OwnLogin:
			return "login"
		case x.Method == http.MethodHead && x.Ref.Kind == content.KindManifest:
			return "resolve" // clients ask so for a tag's digest, and then pull that
		}
		return "pull"
	case http.MethodDelete:
		return "delete"
	case http.MethodConnect:
		return "connect"
	}
	return "push"
}

// whoSent returns who sent a request, and how that is known. A login that no upstream was shown proves nothing.
func whoSent(x proxy.Exchange, clients *access.Guard) (by, user string) {
	if x.OwnLogin {
		user, password, _ := x.Request.BasicAuth()
		if feature.MayBeToken(user, password) {
			return "login", feature.NotLogged
		}
		return "login", user
	}
	if x.Identity == nil { // nobody has asked yet
		ctx, cancel := context.WithCancel(x.Request.Context())
		cancel()                                                            // nobody waits for it: tokens are verified only with keys that are known
		x.Identity, _ = clients.Identify(x.Request.WithContext(ctx), false) // without an error, or as far as it is known
	}
	return x.Identity.Name()
}
