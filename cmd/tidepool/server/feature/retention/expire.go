package retention

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/node"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/shared"
)

// Path is the route of tidepool purge --expired.
const Path = "/api/v1/expire"

// Order is the body of a request to Path.
type Order struct {
	DryRun bool `json:"dry_run"`
}

// Report is the response. In a cluster, its bytes are the sums of all members.
type Report struct {
	Schema  int       `json:"schema"`
	DryRun  bool      `json:"dry_run"`
	Expired []Expired `json:"expired"`
	Kept    []Kept    `json:"kept"`

	Freed         int64   `json:"freed_bytes"`
	FreedLater    int64   `json:"freed_later_bytes"`
	WithoutDryRun int64   `json:"without_dry_run_bytes"`
	Grace         float64 `json:"grace_s"`

	Skipped []string `json:"skipped,omitempty"`
	Silent  []string `json:"silent,omitempty"`
}

// Expired is a tag, or an image by its digest.
type Expired struct {
	Image string `json:"image"`
	Rule  string `json:"rule"`
	When  string `json:"when"`
}

// The values of Expired.When.
const (
	Now           = "now"
	AfterGrace    = "after_grace"
	WithoutDryRun = "without_dry_run"
)

// stages has these by their cache.Expired.Stage.
var stages = []string{Now, AfterGrace, WithoutDryRun}

// Kept is an old tag that its rule spares.
type Kept struct {
	Image    string    `json:"image"`
	Rule     string    `json:"rule"`
	Reason   string    `json:"reason"`
	PulledAs string    `json:"pulled_as,omitempty"`
	PulledAt time.Time `json:"last_pull,omitzero"`
	Client   string    `json:"client,omitempty"`
}

// A cluster needs two rounds, because only one member decides about the tags of a repository, while each has its own replicas, garbage and
// clients. The first round collects the decisions, and the second has every member work out its part.
const (
	tagsPath = "/expired-tags" // nothing → decisions
	runPath  = "/expire"       // question → part

	// longestRun is how long a member that responds to probes may take. That is enough to delete tens of thousands of tags.
	longestRun = 30 * time.Minute
)

// decisions are about the tags of some repositories.
type decisions struct {
	Tags   []expiredTag `json:"tags"`
	Pulled []name       `json:"pulled"` // the tags and digests whose pulls keep old tags
}

type expiredTag struct {
	name
	Rule     string `json:"rule"`
	IsDryRun bool   `json:"dry_run,omitempty"`
}

type question struct {
	Order
	decisions
}

// part is what one member, or the bucket, contributes to a report.
type part struct {
	Report
	Clients map[string]lastClient `json:"clients"` // by Kept.PulledAs
}

type lastClient struct {
	Client string    `json:"client"`
	At     time.Time `json:"at"`
}

func (s *service) expire(ctx context.Context, o Order) (Report, error) {
	ctx = node.WithPatienceFor(ctx, longestRun)
	q := question{Order: o}
	var silent []string
	if s.Cluster != nil {
		var all map[string]decisions
		all, silent = shared.AskAll[decisions](ctx, s.Cluster, s.Timing.MemberTimeout, tagsPath, struct{}{})
		own, _ := s.answerTags(ctx, struct{}{}) // it never fails
		for _, d := range append(slices.Collect(maps.Values(all)), own) {
			q.Tags, q.Pulled = append(q.Tags, d.Tags...), append(q.Pulled, d.Pulled...)
		}
	}
	var others map[string]part
	var alsoSilent []string
	var asking sync.WaitGroup
	asking.Go(func() { others, alsoSilent = shared.AskAll[part](ctx, s.Cluster, s.Timing.MemberTimeout, runPath, q) })
	own, err := s.answerRun(ctx, q)
	asking.Wait()
	if err != nil {
		return Report{}, err
	}
	inBucket, err := s.Store.ExpireInBucket(ctx, o.DryRun)
	if err != nil {
		inBucket = cache.Expiry{Skipped: []string{fmt.Sprintf("the bucket cannot be examined: %v", err)}}
	}
	report := merge(append(slices.Collect(maps.Values(others)), own, part{Report: reportOf(inBucket)}))
	report.DryRun, report.Silent = o.DryRun, shared.Union(silent, alsoSilent)
	report.Grace = s.Live().Config.Push.UnusedFor(cache.Deleted).Seconds()
	if !o.DryRun {
		report.Expired = slices.DeleteFunc(report.Expired, func(x Expired) bool { return x.When == WithoutDryRun })
		report.WithoutDryRun = 0
	}
	return report, nil
}

