// Package share holds what an endpoint's rate limiter and quota both need in order to apply the rules of package fair: the configured shares,
// the clients that have been active lately, and the error for a client that has used up its share.
package share

import (
	"fmt"
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/proxy/internal/fair"
)

// Policy says how one endpoint's limits are divided among clients. Its methods take no lock but their own, so the rate limiter and the
// quota may call them while holding theirs.
type Policy struct {
	Registry string
	Reserve  int            // the percentage of a limit that optional work leaves for clients
	Shares   map[string]int // the percentages that belong to some clients alone
	Log      *zap.Logger

	mu          sync.Mutex
	visitors    fair.Visitors
	lastWarning time.Time
}

// See records that a client was active at a time, and reports whether other members need to learn of that.
func (p *Policy) See(c fair.Client, at time.Time) (isNews bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.visitors.See(c, at)
}

// Visitors returns the clients that have been active lately.
func (p *Policy) Visitors() fair.Visitors {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Clone(p.visitors)
}

// Demand returns a client's demand for one unit of a limit.
func (p *Policy) Demand(c fair.Client, now time.Time) fair.Demand {
	p.mu.Lock()
	defer p.mu.Unlock()
	return fair.Demand{Client: c, IsAlone: p.visitors.IsAlone(c, now)}
}

// Refuse returns the error for a demand that was not granted, and logs a warning at most once a minute. of says what the limit counts, as in
// content.LimitedError.
func (p *Policy) Refuse(c fair.Client, verdict fair.Verdict, of string, size int) *content.LimitedError {
	err := &content.LimitedError{Registry: p.Registry, Of: of, Whose: c.Name, Until: verdict.Until, Personal: true}
	if verdict.Rule == fair.OwnShare {
		err.Whose = c.Share
	}
	limit := "request rate"
	if of == content.LimitOnPulls {
		limit = "pull rate limit" // Downstream instances parse these words, which tell them that other requests still work.
	}
	err.Detail = fmt.Sprintf("its share of the %s is used up (%d of %d): %s", limit, verdict.Spent, size, Explain(verdict.Rule))

	p.mu.Lock()
	defer p.mu.Unlock()
	if time.Since(p.lastWarning) >= time.Minute {
		p.lastWarning = time.Now()
		p.Log.Warn("a client has used up its share of an upstream's limit", zap.String("registry", p.Registry),
			zap.String("client", c.Name), zap.String("user_agent", c.Agent), zap.Error(err))
	}
	return err
}

// Explain returns why a rule refuses a demand, or "" for fair.Granted.
func Explain(rule fair.Rule) string { return explanations[rule] }

var explanations = map[fair.Rule]string{
	fair.OwnShare:      "that is its configured share",
	fair.SetAside:      "the rest is set aside for configured shares",
	fair.AtReserve:     "bulk and background work stop at the reserve",
	fair.BulkShare:     "copying tools, scanners and bots leave the rest to other clients",
	fair.HalfOfLimit:   "one client gets at most half",
	fair.HeldForOthers: "the rest is kept for other clients, judging by their recent pulls",
}
