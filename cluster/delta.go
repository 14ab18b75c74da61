package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cluster/internal/transport"
)

// Deltas has the member that owns a new layer make its delta, and finds the old layers of a site's members. Its requests have the
// parameters of openPath after these paths:
//
//	GET /v1/delta/resolve?…&from=…[&wait=1]  describes a delta; 202 while it is made
//	GET /v1/delta/open?…&from=…              sends it
//	GET /v1/delta/earlier?…                  returns a content.Earlier as JSON
//
// Old layers are read from other members or the bucket. With a client's own credentials, another member's layer can be used for a day after
// its last pull. Partitioned members each fetch the new layer for their own clients.
type Deltas struct {
	Router  *Router
	Sender  content.DeltaSource                                // of this member
	Earlier func(context.Context, content.Ref) content.Earlier // by this member's manifests
	Hosted  func(registry string) bool                         // it has only what clients push
}

const (
	deltaPath = "/v1/delta/"
	// deltaTime is how long a member may take to answer. Its Sender waits five seconds at most.
	deltaTime = 8 * time.Second
	// earlierTime is the same for the choice of old layers, for which a client waits.
	earlierTime = time.Second
)

// FindDelta implements content.DeltaSource.
func (d *Deltas) FindDelta(ctx context.Context, delta content.Delta, wait bool) (content.Desc, error) {
	params := url.Values{"from": {delta.FromText()}}
	if wait {
		params.Set("wait", "1")
	}
	a, err := d.askFirst(ctx, d.makers(ctx, delta.Layer), "resolve", peerRequest{ref: delta.Layer, want: content.Whole}, params)
	if errors.Is(err, transport.ErrMember) {
		return d.Sender.FindDelta(ctx, delta, wait)
	}
	if err != nil {
		return content.Desc{}, err
	}
	return a.Desc, a.Body.Close()
}

// OpenDelta implements content.DeltaSource.
func (d *Deltas) OpenDelta(ctx context.Context, delta content.Delta, want content.Want) (content.Answer, error) {
	a, err := d.askFirst(ctx, d.makers(ctx, delta.Layer), "open", peerRequest{ref: delta.Layer, want: want}, url.Values{"from": {delta.FromText()}})
	if errors.Is(err, transport.ErrMember) {
		return d.Sender.OpenDelta(ctx, delta, want)
	}
	return a, err
}

// makers returns the members that are asked for a layer's delta before this one makes it. A client's own login stays at this member,
// and the member that answers for a pushed repository has been asked already.
func (d *Deltas) makers(ctx context.Context, layer content.Ref) []Member {
	r := d.Router
	v := r.view()
	if v == nil || r.alone(layer) || content.CallerOf(ctx) != "" || d.Hosted(layer.Registry) {
		return nil
	}
	return before(v, r.order(v, layer))
}

// EarlierLayers asks the member that has the manifests and tags of a layer's repository. If that names no old layers, this one is asked.
func (d *Deltas) EarlierLayers(ctx context.Context, layer content.Ref) (e content.Earlier) {
	if v := d.Router.view(); v != nil {
		ctx, cancel := context.WithTimeout(ctx, d.Router.Remotes.pool().Timeout(earlierTime))
		defer cancel()
		owners := before(v, d.Router.order(v, layer.Repository()))
		if a, err := d.askFirst(ctx, owners, "earlier", peerRequest{ref: layer, want: content.Whole}, nil); err == nil {
			_ = json.NewDecoder(io.LimitReader(a.Body, maxErrorSize)).Decode(&e)
			_ = a.Body.Close()
		}
	}
	if len(e.Offers) == 0 {
		return d.Earlier(ctx, layer)
	}
	return e
}

// OpenStored opens a layer that another member has stored. No member fetches it.
func (d *Deltas) OpenStored(ctx context.Context, layer content.Ref, want content.Want) (content.Answer, error) {
	r := d.Router
	v := r.view()
	if v == nil {
		return content.Answer{}, content.ErrNotHeld
	}
	if _, err := r.Resolve(ctx, layer, content.Whole); err != nil { // the registry is asked again if the permission is too old
		return content.Answer{}, err
	}
	others := without(r.order(v, layer), v.Self)
	return r.askAllStored(ctx, others[:min(len(others), maxHolders)], peerRequest{ref: layer, want: want, authorized: r.alone(layer)})
}

