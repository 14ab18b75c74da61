package images

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/deletion"
	"github.com/tidepool-oci/tidepool/deploy"
	"github.com/tidepool-oci/tidepool/proxy"
)

// operatorRegistry sends this server's registry API the requests that tidepool's commands would, with the credentials of an admin request.
type operatorRegistry struct {
	api     http.Handler
	from    *http.Request
	version string
}

var _ deletion.Registry = operatorRegistry{}

func (r operatorRegistry) Resolve(ctx context.Context, ref content.Ref, want content.Want) (content.Answer, error) {
	a, err := r.send(ctx, http.MethodHead, ref, want)
	a.Body = nil
	return a, err
}

func (r operatorRegistry) Open(ctx context.Context, ref content.Ref, want content.Want) (content.Answer, error) {
	return r.send(ctx, http.MethodGet, ref, want)
}

func (r operatorRegistry) DeleteManifest(ctx context.Context, ref content.Ref) error {
	_, err := r.send(ctx, http.MethodDelete, ref, content.Whole)
	return err
}

func (r operatorRegistry) send(ctx context.Context, method string, ref content.Ref, want content.Want) (content.Answer, error) {
	req := r.from.Clone(ctx)
	req.Method, req.Body, req.ContentLength, req.URL = method, http.NoBody, 0, urlOf(ref, want)
	req.RequestURI = req.URL.RequestURI()
	req.Header = http.Header{"User-Agent": {"tidepool/" + r.version}, content.ImportHeader: {"1"}, content.RevalidateHeader: {"1"}}
	for name, values := range r.from.Header { // the admin API has checked the origin
		isAboutRequest := name == "Origin" || strings.HasPrefix(name, "Sec-") || strings.HasPrefix(name, "Content-") || strings.HasPrefix(name, "Accept")
		if !isAboutRequest && req.Header[name] == nil {
			req.Header[name] = values
		}
	}
	w := &recorder{header: http.Header{}, status: http.StatusOK}
	proxy.IgnoringHosts(r.api).ServeHTTP(w, req)
	digest, _ := content.ParseDigest(w.header.Get("Docker-Content-Digest")) // a list has none
	return content.Answer{Digest: digest, Size: int64(w.body.Len()), Body: io.NopCloser(&w.body)}, w.err()
}

func urlOf(ref content.Ref, want content.Want) *url.URL {
	u := &url.URL{Path: "/v2/" + deploy.PathName(ref.Registry) + "/" + ref.Repo}
	switch ref.Kind {
	case content.KindTags:
		u.Path += "/tags/list"
		if want.Page > 0 {
			u.RawQuery = url.Values{"n": {strconv.Itoa(want.Page)}, "last": {want.After}}.Encode()
		}
	case content.KindReferrers:
		u.Path += "/referrers/" + ref.Digest.String()
	default:
		u.Path += "/manifests/" + cmp.Or(ref.Tag, ref.Digest.String())
	}
	return u
}

// recorder keeps a response of the registry API.
type recorder struct {
	header http.Header
	status int
	body   bytes.Buffer
}

func (w *recorder) Header() http.Header         { return w.header }
func (w *recorder) WriteHeader(status int)      { w.status = status }
func (w *recorder) Write(b []byte) (int, error) { return w.body.Write(b) }

// apiError has the registry API's message, and the kind of error that a plan decides by.
type apiError struct {
	message string
	kind    error
}

func (e apiError) Error() string { return e.message }
func (e apiError) Unwrap() error { return e.kind }

func (w *recorder) err() error {
	e := apiError{message: fmt.Sprintf("the registry API responded with status %d", w.status)}
	switch {
	case w.status < http.StatusMultipleChoices:
		return nil
	case strings.Contains(w.header.Get("Cache-Status"), "detail=recalled"):
		e.kind = content.ErrRecalled
	case w.status == http.StatusNotFound:
		e.kind = content.ErrNotFound
	case w.status == http.StatusUnauthorized, w.status == http.StatusForbidden:
		e.kind = content.ErrDenied
	}
	var doc struct{ Errors []struct{ Message string } }
	if json.Unmarshal(w.body.Bytes(), &doc) == nil && len(doc.Errors) > 0 {
		e.message = doc.Errors[0].Message
	}
	return e
}
