package tags

import (
	"context"
	"encoding/json"
	"strings"
	"sync"
	"time"

	"github.com/tidepool-oci/tidepool/cache/base/system"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/bounded"
	"github.com/tidepool-oci/tidepool/cache/internal/catalog"
	"github.com/tidepool-oci/tidepool/cache/internal/vanished"
)

// Pull says who has pulled a tag, and when.
type Pull = vanished.Pull

// pullsSaved is how long pulls are collected before they are written, because thousands of clients may pull one tag at once.
const pullsSaved = 10 * time.Second

// Pulls knows when tags were last pulled, and by whom.
type Pulls struct {
	catalog   *catalog.Catalog
	elsewhere func(ctx context.Context, tags []Ref) ([]time.Time, error)

	waiting chan struct{} // signals that there are new pulls or denials to record
	mu      sync.Mutex
	unsaved map[Ref]Pull
}

func newPulls(o Options) *Pulls {
	return &Pulls{catalog: o.Store.Catalog, elsewhere: o.PulledElsewhere, waiting: make(chan struct{}, 1), unsaved: map[Ref]Pull{}}
}

// Anywhere returns when clients last pulled each tag, through any member of the cluster.
func (p *Pulls) Anywhere(ctx context.Context, tags []Ref) (at []time.Time, err error) {
	at = make([]time.Time, len(tags))
	if p.elsewhere != nil {
		if at, err = p.elsewhere(ctx, tags); err != nil {
			return nil, err
		}
	}
	for i, tag := range tags {
		at[i] = system.Later(at[i], p.catalog.Pulled(tag))
	}
	return at, nil
}

func (p *Pulls) signal() { system.Wake(p.waiting) }

func (p *Pulls) add(tag Ref, pull Pull) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.unsaved) == 0 {
		p.signal()
	}
	if _, isKnown := p.unsaved[tag]; isKnown || len(p.unsaved) < bounded.DefaultSize {
		p.unsaved[tag] = pull
	}
}

// save moves the collected pulls of the tags that matter to the metadata.
func (p *Pulls) save(matters func(Request) bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for tag, pull := range p.unsaved {
		if text, err := json.Marshal(pull); err == nil && matters(Request{Ref: tag}) {
			p.catalog.RenewHint(catalog.PullerHint+tag.String(), string(text))
		}
	}
	clear(p.unsaved)
}

// last returns the last pull of a tag at this member, or zero if none is known.
func (p *Pulls) last(tag Ref) Pull {
	p.mu.Lock()
	pull, ok := p.unsaved[tag]
	p.mu.Unlock()
	if !ok && json.Unmarshal([]byte(p.catalog.Hint(catalog.PullerHint+tag.String())), &pull) != nil {
		pull = Pull{At: p.catalog.Pulled(tag)} // earlier versions recorded only the time
	}
	pull.At = pull.At.UTC()
	return pull
}

// RecordPull records who has pulled a manifest, in case its tag vanishes. A pull by digest counts for tags that have vanished.
func (v *Vanished) RecordPull(ref Ref, pull Pull) {
	if ref.Tag != "" {
		v.pulls.add(ref, pull)
		return
	}
	for _, tag := range v.view.Load().tagsOf[ref.Digest] {
		if tag.Repository() == ref.Repository() {
			v.pulls.add(tag, pull)
		}
	}
}

// RecordDenial records that a runtime has failed to pull a tag, if err says that the tag is gone. It does so for any tag, because another
// member's record of the deletion may arrive only a moment later.
func (v *Vanished) RecordDenial(req Request, err error) {
	isRuntimePull := req.Runtime && req.DryRun == 0 && req.Client != ""
	if !isRuntimePull || !content.IsAbsent(err) || !v.canVanish(req) {
		return
	}
	earlier, _ := v.denied.Peek(req.Ref)
	denial := Pull{At: v.policy.Now().UTC(), Address: strings.TrimSpace(req.Client + " " + req.Node)}
	v.denied.Add(req.Ref, vanished.LatestDenials(earlier, []Pull{denial}))
	if v.Has(req.Ref) {
		v.pulls.signal()
	}
}
