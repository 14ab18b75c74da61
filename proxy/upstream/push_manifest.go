package upstream

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// PushManifest pushes a manifest under ref's tag or digest. The Config needs Push. If the registry keeps no lists of
// referrers, the one of the manifest's subject is kept under a tag, as the distribution specification wants it
// ("Pushing Manifests with Subject").
func (r *Registries) PushManifest(ctx context.Context, ref content.Ref, mediaType string, body []byte) error {
	return r.push(ctx, ref, mediaType, body, nil)
}

// ReplaceManifest is PushManifest for a tag that must stand for old, or for nothing if old is zero. Else the error is
// content.ErrChanged. tidepool checks this; many other registries do not, and move the tag.
func (r *Registries) ReplaceManifest(ctx context.Context, ref content.Ref, mediaType string, body []byte, old content.Digest) error {
	return r.push(ctx, ref, mediaType, body, &old)
}

func (r *Registries) push(ctx context.Context, ref content.Ref, mediaType string, body []byte, over *content.Digest) error {
	one, err := r.clientFor(ref, content.Whole)
	if err != nil {
		return err
	}
	e := one.last()
	err = pushing.Do(ctx, func() (int64, error) {
		return 0, one.pushManifest(waitingSince(ctx, time.Now()), e, ref, mediaType, body, over)
	})
	if err != nil {
		return fmt.Errorf("%s: %w", ref, err)
	}
	return nil
}

// DeleteManifest deletes a tag, or a manifest with all its tags. The Config needs Push.
func (r *Registries) DeleteManifest(ctx context.Context, ref content.Ref) error {
	one, err := r.clientFor(ref, content.Whole)
	if err != nil {
		return err
	}
	q := manifestQuery(ref)
	q.method, q.accept, q.write = http.MethodDelete, "", &payload{}
	if _, err := one.writeTo(ctx, one.last(), q); err != nil {
		return fmt.Errorf("%s: %w", ref, err)
	}
	return nil
}

func (c *registryClient) pushManifest(
	ctx context.Context, e *endpoint, ref content.Ref, mediaType string, body []byte, over *content.Digest,
) error {
	r, err := c.putManifest(ctx, e, ref, mediaType, body, over)
	switch {
	case err != nil && !c.isRedundant(ctx, e, ref, body, err):
		return err
	case err == nil && r.Header.Get("OCI-Subject") != "":
		return nil
	}
	doc, err := content.ReadManifest(body)
	if err != nil || doc.Subject.Digest.IsZero() {
		return nil // it refers to nothing
	}
	d := content.Desc{MediaType: mediaType, Digest: cmp.Or(ref.Digest, content.Sum(body)), Size: int64(len(body))}
	err = c.addReferrer(ctx, e, ref, doc.Subject.Digest, doc.AsReferrer(d))
	if err != nil && c.listsReferrers(ctx, e, ref.Repo, doc.Subject.Digest) {
		return nil // the tag may be immutable, and is not needed
	}
	return err
}

// isRedundant reports whether a rejected push would have changed nothing. Where tags are immutable, Nexus and Quay reject even the manifest
// that a tag already has. tidepool accepts that one, so its rejections have other reasons.
func (c *registryClient) isRedundant(ctx context.Context, e *endpoint, ref content.Ref, body []byte, rejection error) bool {
	if faultOf(rejection).status/100 != 4 || e.knows().tidepool {
		return false
	}
	a, err := c.statManifest(ctx, e, ref, content.Whole) // a body is in memory
	return err == nil && a.Digest.Names(body)
}

// listsReferrers reports whether e has the referrers API. Quay has it without sending OCI-Subject.
func (c *registryClient) listsReferrers(ctx context.Context, e *endpoint, repo string, subject content.Digest) bool {
	q := query{method: http.MethodGet, repo: repo, tail: "referrers/" + subject.String(), accept: content.TypeIndex, attached: true}
	doc, err := c.document(ctx, e, q, content.MaxManifest)
	return err == nil && content.NewReferrerList().Join(doc.body) == nil
}

func (c *registryClient) putManifest(
	ctx context.Context, e *endpoint, ref content.Ref, mediaType string, body []byte, over *content.Digest,
) (*response, error) {
	q := manifestQuery(ref)
	q.method, q.accept = http.MethodPut, ""
	q.write = &payload{mediaType: mediaType, over: over, size: int64(len(body)), read: func() io.Reader { return bytes.NewReader(body) }}
	return c.writeTo(ctx, e, q)
}

// addReferrer adds a manifest to the list of its subject's referrers, which is under a tag.
func (c *registryClient) addReferrer(ctx context.Context, e *endpoint, ref content.Ref, subject content.Digest, d content.Descriptor) error {
	tag := referrersTag(ref, subject)
	list := content.NewReferrerList()
	doc, err := c.document(ctx, e, manifestQuery(tag), content.MaxManifest)
	switch {
	case err == nil && list.Join(doc.body) != nil:
		return broken("%s has something other than a list of referrers at %s", e.origin, tag)
	case err != nil && !errors.Is(err, content.ErrNotFound):
		return err
	}
	if !list.Add(d) {
		return nil
	}
	body, err := json.Marshal(list)
	if err != nil {
		return err
	}
	_, err = c.putManifest(ctx, e, tag, content.TypeIndex, body, nil)
	return err
}

// referrersTag returns the tag for the list of a digest's referrers. The specification has 64 characters of the digest at
// the most in it ("Referrers Tag Schema").
func referrersTag(ref content.Ref, d content.Digest) content.Ref {
	hex := d.Hex()
	return ref.Tagged(d.Algorithm() + "-" + hex[:min(len(hex), 64)])
}
