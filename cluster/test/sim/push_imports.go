package sim

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"time"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/content"
)

// An air-gapped site imports images under the names of other registries: one that it has configured and switched offline, and one that
// it has not.
const offlineRegistry, unconfiguredRegistry = "ghcr.io", "quay.io"

// airGap is a source for which offlineRegistry is offline.
type airGap struct{ content.Source }

func (g airGap) Resolve(ctx context.Context, ref content.Ref, want content.Want) (content.Answer, error) {
	if ref.Registry == offlineRegistry {
		return content.Answer{}, content.ErrOffline
	}
	return g.Source.Resolve(ctx, ref, want)
}

func (g airGap) Open(ctx context.Context, ref content.Ref, want content.Want) (content.Answer, error) {
	if ref.Registry == offlineRegistry {
		return content.Answer{}, content.ErrOffline
	}
	return g.Source.Open(ctx, ref, want)
}

// request sends a request of tidepool import to a random member.
func (s *Sim) request(method string, tag content.Ref, path string, body []byte) *httptest.ResponseRecorder {
	r := httptest.NewRequestWithContext(s.ctx, method, "http://tidepool/v2/"+tag.Registry+"/"+tag.Repo+"/"+path, bytes.NewReader(body))
	r.Header.Set("Content-Type", manifestType)
	r.Header.Set(content.ImportHeader, "1")
	w := httptest.NewRecorder()
	s.one(s.live()).Answer(w, r)
	return w
}

// importImage imports an image with a base layer that all others have too. Like any client, it sends only the layers that HEAD does not find.
func (s *Sim) importImage(tag content.Ref) {
	base, own := []byte("the base layer"), []byte("the layer of "+tag.String())
	manifest := fmt.Appendf(nil, `{"schemaVersion":2,"mediaType":%q,"layers":[{"mediaType":"text/plain","digest":%q,"size":%d},`+
		`{"mediaType":"text/plain","digest":%q,"size":%d}]}`, manifestType, content.Sum(base), len(base), content.Sum(own), len(own))
	for _, layer := range [][]byte{base, own} {
		if d := content.Sum(layer).String(); s.request(http.MethodHead, tag, "blobs/"+d, nil).Code != http.StatusOK {
			s.request(http.MethodPost, tag, "blobs/uploads/?digest="+d, layer)
		}
	}
	if w := s.request(http.MethodPut, tag, "manifests/"+tag.Tag, manifest); w.Code != http.StatusCreated {
		s.fail("the import of %s gets %d: %s", tag, w.Code, w.Body)
	}
}

// importAndKill imports images, and kills two members, and then two more. A tag that a living member has is served, with a warning if it
// is not confirmed. The others must not be called absent.
func (s *Sim) importAndKill() error {
	s.clients.resting.Store(true)
	defer s.clients.resting.Store(false)
	var tags []content.Ref
	for i := range 24 {
		registry := []string{offlineRegistry, unconfiguredRegistry}[i%2]
		tags = append(tags, content.Ref{Registry: registry, Repo: fmt.Sprint("org/r", i), Kind: content.KindManifest, Tag: "1"})
		s.importImage(tags[i])
	}
	for range 2 {
		time.Sleep(notice)
		if err := errors.Join(s.crash(s.anyMember(), false), s.crash(s.anyMember(), true)); err != nil {
			return err
		}
		time.Sleep(2 * notice)
		for _, tag := range tags {
			isLiving := slices.ContainsFunc(s.live(), func(r *running) bool { _, has := r.store.FindPin(cache.PushOwner, tag); return has })
			w := s.request(http.MethodGet, tag, "manifests/"+tag.Tag, nil)
			mayBeOutdated := isLiving && len(s.live()) == 1 && s.pushCopies > 1 // a sole replica cannot be
			if mayBeOutdated && s.live()[0].claims.Blocked(tag.Repository()) == nil {
				// Within its TTL, a tag is served without contacting anybody, so the warning begins when gossip reports the deaths.
				time.Sleep(5 * notice)
				w = s.request(http.MethodGet, tag, "manifests/"+tag.Tag, nil)
			}
			switch {
			case w.Code != http.StatusOK && (isLiving || w.Code != http.StatusServiceUnavailable):
				s.fail("%s gets %d with %d members; a living one has it: %t: %s", tag, w.Code, len(s.live()), isLiving, w.Body)
			case mayBeOutdated && w.Header().Get("Warning") == "":
				s.fail("the last member serves %s without a warning", tag)
			}
		}
	}
	return s.startAll()
}
