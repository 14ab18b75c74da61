package upstream

import (
	"context"
	"fmt"
	"net/http"
	"strconv"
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
	return e.knows().tidepool, e.meter.rate()
}

// MayBeTidepool reports whether that endpoint has answered as a tidepool, or has sent nothing yet.
func (r *Registries) MayBeTidepool(registry string) bool {
	c := r.configured[registry]
	if c == nil {
		return false
	}
	known := c.deltaEndpoint().knows()
	return known.tidepool || !known.content
}

// IsBehindCache reports whether a caching proxy was found in front of that endpoint.
func (r *Registries) IsBehindCache(registry string) bool {
	c := r.configured[registry]
	return c != nil && c.deltaEndpoint().meter.isBehindCache.Load()
}

// deltaEndpoint returns the endpoint that layers are requested from first. No other is asked for deltas.
func (c *registryClient) deltaEndpoint() *endpoint {
	if working, _ := order(c.endpoints); len(working) > 0 {
		return working[0]
	}
	return c.endpoints[0]
}

// FindDelta asks another tidepool for a delta. See content.DeltaSource.
func (r *Registries) FindDelta(ctx context.Context, d content.Delta, wait bool) (content.Desc, error) {
	q := query{method: http.MethodHead, params: "&head=1"} // a proxy may change the method
	if wait {
		q.params += "&wait=1"
	}
	a, err := r.askDelta(ctx, d, q, content.Whole)
	return a.Desc, err
}

// OpenDelta fetches a delta from another tidepool. See content.DeltaSource.
func (r *Registries) OpenDelta(ctx context.Context, d content.Delta, want content.Want) (content.Answer, error) {
	q := query{method: http.MethodGet, blob: true}
	q.ask(want)
	return r.askDelta(ctx, d, q, want)
}

// deltaSizeHeader has the size of a delta, if a HEAD request for it has reached the other tidepool as a GET.
const deltaSizeHeader = "Tidepool-Delta-Size"

// fromText returns the old layers of a delta by their names at e. ok is false if one is at another server.
func (r *Registries) fromText(e *endpoint, d content.Delta) (text string, ok bool) {
	names := map[content.Digest]string{}
	for _, old := range d.From {
		base := d.Base(old)
		if base.Repository() == d.Layer.Repository() {
			continue
		}
		other := r.configured[base.Registry]
		if other == nil || other.deltaEndpoint().origin != e.origin {
			return "", false
		}
		names[old] = other.deltaEndpoint().prefix + base.Repo
	}
	d.Homes = names
	return d.FromText(), true
}

// askDelta takes none of the slots for downloads: the layer's own download may have the last one. No failure counts against the
// endpoint's health, because the layer may come all the same.
func (r *Registries) askDelta(ctx context.Context, d content.Delta, q query, want content.Want) (content.Answer, error) {
	c, err := r.clientFor(d.Layer, want)
	if err != nil {
		return content.Answer{}, err
	}
	e := c.deltaEndpoint()
	from, ok := r.fromText(e, d)
	if !ok {
		return content.Answer{}, fmt.Errorf("the old layers of %s come from another server: %w", d.Layer, content.ErrNotFound)
	}
	q.repo, q.tail, q.params = d.Layer.Repo, "blobs/"+d.Layer.Digest.String()+"/delta", "from="+from+q.params
	var a content.Answer
	res, err := c.send(waitingSince(ctx, time.Now()), e, q)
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
	size, notConverted := strconv.ParseInt(r.Header.Get(deltaSizeHeader), 10, 64)
	if !q.blob && r.StatusCode < http.StatusMultipleChoices {
		r.at.meter.isBehindCache.Store(notConverted == nil)
	}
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
	if notConverted == nil && !q.blob {
		a.Size = size
	}
	digest, invalid := content.ParseDigest(r.Header.Get("Docker-Content-Digest"))
	if err != nil || invalid != nil || a.Size <= 0 {
		return content.Answer{}, refused(content.ErrNotFound, "%s responded without the digest and the size of a delta", r.host)
	}
	a.Digest = digest
	if q.blob {
		b := c.blobBody(r, length)
		b.watch(nil) // The receiver requests the rest if it stalls.
		a.Body = b
	}
	return a, nil
}
