package proxy

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/proxy/internal/chain"
)

// A member skips the access rules for what another member forwards. It therefore never gets the client's own request, which it might read
// differently, but a new one for the single repository that was authorized.

// These headers describe a forwarded request. They guard authorization, so one that the forwarding member does not always set must only
// ever restrict a request: a client that smuggled it in would then gain nothing.
const (
	clientHeader        = "Tidepool-Client"         // who an upload counts against
	clientAddressHeader = "Tidepool-Client-Address" // who uses the image
	mountHeader         = "Tidepool-Mount"          // the repositories from which a push may take parts
	repositoryHeader    = "Tidepool-Repository"     // the only repository that the request may be about
	pullOnlyHeader      = "Tidepool-Pull-Only"      // the request is not part of a push
	signedOnlyHeader    = "Tidepool-Signed-Only"    // the client may not read pushed manifests that lack a required signature
	allowedOnlyHeader   = "Tidepool-Allowed-Only"   // the client's tag list omits blocked tags
)

// These are all the headers and parameters of a client that another member gets. Leaving one out fails only at members that do not own the
// repository, so TestClusterAnswersAsOneServer sends each one that this package reads.
var (
	forwardedHeaders = []string{
		"Content-Range", "Content-Type", "If-Match", "If-None-Match", "If-Range", "Range",
		chain.PriorityHeader, content.ImportHeader, content.InspectHeader, content.RevalidateHeader, nodeHeader,
	}
	forwardedParams = []string{"digest", "digest-algorithm", "from", "head", "mount", "tag", "wait"}

	// contextHeaders also go into the requests that a member makes on a client's behalf.
	contextHeaders = []string{"Traceparent", "User-Agent", "Via"}
)

// memberKey is the context key that marks a request from another member.
type memberKey struct{}

// FromMembers wraps a Handler for the requests that other members forward. They skip authorization, which the forwarding member has done,
// so only authenticated members must be able to reach the result.
func FromMembers(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		ctx := content.WithClient(r.Context(), r.Header.Get(clientAddressHeader))
		h.ServeHTTP(w, r.WithContext(context.WithValue(ctx, memberKey{}, true)))
	})
}

func fromMember(r *http.Request) bool { return r.Context().Value(memberKey{}) != nil }

// memberRequest is a request to another member for a client.
type memberRequest struct {
	method     string
	base, rest string // the path up to the repository's name, and after it
	query      url.Values
	header     http.Header
	hasBody    bool // it takes the client's
}

// requestFor returns a request for ref that has nothing of the client's conditions and parameters.
func (a *response) requestFor(method string, ref content.Ref) *memberRequest {
	q := &memberRequest{method: method, base: "/v2/upload", query: url.Values{}, header: http.Header{}}
	q.copyHeaders(a.r, contextHeaders)
	q.header.Set("X-Request-Id", a.id)
	q.header.Set(clientHeader, a.client())
	q.header.Set(clientAddressHeader, content.ClientOf(a.r.Context()))
	q.header.Set(pullOnlyHeader, "1")
	q.header.Set(signedOnlyHeader, "1")
	if ref.Registry == "" { // an upload is continued by its ID alone
		return q
	}
	q.header.Set(repositoryHeader, repository(ref))
	q.query.Set("ns", ref.Registry) // only this overrides a Host that is mapped to an upstream
	q.base = "/v2/" + ref.Repo
	if content.IsHost(ref.Registry) { // the parser removes one such component, which must not be the repository's own
		q.base = "/v2/" + repository(ref)
	}
	q.rest = strings.TrimPrefix(apiPath(ref), "/v2/"+repository(ref))
	return q
}

// forwarded returns the equivalent of the client's request for its current target.
func (a *response) forwarded() *memberRequest {
	q := a.requestFor(a.r.Method, a.parsed.ref)
	q.copyHeaders(a.r, forwardedHeaders)
	q.hasBody = true
	given := a.r.URL.Query()
	for _, key := range forwardedParams {
		q.query[key] = given[key]
	}
	q.query["artifactType"] = a.parsed.artifactTypes
	if _, id, isUpload := cutUpload(a.r.URL.Path); isUpload {
		q.rest = uploadsPath + "/" + id
	} else if a.parsed.isDelta {
		q.rest += "/delta"
	}
	for _, source := range a.parsed.sources {
		q.header.Set(mountHeader, strings.TrimSpace(q.header.Get(mountHeader)+" "+repository(source)))
	}
	return q
}

func (q *memberRequest) copyHeaders(from *http.Request, names []string) {
	for _, name := range names {
		if values := from.Header[name]; len(values) > 0 {
			q.header[name] = values
		}
	}
}

// build returns the request to send. It ends with the client's.
func (q *memberRequest) build(client *http.Request) *http.Request {
	query := strings.ReplaceAll(q.query.Encode(), "+", "%20") // readParams takes a plus sign literally
	r := &http.Request{Method: q.method, URL: &url.URL{Path: q.base + q.rest, RawQuery: query}, Host: client.Host, Header: q.header, Body: http.NoBody}
	if q.hasBody {
		r.Body = client.Body
		r.ContentLength = client.ContentLength
	}
	return r.WithContext(client.Context())
}

// respell makes a member's Location header name the repository as the client has.
func (q *memberRequest) respell(header http.Header, client *http.Request) {
	rest, isOurs := strings.CutPrefix(header.Get("Location"), q.base+"/")
	switch base, _, isUpload := cutUpload(client.URL.Path); {
	case !isOurs:
	case isUpload:
		header.Set("Location", base+"/"+rest)
	case isRead(client):
		header.Set("Location", client.URL.RequestURI())
	default:
		header.Set("Location", strings.TrimSuffix(client.URL.Path, q.rest)+"/"+rest)
	}
}

// namesDiffer is the Cache-Status with which a member rejects a pull that means another repository to it than to the member that forwarded it.
const namesDiffer = "tidepool; detail=names-differ"

// checkAuthorizedName rejects a forwarded request unless its name leads to the repository that was authorized. Members' aliases differ during
// every rolling change of the configuration.
func (h *Handler) checkAuthorizedName(a *response, authorized string) error {
	isSame := repository(a.parsed.ref) == authorized
	if h.Candidates != nil {
		refs, err := h.Candidates(a.parsed.ref)
		isSame = isSame && err == nil && (len(refs) == 0 || slices.Contains(refs, a.parsed.ref))
	}
	const message = "the cluster's members disagree about what this name maps to, because their aliases or upstreams differ"
	switch {
	case isSame:
		return nil
	case isRead(a.r):
		return refuse(errorKind{http.StatusServiceUnavailable, "UNAVAILABLE", namesDiffer}, message)
	}
	return fmt.Errorf("%s: %w", message, content.ErrUnavailable)
}
