package upstream

import (
	"context"
	"fmt"
	"net/http"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
)

var _ content.DeltaSource = (*Registries)(nil)

// Line returns whether a registry's first endpoint that works has answered as a tidepool, and how many bytes a second its blobs have
// come with lately; 0: that is not measured yet.
func (r *Registries) Line(registry string) (isTidepool bool, rate int64) {
	c := r.configured[registry]
	if c == nil {
		return false, 0
	}
	e := c.deltaEndpoint()
	return e.gate.knows().tidepool, e.meter.rate()
}

// MayBeTidepool reports whether that endpoint has answered as a tidepool, or has sent nothing yet.
func (r *Registries) MayBeTidepool(registry string) bool {
	c := r.configured[registry]
	if c == nil {
		return false
	}
	known := c.deltaEndpoint().gate.knows()
	return known.tidepool || !known.content
}

// deltaEndpoint returns the endpoint that layers are requested from first. No other is asked for deltas.
func (c *registryClient) deltaEndpoint() *endpoint {
	if working, _ := order(c.endpoints, time.Now()); len(working) > 0 {
		return working[0]
	}
	return c.endpoints[0]
}

// FindDelta asks another tidepool for a delta. See content.DeltaSource.
func (r *Registries) FindDelta(ctx context.Context, d content.Delta, wait bool) (content.Desc, error) {
	q := deltaQuery(http.MethodHead, d)
	if wait {
		q.params += "&wait=1"
	}
	a, err := r.askDelta(ctx, d, q, content.Whole)
	return a.Desc, err
}

// OpenDelta fetches a delta from another tidepool. See content.DeltaSource.
func (r *Registries) OpenDelta(ctx context.Context, d content.Delta, want content.Want) (content.Answer, error) {
	q := deltaQuery(http.MethodGet, d)
	q.blob = true
	q.ask(want)
	return r.askDelta(ctx, d, q, want)
}

func deltaQuery(method string, d content.Delta) query {
	return query{method: method, repo: d.Layer.Repo, tail: "blobs/" + d.Layer.Digest.String() + "/delta", params: "from=" + d.FromText()}
}

// askDelta takes none of the slots for downloads: the layer's own download may have the last one. No failure counts against the
// endpoint's health, because the layer may come all the same.
func (r *Registries) askDelta(ctx context.Context, d content.Delta, q query, want content.Want) (content.Answer, error) {
	c, err := r.clientFor(d.Layer, want)
	if err != nil {
		return content.Answer{}, err
	}
	var a content.Answer
	res, err := c.send(waitingSince(ctx, time.Now()), c.deltaEndpoint(), q)
	if err == nil {
		a, err = c.deltaAnswer(res, q, want)
		if a.Body == nil {
			res.drop()
		}
	}
	if err != nil {
		return content.Answer{}, fmt.Errorf("the delta of %s: %w", d.Layer, err)
	}
	return a, nil
}

// deltaAnswer reads an answer. A gateway may answer while the tidepool behind it restarts; other refusals mean that there is no delta.
func (c *registryClient) deltaAnswer(r *response, q query, want content.Want) (content.Answer, error) {
	if r.StatusCode == http.StatusAccepted {
		return content.Answer{}, content.ErrPending
	}
	err := c.checkResponse(q, r)
	if r.isLimit() || r.StatusCode >= http.StatusBadGateway && r.StatusCode <= http.StatusGatewayTimeout {
		return content.Answer{}, err
	}
	if err != nil {
		return content.Answer{}, refused(content.ErrNotFound, "%v", err)
	}
	a, length, err := blobAnswer(r, want)
	digest, invalid := content.ParseDigest(r.Header.Get("Docker-Content-Digest"))
	if err != nil || invalid != nil || a.Size <= 0 {
		return content.Answer{}, refused(content.ErrNotFound, "%s answered without the digest and the size of a delta", r.host)
	}
	a.Digest = digest
	if q.blob {
		a.Body = c.blobBody(r, length, func() {})
	}
	return a, nil
}
