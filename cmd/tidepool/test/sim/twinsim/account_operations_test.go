package twinsim

import (
	"encoding/json"
	"fmt"
	"net/http"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

const podman = "containers/5.36.0 (github.com/containers/image)"

var (
	pullWithPodman = &operation{name: "pull with podman", do: (*session).pullWithoutHead, agent: podman}
	pullByDigest   = &operation{name: "pull the first digest of", do: (*session).pullByDigest, usesRuntime: true}
	rollOut        = &operation{name: "roll out", do: (*session).rollOut, usesRuntime: true}
	readTags       = &operation{name: "list the tags of", do: (*session).readTags, agent: "skopeo/1.20.0"}
	readLayer      = &operation{name: "read a layer of", do: (*session).readLayer, agent: "crane/v0.20.6 go-containerregistry/v0.20.6"}

	pullDespite401 = &operation{name: "get one stray 401 for", do: pullDespite(func(r *origintest.Rule) { r.Unauthorized() }), usesRuntime: true}
	pullDespite404 = &operation{name: "get one stray 404 for", do: pullDespite(respond(http.StatusNotFound)), usesRuntime: true}
)

func (s *session) pullWithoutHead() error {
	r, err := s.expect(http.StatusOK, http.MethodGet, s.path("manifests/"+s.image.tag()), nil)
	if err != nil {
		return err
	}
	s.current.digest = content.Sum(r.body)
	return s.pullParts(r.body)
}

// pullByDigest does not record the digest, because it says nothing about the tag.
func (s *session) pullByDigest() error {
	if _, err := s.expect(http.StatusOK, http.MethodHead, s.path("manifests/"+s.firstDigest().String()), nil); err != nil {
		return err
	}
	return s.pullManifest(s.firstDigest())
}

// rollOut pulls an image, and then resolves its tag for so many nodes that a request to the registry for each would get the server banned.
func (s *session) rollOut() error {
	err := s.pull()
	for i := 0; i < 3*requestsUntilBan/2 && err == nil; i++ {
		time.Sleep(20 * time.Millisecond)
		_, err = s.expect(http.StatusOK, http.MethodHead, s.path("manifests/"+s.image.tag()), nil)
	}
	return err
}

func (s *session) readTags() error {
	r, err := s.expect(http.StatusOK, http.MethodGet, s.path("tags/list"), nil)
	if err != nil {
		return err
	}
	var list content.TagList
	if err := json.Unmarshal(r.body, &list); err != nil {
		return fmt.Errorf("the list %q: %w", r.body, err)
	}
	s.current.tags = list.Tags
	return nil
}

// readLayer asks for a blob without its manifest.
func (s *session) readLayer() error {
	_, err := s.get("blobs", build(s.image, 0).Variants[0].Layers[0].Digest)
	return err
}

// pullDespite spoils the registry's next response about the tag, whether or not that request uses the account.
func pullDespite(spoil func(*origintest.Rule)) func(*session) error {
	return func(s *session) error {
		hasToken := origintest.Where((*origintest.Request).Authorized)
		rule := s.ownRegistry().When(origintest.Repo(s.image.repo), origintest.Ref(s.image.tag()), hasToken).Once()
		defer rule.End()
		spoil(rule)
		return s.pull()
	}
}
