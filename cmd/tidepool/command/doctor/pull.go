package doctor

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"runtime"
	"slices"
	"strings"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/names"
)

// pull follows a client's pull through the running server: the token, the manifest, and then whether its config and layers are there.
func (e Examination) pull(ctx context.Context) []Finding {
	if e.Image == "" {
		return nil
	}
	part := "pull " + e.Image
	name, err := names.New(e.Config, nil).Resolve(e.Image)
	ref := name.Ref
	if ref.Registry == "" { // for a valid name the server decides: it may have imported images of a registry that is not configured
		return []Finding{problem(part, "write the image name as you would for docker", "%v", err)}
	}
	s := e.newSession()
	if err := s.logIn(ctx, ref.Registry+"/"+ref.Repo); err != nil {
		return []Finding{problem(part, "see the finding about the server or its address", "%s", err.why)}
	}
	base := fmt.Sprintf("%s/v2/%s/%s/", s.base, ref.Registry, ref.Repo)
	wanted := ref.Tag
	if !ref.Digest.IsZero() {
		wanted = ref.Digest.String()
	}
	for {
		manifest, failed := s.step(ctx, part, "its manifest", base+"manifests/"+wanted)
		if failed.Problem != "" {
			return []Finding{failed}
		}
		doc, err := content.ReadManifest(manifest)
		if err != nil {
			return []Finding{problem(part, "report this to the registry's operator", "its manifest is not JSON: %v", err)}
		}
		if len(doc.Manifests) > 0 { // an index: take this host's platform, or else the first
			wanted = doc.Manifests[max(0, slices.IndexFunc(doc.Manifests, runsHere))].DigestText
			continue
		}
		for _, blob := range doc.AllBlobs() {
			if blob.Digest.IsZero() {
				continue // such a layer is not kept in registries
			}
			if _, failed := s.step(ctx, part, "the layer "+blob.DigestText, base+"blobs/"+blob.DigestText); failed.Problem != "" {
				return []Finding{failed}
			}
		}
		if len(s.warnings) > 0 {
			return []Finding{mild(problem(part, "the pull succeeds; see tidepool why", "%s", strings.Join(s.warnings, "; ")))}
		}
		return []Finding{well(part)}
	}
}

func runsHere(d content.Descriptor) bool {
	return d.Platform != nil && d.Platform.OS == "linux" && d.Platform.Architecture == runtime.GOARCH
}

// step requests a part of an image.
func (s *session) step(ctx context.Context, part, what, address string) ([]byte, Finding) {
	ctx, cancel := context.WithTimeout(ctx, 3*patience)
	defer cancel()
	res, failed := s.get(ctx, address)
	if failed != nil {
		return nil, problem(part, "see the server's log", "%s cannot be requested: %s", what, failed.why)
	}
	defer res.Body.Close()
	body, err := io.ReadAll(io.LimitReader(res.Body, content.MaxManifest))
	switch {
	case err != nil:
		return nil, problem(part, "see the server's log", "%s is truncated: %v", what, err)
	case res.StatusCode == http.StatusUnauthorized:
		return nil, mild(problem(part, "authenticated clients may still get it: check with tidepool access check USER pull IMAGE",
			"%s is denied without credentials", what))
	case res.StatusCode >= http.StatusBadRequest:
		return nil, problem(part, "the server's log has this request under the ID "+res.Header.Get("X-Request-Id"),
			"%s is not served (%d): %s", what, res.StatusCode, message(body))
	}
	for _, warning := range res.Header.Values("Warning") {
		if text := strings.Trim(strings.TrimPrefix(warning, "299 - "), `"`); !slices.Contains(s.warnings, text) {
			s.warnings = append(s.warnings, text)
		}
	}
	return body, well(part)
}

// message returns the text of a registry's error.
func message(body []byte) string {
	var doc struct {
		Errors []struct{ Message string }
	}
	if json.Unmarshal(body, &doc) == nil && len(doc.Errors) > 0 {
		return doc.Errors[0].Message
	}
	return strings.TrimSpace(string(body[:min(len(body), 200)]))
}