// askFirst returns the answer of the first member that gives one. The error is ErrMember if none does.
func (d *Deltas) askFirst(ctx context.Context, members []Member, verb string, q peerRequest, params url.Values) (content.Answer, error) {
	_, query, _ := strings.Cut(q.path(), "?")
	for _, m := range members {
		a, err := d.Router.Remotes.clientOf(m).askDelta(ctx, deltaPath+verb+"?"+query+"&"+params.Encode())
		if !errors.Is(err, transport.ErrMember) {
			return a, err
		}
	}
	return content.Answer{}, transport.ErrMember
}

// askDelta does not count a failure against the member: the layer can be had without a delta, and a Peer without Deltas refuses.
func (x peerClient) askDelta(ctx context.Context, path string) (a content.Answer, err error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer func() {
		if err != nil {
			cancel(nil)
		}
	}()
	late := time.AfterFunc(deltaTime, func() { cancel(transport.ErrTimeout) })
	defer late.Stop()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "https://"+x.Member.Addr+path, nil)
	if err != nil {
		return a, err
	}
	res, err := x.Do(req)
	switch {
	case err != nil && ctx.Err() != nil: // the next member would answer too late
		return a, content.ErrPending
	case err != nil:
		return a, fmt.Errorf("%w: %s: %w", transport.ErrMember, x.Member.Name, err)
	}
	if a, err = parseHeader(res.Header); err == nil && res.StatusCode == http.StatusOK {
		a.Body = newBody(ctx, res.Body, cancel, x)
		return a, nil
	}
	defer func() { _ = res.Body.Close() }()
	if res.StatusCode == http.StatusAccepted {
		return a, content.ErrPending
	}
	failure, _ := io.ReadAll(io.LimitReader(res.Body, maxErrorSize))
	if err = transport.ReadFailure(failure); errors.Is(err, content.ErrClosed) {
		err = transport.ErrMember
	}
	return a, err
}

// serveDelta answers the requests of Deltas. It returns false for any other request.
func (p *Peer) serveDelta(w http.ResponseWriter, r *http.Request) bool {
	verb, ok := strings.CutPrefix(r.URL.Path, deltaPath)
	if !ok || p.Deltas == nil {
		return false
	}
	line := http.NewResponseController(w)
	_ = line.SetReadDeadline(time.Time{})
	a, err := p.Deltas.answer(r, verb)
	switch {
	case errors.Is(err, content.ErrPending):
		w.WriteHeader(http.StatusAccepted)
	case err != nil:
		p.refuse(w, content.Answer{}, err)
	default:
		defer func() { _ = a.Body.Close() }()
		writeHeader(w.Header(), a)
		for err == nil {
			_ = line.SetWriteDeadline(time.Now().Add(transport.IdleTimeout))
			_, err = io.CopyN(contentWriter{w, line, p.traffic()}, a.Body, 64<<10)
		}
		if err != io.EOF {
			panic(http.ErrAbortHandler) // otherwise, the other member would take this for the end of the content
		}
		_ = line.SetWriteDeadline(time.Time{})
	}
	return true
}

func (d *Deltas) answer(r *http.Request, verb string) (content.Answer, error) {
	ctx, params := r.Context(), r.URL.Query()
	open := r.Clone(ctx)
	open.URL.Path = openPath
	q, err := parseRequest(open)
	if err != nil || q.ref.Kind != content.KindBlob {
		return content.Answer{}, transport.ErrInvalidRequest
	}
	if verb == "earlier" {
		doc, err := json.Marshal(d.Earlier(ctx, q.ref))
		return content.Answer{Body: io.NopCloser(strings.NewReader(string(doc)))}, err
	}
	delta, err := content.ParseDelta(q.ref, params.Get("from"))
	switch {
	case err != nil:
		return content.Answer{}, err
	case verb == "open":
		return d.Sender.OpenDelta(ctx, delta, q.want)
	}
	found, err := d.Sender.FindDelta(ctx, delta, params.Get("wait") == "1")
	return content.Answer{Desc: found, Body: http.NoBody}, err
}