func (s *service) answerTags(ctx context.Context, _ struct{}) (d decisions, _ error) {
	found := s.Store.ExpiredTags(ctx)
	for _, x := range found.Expired {
		d.Tags = append(d.Tags, expiredTag{nameOf(x.Ref), x.Rule, x.Stage == cache.ExpiresWithoutDryRun})
	}
	d.Pulled = pulledNames(found.Kept)
	return d, nil
}

func pulledNames(kept []cache.KeptTag) (names []name) {
	for _, x := range kept {
		if !x.PulledAt.IsZero() {
			names = append(names, nameOf(x.PulledAs))
		}
	}
	return names
}

func (s *service) answerRun(ctx context.Context, q question) (part, error) {
	o := cache.ExpireOptions{DryRun: q.DryRun}
	for _, t := range q.Tags {
		x := cache.Expired{Ref: t.ref(), Rule: t.Rule}
		if t.IsDryRun {
			x.Stage = cache.ExpiresWithoutDryRun
		}
		o.Elsewhere = append(o.Elsewhere, x)
	}
	found, err := s.Store.Expire(ctx, o)
	p := part{Report: reportOf(found), Clients: map[string]lastClient{}}
	for _, pulled := range slices.Concat(q.Pulled, pulledNames(found.Kept)) {
		if client, at := s.Store.LastClient(pulled.ref()); client != "" {
			p.Clients[pulled.ref().String()] = lastClient{client, at}
		}
	}
	return p, err
}

func reportOf(e cache.Expiry) Report {
	r := Report{
		Freed: e.Bytes[cache.ExpiresNow], FreedLater: e.Bytes[cache.ExpiresAfterGrace], WithoutDryRun: e.Bytes[cache.ExpiresWithoutDryRun],
		Skipped: e.Skipped,
	}
	for _, x := range e.Expired {
		r.Expired = append(r.Expired, Expired{x.Ref.String(), x.Rule, stages[x.Stage]})
	}
	for _, x := range e.Kept {
		kept := Kept{Image: x.Ref.String(), Rule: x.Rule, Reason: string(x.Reason), PulledAt: x.PulledAt.UTC(), Client: x.Client}
		if !x.PulledAt.IsZero() {
			kept.PulledAs = x.PulledAs.String()
		}
		r.Kept = append(r.Kept, kept)
	}
	return r
}

// merge lists an image once, at the time when its last replica goes.
func merge(parts []part) Report {
	all := Report{Schema: feature.Schema, Expired: []Expired{}, Kept: []Kept{}}
	clients := map[string]lastClient{}
	for _, p := range parts {
		all.Expired, all.Kept, all.Skipped = append(all.Expired, p.Expired...), append(all.Kept, p.Kept...), append(all.Skipped, p.Skipped...)
		all.Freed, all.FreedLater, all.WithoutDryRun = all.Freed+p.Freed, all.FreedLater+p.FreedLater, all.WithoutDryRun+p.WithoutDryRun
		for pulledAs, c := range p.Clients {
			if c.At.After(clients[pulledAs].At) {
				clients[pulledAs] = c
			}
		}
	}
	stageOf := func(x Expired) int { return slices.Index(stages, x.When) }
	slices.SortFunc(all.Expired, func(a, b Expired) int {
		return cmp.Or(cmp.Compare(a.Image, b.Image), stageOf(b)-stageOf(a), cmp.Compare(b.Rule, a.Rule))
	})
	all.Expired = slices.CompactFunc(all.Expired, func(a, b Expired) bool { return a.Image == b.Image })
	slices.SortStableFunc(all.Expired, func(a, b Expired) int { return stageOf(a) - stageOf(b) })
	slices.SortFunc(all.Kept, func(a, b Kept) int { return cmp.Compare(a.Image, b.Image) })
	for i, x := range all.Kept {
		all.Kept[i].Client = cmp.Or(x.Client, clients[x.PulledAs].Client)
	}
	all.Skipped = shared.Union(all.Skipped)
	return all
}
