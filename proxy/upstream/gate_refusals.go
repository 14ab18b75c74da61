package upstream

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/proxy/internal/chain"
)

// An outage often looks like a refusal: a broken authentication service answers 401 for every image, an address block 403, and an
// ingress without routes 404. Neither the status nor the body tells it from a deletion. So a refusal of something that the cache has had
// counts only if the endpoint works otherwise, which a few control requests establish.

// refusing is the gate's verdict on whether its endpoint refuses everything. The gate's mutex guards it.
type refusing struct {
	why     string        // the refusal that led to the verdict; empty: the endpoint works
	since   time.Time     // of the first such verdict in a row
	checked time.Time     // of the last one
	rounds  uint64        // how many rounds of control requests have begun
	passed  uint64        // the last round that found the endpoint working
	judging chan struct{} // full during a round
}

const (
	// verdictFor is how long refusals are taken for an outage without new control requests.
	verdictFor = 10 * time.Second

	// A refusal by a working endpoint is believed after this many repeats. Some registries deny a few requests at random, while a 404
	// is repeated only in case an outage has just ended.
	repeatsOfDenied, repeatsOfMissing = 2, 1
)

// refusedBy is an endpoint's "denied" or "not found".
type refusedBy struct {
	at  *endpoint
	err error
}

// doubt decides what it means that all endpoints have refused ref, with the combined error refusal. The result is that refusal, an
// outage, or the answer to a repeated request.
func (c *registryClient) doubt(ctx context.Context, ref content.Ref, refusal error, all []refusedBy,
	ask askFunc) (content.Answer, error) {
	evidence := content.RequestOf(ctx, ref).Evidence
	isExplained := errors.Is(refusal, content.ErrWithheld)
	if evidence == nil || c.conf.Guests > 0 || isExplained { // the refusal of a client's own credentials is final
		return content.Answer{}, refusal
	}
	surprising := evidence.Contradicts(ref, refusal)
	controls := sync.OnceValue(func() []content.Ref { return evidence.Controls(ref) })
	for _, x := range withContent(all) {
		fault := faultOf(x.err)
		if surprising && fault.offline {
			return content.Answer{}, fmt.Errorf("%s: %w", ref, refused(content.ErrUnavailable, "%v", x.err))
		}
		isPage := fault.page && ref.Tag != "" // a virtual upstream would go on to its next member
		if !surprising && !x.at.gate.isRefusing() && (!isPage || len(controls()) == 0) {
			continue
		}
		if err := x.at.gate.judge(ctx, x.err, func() bool { return c.worksOtherwise(ctx, x.at, ref, controls()) }); err != nil {
			return content.Answer{}, fmt.Errorf("%s: %w", ref, err)
		}
		if !surprising {
			continue
		}
		if a, err := c.repeat(ctx, x, ref, ask); !content.IsAbsent(err) {
			return a, err
		}
		mayBeNarrower := fault.status == http.StatusForbidden && fault.scope == chain.Repository && !fault.marked
		if mayBeNarrower && c.servesSibling(ctx, x.at, ref, controls()) {
			return content.Answer{}, fmt.Errorf("%s: %w", ref, refused(content.ErrWithheld, "%s", fault.answer))
		}
	}
	return content.Answer{}, refusal
}

// withContent leaves out the endpoints that have never sent content, unless none has. A mirror may lack most images by design.
func withContent(all []refusedBy) []refusedBy {
	if some := slices.DeleteFunc(slices.Clone(all), func(x refusedBy) bool { return !x.at.gate.knows().content }); len(some) > 0 {
		return some
	}
	return all
}

// repeat makes a refused request again.
func (c *registryClient) repeat(ctx context.Context, x refusedBy, ref content.Ref,
	ask askFunc) (a content.Answer, err error) {
	repeats := repeatsOfMissing
	if errors.Is(x.err, content.ErrDenied) {
		repeats = repeatsOfDenied
	}
	ctx = context.WithValue(ctx, mustRenewKey{}, true)
	for range repeats {
		if a, err = c.attempt(ctx, x.at, ref, false, ask); !content.IsAbsent(err) {
			break
		}
	}
	if err != nil {
		err = fmt.Errorf("%s: %w", ref, err)
	}
	return a, err
}

// judge returns an outage if the endpoint refuses everything. Concurrent refusals share a round of control requests, but only one that
// began after them can show that they are real.
func (g *gate) judge(ctx context.Context, refusal error, works func() bool) error {
	g.mu.Lock()
	v := &g.refusing
	if v.judging == nil {
		v.judging = make(chan struct{}, 1)
	}
	before := v.rounds
	g.mu.Unlock()
	select {
	case v.judging <- struct{}{}:
		defer func() { <-v.judging }()
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	g.mu.Lock()
	isDown, isUp := v.why != "" && time.Since(v.checked) < verdictFor, v.passed > before
	if !isDown && !isUp {
		v.rounds++
	}
	g.mu.Unlock()
	if !isDown && !isUp {
		isDown = !works()
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		g.setVerdict(isDown, refusal)
	}
	if !isDown {
		return nil
	}
	g.client.count.failures.Add(1)
	return asRefusal(refused(content.ErrUnavailable, "%s denies everything, which is treated as an outage: %v", g.at.origin, refusal))
}

func (g *gate) setVerdict(isDown bool, refusal error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	v := &g.refusing
	if !isDown {
		v.passed = v.rounds
		g.endRefusing()
		return
	}
	v.checked = time.Now()
	if v.why == "" {
		v.since = v.checked
		g.client.shared.Log.Warn("upstream denies everything: treating this as an outage", zap.String("registry", g.client.name),
			zap.Stringer("endpoint", g.at.origin), zap.Error(refusal))
	}
	v.why = "it denies everything, including images that it served before: " + cmp.Or(faultOf(refusal).answer, refusal.Error())
}

// endRefusing records that the endpoint has granted a request. g.mu must be held.
func (g *gate) endRefusing() {
	if g.refusing.why != "" {
		g.refusing.why = ""
		g.client.shared.Log.Info("upstream works again", zap.String("registry", g.client.name), zap.Stringer("endpoint", g.at.origin))
	}
}

func (g *gate) isRefusing() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.refusing.why != ""
}

// asRefusal marks an outage as one in which the registry may mean to withdraw access: see content.ErrRefusing.
func asRefusal(f *upstreamError) *upstreamError {
	f.refusing = true
	return f
}
