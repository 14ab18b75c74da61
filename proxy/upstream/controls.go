package upstream

import (
	"bytes"
	"context"
	"errors"
	"net/http"
	"slices"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// Control requests find out how far a refusal reaches: see denials.go.

type controlKey struct{}

// asControl marks control requests. They get new tokens, because a cached one would hide that the token server now refuses everybody.
func asControl(ctx context.Context) context.Context {
	return context.WithValue(content.WithSpare(ctx), controlKey{}, true)
}

func isControl(ctx context.Context) bool { return ctx.Value(controlKey{}) != nil }

// worksOtherwise reports whether an endpoint that has refused something serves anything else. Failures in the refused repository itself
// prove nothing, so if there is no other one, the base of the API decides.
func (c *registryClient) worksOtherwise(ctx context.Context, e *endpoint, refused content.Ref, controls []content.Ref) bool {
	ctx = asControl(ctx)
	controls = slices.CompactFunc(slices.Clone(controls), func(a, b content.Ref) bool { return a.Repo == b.Repo })
	var missing []content.Ref
	for _, control := range controls {
		_, err := c.statManifest(ctx, e, control, content.Whole) // a body is in memory
		if isGranted(err) {
			return true
		}
		if errors.Is(err, content.ErrNotFound) {
			missing = append(missing, control)
		}
	}
	if slices.ContainsFunc(controls, func(control content.Ref) bool { return control.Repo != refused.Repo }) {
		return slices.ContainsFunc(missing, func(control content.Ref) bool { return c.servesCurrentTag(ctx, e, control.Repository()) })
	}
	// Some token servers reject requests without a scope, and others the scope of a deleted repository.
	return c.servesBase(ctx, e, refused.Repo) || c.servesBase(ctx, e, "")
}

// isGranted reports whether a control request got past the registry's authorization, as one that hits the pull rate limit has.
func isGranted(err error) bool {
	limit, isLimit := errors.AsType[*content.LimitedError](err)
	return err == nil || errors.Is(err, errAllowedButLimited) || isLimit && limit.Of == content.LimitOnPulls
}

// servesCurrentTag is the control for a repository whose known manifests a cleanup may have deleted.
func (c *registryClient) servesCurrentTag(ctx context.Context, e *endpoint, repo content.Ref) bool {
	q := query{method: http.MethodGet, repo: repo.Repo, tail: "tags/list", params: "n=1", accept: "application/json"}
	list, err := c.document(ctx, e, q, content.MaxManifest)
	if err != nil {
		return false
	}
	err = eachTag(bytes.NewReader(list.body), func(tag string) bool {
		repo.Tag = tag
		return false
	})
	if err == nil && content.ValidTag(repo.Tag) {
		_, err = c.statManifest(ctx, e, repo, content.Whole)
	}
	return isGranted(err)
}

// servesBase requests the base of the API with a token for a repository, or without a scope if that is "".
func (c *registryClient) servesBase(ctx context.Context, e *endpoint, repo string) bool {
	ctx, cancel := c.withDocumentTimeout(ctx, e)
	defer cancel()
	r, err := c.ask(ctx, e, query{method: http.MethodGet, repo: repo})
	if err == nil {
		r.drop()
	}
	return err == nil || faultOf(err).status == http.StatusBadRequest // it has no such route, but is there
}

// servesSibling reports whether an endpoint that has denied ref still serves another manifest of the same repository.
func (c *registryClient) servesSibling(ctx context.Context, e *endpoint, ref content.Ref, controls []content.Ref) bool {
	return slices.ContainsFunc(controls, func(control content.Ref) bool {
		if control.Repo != ref.Repo || control == ref {
			return false
		}
		_, err := c.statManifest(asControl(ctx), e, control, content.Whole)
		return isGranted(err)
	})
}
