package feature

import (
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/proxy"
)

// Use is a client's finished request. Many observers run for every cache hit, so they share one copy and one reading of the clock.
type Use struct {
	proxy.Exchange
	At       time.Time // by Host.Now
	Pull     Pull
	Delivery Delivery
}

var uses = sync.Pool{New: func() any { return new(Use) }}

// Pull classifies a successful request for a manifest, for the features that record who uses an image. It is zero for other requests.
type Pull struct {
	Result PullResult
	// IsRevalidation is set if the client forced a check with the upstream, as commands do when they look up a tag.
	IsRevalidation bool
	// IsCommand is set if the client is one of tidepool's own commands, as opposed to an instance that forwards its clients' pulls.
	IsCommand bool
}

// PullResult is the outcome of a request for a manifest.
type PullResult int

const (
	NoPull       PullResult = iota // the request failed, or was not for a manifest
	Sent                           // 200, in response to GET or HEAD
	Unchanged                      // 304: the client already has this manifest
	OtherSuccess                   // any other status below 400, such as 206 for a range
)

// IsResolved reports whether the client has learned which manifest its reference points to.
func (p Pull) IsResolved() bool { return p.Result == Sent || p.Result == Unchanged }

func pullOf(x *proxy.Exchange) Pull {
	if x.Ref.Kind != content.KindManifest || x.Status >= http.StatusBadRequest {
		return Pull{}
	}
	pull := Pull{
		Result:         OtherSuccess,
		IsRevalidation: len(x.Request.Header[content.RevalidateHeader]) > 0,
		IsCommand:      strings.HasPrefix(x.UserAgent, "tidepool/") && len(x.Request.Header["Via"]) == 0,
	}
	isRead := x.Method == http.MethodGet || x.Method == http.MethodHead
	switch {
	case isRead && x.Status == http.StatusOK:
		pull.Result = Sent
	case isRead && x.Status == http.StatusNotModified:
		pull.Result = Unchanged
	}
	return pull
}
