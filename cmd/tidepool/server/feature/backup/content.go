package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/guard"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/shared"
	"github.com/tidepool-oci/tidepool/proxy/access"
	"github.com/tidepool-oci/tidepool/proxy/admin"
)

// A complete backup reads content here rather than from the registry API, which would deny recalled images and ask upstreams about pinned
// ones.
const (
	contentPath = CatalogPath + "/content"
	locatePath  = "/backup/locate" // content.Ref → location
)

// ContentURL returns the path and query from which a stored manifest or blob is read.
func ContentURL(ref content.Ref, offset int64) string {
	return contentPath + "?" + url.Values{"registry": {ref.Registry}, "repository": {ref.Repo}, "digest": {ref.Digest.String()},
		"manifest": {strconv.FormatBool(ref.Kind == content.KindManifest)}, "offset": {strconv.FormatInt(offset, 10)}}.Encode()
}

func parseContentURL(q url.Values) (ref content.Ref, offset int64, err error) {
	ref = content.Ref{Registry: q.Get("registry"), Repo: q.Get("repository"), Kind: content.KindBlob}
	if q.Get("manifest") == "true" {
		ref.Kind = content.KindManifest
	}
	if ref.Digest, err = content.ParseDigest(q.Get("digest")); err != nil {
		return ref, 0, err
	}
	n, err := strconv.ParseUint(cmp.Or(q.Get("offset"), "0"), 10, 63)
	return ref, int64(n), errors.Join(err, ref.Check())
}

// location says who has some content. It is zero if nobody has.
type location struct {
	Member string       `json:"member"` // or shared.TheBucket
	Desc   content.Desc `json:"content,omitzero"`
}

func (s *service) serveContent(l *feature.Live, r *feature.Routes) {
	r.Members.Handle("POST "+locatePath, shared.Answer(func(_ context.Context, ref content.Ref) (location, error) { return s.locateHere(ref), nil }))
	r.Handle("GET "+contentPath, func(w http.ResponseWriter, req *http.Request) {
		if status, err := s.sendContent(w, req, l); err != nil {
			admin.Answered(status, func(*http.Request) (any, error) { return nil, err })(w, req)
		}
	})
}

func (s *service) sendContent(w http.ResponseWriter, req *http.Request, l *feature.Live) (status int, err error) {
	ctx := req.Context()
	ref, offset, err := parseContentURL(req.URL.Query())
	if err != nil {
		return http.StatusBadRequest, err
	}
	if err := guard.CheckOperator(ctx, l.Guard, access.Pull, ref); err != nil {
		return http.StatusForbidden, err
	}
	at, err := s.locate(ctx, ref)
	var body io.ReadCloser = http.NoBody
	if err == nil && req.Method == http.MethodGet && offset < at.Desc.Size {
		body, err = s.open(ctx, at, ref, offset)
	}
	if errors.Is(err, content.ErrNotFound) {
		return http.StatusNotFound, err
	}
	if err != nil {
		return http.StatusServiceUnavailable, err
	}
	defer body.Close()
	w.Header().Set("Content-Type", "application/octet-stream") // never a type that a client has chosen: the web UI has this origin
	w.Header().Set(MediaTypeHeader, at.Desc.MediaType)
	w.Header().Set("Content-Length", strconv.FormatInt(max(0, at.Desc.Size-offset), 10))
	_, _ = io.Copy(w, body) // the client verifies it
	return http.StatusOK, nil
}

// MediaTypeHeader has the media type of a manifest in the response to ContentURL.
const MediaTypeHeader = "Tidepool-Media-Type"

func (s *service) locateHere(ref content.Ref) location {
	desc, _, err := s.Store.Peek(ref, 0)
	if err != nil || !s.Store.Holds(ref.Digest) || s.isByCaller(ref.Registry) {
		return location{}
	}
	return location{s.Cluster.Self(), desc}
}

// locate asks no upstream.
func (s *service) locate(ctx context.Context, ref content.Ref) (location, error) {
	var nowhere location
	at := s.locateHere(ref)
	if at == nowhere && s.InBucket(ref.Registry) {
		if a, err := s.Bucket.Resolve(ctx, ref, content.Whole); !errors.Is(err, content.ErrNotFound) {
			return location{shared.TheBucket, a.Desc}, err
		}
	}
	if at == nowhere && s.Cluster != nil && !feature.IsFromMember(ctx) {
		at = s.locateElsewhere(ctx, ref)
	}
	if at == nowhere {
		return at, fmt.Errorf("%s is not stored: %w", ref, content.ErrNotFound)
	}
	return at, nil
}

// locateElsewhere asks all members only if the owner of the repository lacks the content.
func (s *service) locateElsewhere(ctx context.Context, ref content.Ref) (at location) {
	brief, cancel := context.WithTimeout(ctx, s.Timing.MemberTimeout)
	defer cancel()
	if owner := s.Cluster.Owner(ref.Repository()); owner != s.Cluster.Self() {
		if s.Cluster.Ask(brief, owner, locatePath, ref, &at) == nil && at.Member != "" {
			return at
		}
	}
	return shared.AskAny[location](ctx, s.Cluster, s.Timing.MemberTimeout, locatePath, ref)
}

type readCloser struct {
	io.Reader
	io.Closer
}

func (s *service) open(ctx context.Context, at location, ref content.Ref, offset int64) (io.ReadCloser, error) {
	switch at.Member {
	case s.Cluster.Self():
		file, size, err := s.Store.Stored(ref)
		return readCloser{io.NewSectionReader(file, offset, size-offset), file}, err
	case shared.TheBucket:
		a, err := s.Bucket.Open(ctx, ref, content.Want{Off: offset, N: -1})
		if err == nil {
			_, _ = io.CopyN(io.Discard, a.Body, offset-a.Off) // manifests come whole, from memory
		}
		return a.Body, err
	}
	return s.Cluster.Request(ctx, at.Member, http.MethodGet, ContentURL(ref, offset), nil)
}
