package images

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature"
	"github.com/tidepool-oci/tidepool/deploy"
	"github.com/tidepool-oci/tidepool/proxy"
	"github.com/tidepool-oci/tidepool/proxy/admin"
)

// deleteOrder is the body of POST /api/v1/delete.
type deleteOrder struct {
	Image string `json:"image"`
}

// deleted is the response to POST /api/v1/delete.
type deleted struct {
	Schema int    `json:"schema"`
	Image  string `json:"image"`
}

// serveDelete deletes a pushed tag or digest by sending the registry API the request that the operator would send. So the delete permission,
// immutable tags, replication and the audit log apply as they do to any client.
func (s *service) serveDelete(registry http.Handler) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		admin.Ordered(func(ctx context.Context, o deleteOrder) (deleted, error) {
			name, err := s.Target(ctx, o.Image)
			if err != nil {
				return deleted{}, err
			}
			ref, req := name.Ref, r.Clone(ctx)
			req.Method, req.Body, req.ContentLength = http.MethodDelete, http.NoBody, 0
			req.URL = &url.URL{Path: "/v2/" + deploy.PathName(ref.Registry) + "/" + ref.Repo + "/manifests/" + ref.Tag + ref.Digest.String()}
			req.RequestURI = req.URL.RequestURI()
			for _, name := range []string{"Origin", "Sec-Fetch-Site", "Content-Type", "Content-Length"} { // the admin API has checked the origin
				req.Header.Del(name)
			}
			response := &recorder{header: http.Header{}}
			proxy.IgnoringHosts(registry).ServeHTTP(response, req)
			return deleted{feature.Schema, ref.String()}, response.err()
		})(w, r)
	}
}

// recorder keeps a short response of the registry API.
type recorder struct {
	header http.Header
	status int
	body   bytes.Buffer
}

func (w *recorder) Header() http.Header         { return w.header }
func (w *recorder) WriteHeader(status int)      { w.status = status }
func (w *recorder) Write(b []byte) (int, error) { return w.body.Write(b) }

func (w *recorder) err() error {
	if w.status == http.StatusAccepted {
		return nil
	}
	var doc struct{ Errors []struct{ Message string } }
	if json.Unmarshal(w.body.Bytes(), &doc) == nil && len(doc.Errors) > 0 {
		return errors.New(doc.Errors[0].Message)
	}
	return fmt.Errorf("the registry API responded with status %d", w.status)
}
