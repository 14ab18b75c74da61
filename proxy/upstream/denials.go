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

// denialVerdict says whether an endpoint denies everything. That never opens its circuit, because the denials are quick and may be real.
type denialVerdict struct {
	log     *zap.Logger
	judging semaphore // held during a round of control requests

	mu      sync.Mutex
	why     string    // the refusal that led to the verdict; empty: the endpoint works
	since   time.Time // of the first such verdict in a row
	checked time.Time // of the last one
	rounds  uint64    // how many rounds of control requests have begun
	passed  uint64    // the last round that found the endpoint working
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
	if evidence == nil || c.conf.CallerTTL > 0 || isExplained { // the refusal of a client's own credentials is final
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
		deniesAll, _ := x.at.denials.status()
		if !surprising && deniesAll == "" && (!isPage || len(controls()) == 0) {
			continue
		}
		isDown, err := x.at.denials.judge(ctx, unnamed(x.err, ref), func() bool { return c.worksOtherwise(ctx, x.at, ref, controls()) })
		if isDown {
			c.count.failures.Add(1)
			err = asRefusal(refused(content.ErrUnavailable, "%s denies everything, which is treated as an outage: %v", x.at.origin, x.err))
		}
		if err != nil {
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
	if some := slices.DeleteFunc(slices.Clone(all), func(x refusedBy) bool { return !x.at.knows().content }); len(some) > 0 {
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
		if a, err = raceFor(c, ref, []*endpoint{x.at}, ask).run(ctx); !content.IsAbsent(err) {
			break
		}
	}
	if err != nil {
		err = fmt.Errorf("%s: %w", ref, err)
	}
	return a, err
}

// judge reports whether the endpoint refuses everything. Concurrent refusals share a round of control requests, but only one that
// began after them can show that they are real.
func (v *denialVerdict) judge(ctx context.Context, refusal error, works func() bool) (isDown bool, err error) {
	v.mu.Lock()
	before := v.rounds
	v.mu.Unlock()
	select {
	case v.judging <- struct{}{}:
		defer v.judging.release()
	case <-ctx.Done():
		return false, context.Cause(ctx)
	}
	v.mu.Lock()
	isDown = v.why != "" && time.Since(v.checked) < verdictFor
	isDecided := isDown || v.passed > before
	if !isDecided {
		v.rounds++
	}
	v.mu.Unlock()
	if isDecided {
		return isDown, nil
	}
	isDown = !works()
	if ctx.Err() != nil {
		return false, context.Cause(ctx)
	}
	v.record(isDown, refusal)
	return isDown, nil
}

func (v *denialVerdict) record(isDown bool, refusal error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if !isDown {
		v.passed = v.rounds
		v.clearLocked()
		return
	}
	v.checked = time.Now()
	if v.why == "" {
		v.since = v.checked
		v.log.Warn("upstream denies everything: treating this as an outage", zap.Error(refusal))
	}
	v.why = "it denies everything, including images that it served before: " + cmp.Or(faultOf(refusal).answer, refusal.Error())
}

// clear records that the endpoint has granted a request.
func (v *denialVerdict) clear() {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.clearLocked()
}

func (v *denialVerdict) clearLocked() {
	if v.why != "" {
		v.why = ""
		v.log.Info("upstream works again")
	}
}

// status returns "" unless the endpoint denies everything.
func (v *denialVerdict) status() (why string, since time.Time) {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.why, v.since
}

// asRefusal marks an outage as one in which the registry may mean to withdraw access: see content.ErrRefusing.
func asRefusal(f *upstreamError) *upstreamError {
	f.refusing = true
	return f
}
