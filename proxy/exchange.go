package proxy

import (
	"net"
	"net/http"
	"time"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/proxy/access"
)

// Exchange is the summary of one finished request, for logs and metrics.
type Exchange struct {
	Began     time.Time
	Took      time.Duration
	First     time.Duration // until the first byte of the response; 0: no response
	Writing   time.Duration // the part of the rest that waited for the client rather than for a download
	Method    string
	Ref       content.Ref // the reference that was served or tried last; zero if the request named none
	Asked     string      // registry and repository as the client named them; "": as in Ref
	Digest    string      // of the served content; "": none
	MediaType string      // of that content
	Status    int         // 499: the client left before the response
	Sent      int64       // bytes of the body
	Tier      string      // source of the content, from cache.Tier.String; "": none
	Client    string      // IP address
	UserAgent string
	ID        string        // X-Request-Id
	Err       error         // why the request failed or was cut off; nil: success
	Limited   *Refused      // set if the request was refused because of an upstream's rate limit
	Held      time.Duration // part of Took that was spent waiting for the end of a rate limit
	Torn      bool          // the connection was cut during the response
	Panicked  bool          // the handler panicked; Err has the recovered value

	MayFallBack bool // set for a failure: the client is a runtime, a builder or a site, and may go to the registry without telling anyone

	Request  *http.Request // as the client sent it. It may have a password, so it must not be logged
	OwnLogin bool          // the upstream was shown the login in Request

	Identity *access.Identity // who the client is, if Handler.Guard was asked; nil: it was not
	Login    bool             // the request was a login to tidepool itself
}

// record writes the request's log line and calls Observe.
func (h *Handler) record(resp *response) {
	if h.Log == nil && h.Observe == nil {
		return
	}
	x := resp.exchange()
	if h.Observe != nil {
		h.Observe(x)
	}
	if h.Log == nil {
		return
	}
	level := zap.InfoLevel
	if x.Status >= 500 {
		level = zap.WarnLevel
	}
	if line := h.Log.Check(level, "request"); line != nil {
		line.Write(zap.Inline(&accessLine{x, resp.r.URL.Path}))
	}
}

// peer returns the client's IP address without the port.
func peer(r *http.Request) string {
	host, _, err := net.SplitHostPort(r.RemoteAddr)
	if err != nil {
		return r.RemoteAddr
	}
	return host
}
