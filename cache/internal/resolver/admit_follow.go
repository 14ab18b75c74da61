package resolver

import (
	"context"
	"slices"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/admission"
	"github.com/tidepool-oci/tidepool/cache/system"
)

// followPause paces the requests for tags.
const followPause = 100 * time.Millisecond

// followTags asks registries for the tags in use, so that it is known how long these had their digests, until ctx ends.
func (r *Resolver) followTags(ctx context.Context) {
	for {
		select {
		case rules := <-r.admissions.begun:
			r.followOnce(ctx, rules, true)
		case <-time.After(askRuledEvery / 6):
			r.followOnce(ctx, r.o.Admit, false)
		case <-ctx.Done():
			return
		}
	}
}

// followOnce makes one round. New rules also need the tag lists of repositories of which nothing is stored, to recognize new tags.
func (r *Resolver) followOnce(ctx context.Context, rules admitRules, areNew bool) {
	h := r.admissions.history
	if h.Len() == 0 {
		return
	}
	now := r.policy.Now()
	pulls := r.catalog.AllPulled()
	for ref, named := range h.Names() {
		if ctx.Err() != nil {
			return
		}
		rule := r.ruleOf(ref, rules)
		pulled := pulls[ref.String()]
		isActive := rule != nil && rule.Age != 0 && now.Sub(later(named, pulled)) <= inUse
		isOurs := isActive && r.policy.Owns(ref)
		isWanted := isOurs && !r.isEvictedOneOff(ref, pulled)
		req := Request{Ref: ref}.WithUrgency(content.Revalidation)
		if isWanted || isOurs && areNew {
			r.listTags(ctx, req, rule)
		}
		if !isWanted || ref.Tag == "" || now.Sub(pulled) > inUse {
			r.stopFollowing(ref, isActive)
		} else if now.Sub(named) >= askRuledEvery {
			_, _ = r.Find(ctx, req) // the next round asks again
			_ = system.Sleep(ctx, followPause)
		}
	}
	h.ForgetOld(func(ref Ref, last time.Time) bool {
		return now.Sub(last) > forgetTags && now.Sub(r.catalog.Pulled(ref)) > forgetTags
	})
}

// stopFollowing releases what is kept for a tag. No request will notice the end of its quarantine, so that is checked here.
func (r *Resolver) stopFollowing(tag Ref, isActive bool) {
	r.keepAnswer(tag, Digest{})
	a := r.admissions
	a.mu.Lock()
	defer a.mu.Unlock()
	if until := a.withheld[tag].From; !isActive || !until.IsZero() && until.Before(r.policy.Now()) {
		delete(a.withheld, tag)
	}
}

// isEvictedOneOff reports whether a name was pulled on only one occasion, and none of its images is still stored.
func (r *Resolver) isEvictedOneOff(ref Ref, pulled time.Time) bool {
	visits := r.admissions.history.Visits(ref)
	if slices.ContainsFunc(visits, func(v AdmissionVisit) bool { return !r.isEvicted(ref.At(v.Digest)) }) {
		return false
	}
	if len(visits) == 0 || pulled.IsZero() {
		return true
	}
	first := visits[0].First
	if first.IsZero() { // the tag is older than the rule
		if versions := r.catalog.History(ref); len(versions) > 0 {
			first = versions[len(versions)-1].Since
		}
	}
	return pulled.Sub(first) < admission.Settled
}

// isEvicted reports whether an image has lost its manifest or a layer. Manifests are small, and outlive their layers by far.
func (r *Resolver) isEvicted(image Ref) bool {
	if !r.disk.Holds(image.Digest) {
		return true
	}
	_, blobs := r.catalog.Contents(image.Digest)
	return slices.ContainsFunc(blobs, func(d Digest) bool {
		return !r.disk.Holds(d) && r.policy.Keeps(image.Blob(d)) && r.permissions.Access.IsConfirmed(Request{Ref: image.Blob(d)})
	})
}
