package proxy

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/proxy/internal/chain"
)

// respondWith returns what a client gets for a request that fails with err.
func respondWith(method string, ref content.Ref, err error) *httptest.ResponseRecorder {
	recorder := httptest.NewRecorder()
	resp := &response{w: recorder, r: httptest.NewRequest(method, "/", nil), lasting: new(lasting), parsed: parsedRequest{ref: ref}, err: err}
	resp.sendError(resp.failure())
	resp.sendHeader()
	return recorder
}

// errorIn returns the error that a member rebuilds from another member's response.
func errorIn(from *httptest.ResponseRecorder, ref content.Ref) error {
	reply := &memberReply{resp: &response{parsed: parsedRequest{ref: ref}}, status: from.Code, header: from.Header()}
	reply.body.Write(from.Body.Bytes())
	return reply.err()
}

// Another member's error must keep its kind and its text, and the client must get the same response as from a single server.
func TestErrorsSurviveForwarding(t *testing.T) {
	tag := content.Ref{Registry: "apps.test", Repo: "team/app", Kind: content.KindManifest, Tag: "1"}
	blob := content.Ref{Registry: "apps.test:5000", Repo: "app", Kind: content.KindBlob, Digest: content.Sum([]byte("a layer"))}
	for _, row := range kinds {
		for _, ref := range []content.Ref{tag, blob} {
			for _, sent := range []error{
				row.kind,
				fmt.Errorf("%s: %w", ref, row.kind),
				fmt.Errorf("%s: the upstream said: no (really); %w", ref, row.kind),
				fmt.Errorf("no reference: %w (for now)", row.kind),
			} {
				checkForwarded(t, http.MethodGet, ref, sent, row.kind)
				checkForwarded(t, http.MethodHead, ref, sent, row.kind)
			}
		}
	}
}

func checkForwarded(t *testing.T, method string, ref content.Ref, sent, kind error) {
	direct := respondWith(method, ref, sent)
	rebuilt := errorIn(direct, ref)
	forwarded := respondWith(method, ref, rebuilt)
	if !errors.Is(rebuilt, kind) {
		t.Errorf("%s: %q arrives as %q, want an error of the kind %q", method, sent, rebuilt, kind)
	}
	if kind == content.ErrDenied {
		// It has the status and Cache-Status of ErrWithheld, and arrives as that: the advice stays in its text, and its scope is one object.
		direct.Header().Set(chain.ScopeHeader, string(chain.Object))
	} else if method == http.MethodGet && rebuilt.Error() != sent.Error() {
		t.Errorf("%q arrives as %q, want the same text", sent, rebuilt)
	}
	if method == http.MethodHead { // There is no message to relay, so the length of the one that is left out differs.
		direct.Header().Del("Content-Length")
		forwarded.Header().Del("Content-Length")
	}
	got := fmt.Sprint(forwarded.Code, forwarded.Header(), forwarded.Body)
	if want := fmt.Sprint(direct.Code, direct.Header(), direct.Body); got != want {
		t.Errorf("%s: after %q, the client gets\n%s\nwant\n%s", method, sent, got, want)
	}
}
