package admission

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// name is what is known of a tag, or of a digest that clients asked for by itself.
// It has only the fields of its record that decisions need, because first-seen times outlive their images, and there may be very many.
type name struct {
	visits
	tag                 string    // empty for a digest
	named               time.Time // when its registry last named it to this process; the record has that less exactly
	isAdmitted, isGiven bool
}

// nameKey is a tag, or a digest in a form that no tag has.
type nameKey string

func keyOf(ref content.Ref) nameKey {
	if ref.Digest.IsZero() {
		return nameKey(ref.Tag)
	}
	return nameKey(" " + ref.Digest.Key())
}

// in is the reverse of keyOf.
func (k nameKey) in(repo content.Ref) content.Ref {
	if key, isDigest := strings.CutPrefix(string(k), " "); isDigest {
		d, _, _ := content.CutDigest(key)
		return repo.At(d)
	}
	return repo.Tagged(string(k))
}

func (n *name) lastNamed() time.Time { return latest(n.named, n.newest().Last) }

// repository has the names of a repository: its tags, and digests by themselves. What is asked for at each pull does not depend on how
// many there are.
type repository struct {
	names    map[nameKey]*name
	byDigest map[content.Short][]*name // which had a digest, or still have it
	first    time.Time                 // of all visits
	listed   *Listing                  // nil: its tags are not known
}

// set takes a record that has changed.
func (r *repository) set(x Record) {
	if x.Listed != nil {
		r.listed = x.Listed
		return
	}
	n := r.names[keyOf(x.Ref())]
	if n == nil {
		n = &name{}
		r.names[keyOf(x.Ref())] = n
	}
	n.visits = x.Visits
	n.tag = x.Tag
	n.isAdmitted = x.Admitted != nil
	n.isGiven = x.Given
	r.index(n)
}

// index records which visits a name has.
func (r *repository) index(n *name) {
	for _, v := range n.visits {
		if len(r.byDigest) == 0 || v.First.Before(r.first) {
			r.first = v.First
		}
		if !slices.Contains(r.byDigest[v.Digest.Short()], n) {
			r.byDigest[v.Digest.Short()] = append(r.byDigest[v.Digest.Short()], n)
		}
	}
}

// forget removes the names for which gone returns true, except admitted ones, and returns the keys of their records.
func (r *repository) forget(repo content.Ref, gone func(ref content.Ref, last time.Time) bool) (keys []string) {
	for key, n := range r.names {
		if ref := key.in(repo); !n.isAdmitted && gone(ref, n.lastNamed()) {
			keys = append(keys, recordOf(ref).Key())
			delete(r.names, key)
		}
	}
	if len(keys) > 0 {
		clear(r.byDigest)
		for _, n := range r.names {
			r.index(n)
		}
	}
	return keys
}

// since returns since when a digest has been known.
func (r *repository) since(d content.Digest) (first time.Time, known bool) {
	for _, n := range r.byDigest[d.Short()] {
		for i, v := range n.visits {
			if v.Digest == d && (!known || v.First.Before(first)) && !n.tookBack(i) {
				first, known = v.First, true
			}
		}
	}
	return first, known
}

func (r *repository) isAdmitted(repo content.Ref, d content.Digest) bool {
	n := r.names[keyOf(repo.At(d))]
	return n != nil && n.isAdmitted
}

// Choice says what a tag gives by a rule.
type Choice struct {
	Newest     content.Digest // as its registry named it last; zero: that is not known
	Candidates []Candidate    // it gives the first one of these that can be served
	Refuse     bool           // if there is none; otherwise it then gives what its registry names
	From       time.Time      // when it gives the newest one, if it does not yet; zero: never by itself
}

// choose prefers the newest digest that is old enough. If there is none it takes the one known longest, and not the newest: the tag would
// go back from that when an earlier one gets old enough.
func (r *repository) choose(tag content.Ref, n visits, rule Rule, now time.Time) Choice {
	c := Choice{Newest: n.newest().Digest, Refuse: rule.Refuse}
	var young []Candidate
	for i, v := range slices.Backward(n) {
		old := Candidate{Digest: v.Digest, Age: OldEnough}
		if n.tookBack(i) || slices.Contains(c.Candidates, old) {
			continue
		}
		if v.settled() && r.isOld(v, rule, now) {
			c.Candidates = append(c.Candidates, old)
			continue
		}
		if r.isAdmitted(tag, v.Digest) {
			c.Candidates = append(c.Candidates, Candidate{Digest: v.Digest, Age: Admitted})
		}
		if v.settled() { // an admitted image keeps this place too, so that passing it over is the same as never admitting it
			young = slices.Insert(young, 0, Candidate{Digest: v.Digest, Age: LastResort})
		}
	}
	if rule.Age != Forever {
		c.From = r.oldFrom(cmp.Or(n.newest(), Visit{First: now}), rule)
	}
	if until := r.newUntil(tag, rule, now); !c.Refuse && now.Before(until) {
		c.Refuse, c.From = true, until
		switch v, from := r.judge(tag.At(c.Newest), rule, now); {
		case r.isAdmitted(tag, c.Newest):
		case v == Allowed: // clients get it under another name
			c.Candidates = slices.Insert(c.Candidates, 0, Candidate{Digest: c.Newest, Age: OldEnough})
		case from.Before(until):
			c.From = from
		}
	}
	if !c.Refuse {
		c.Candidates = append(c.Candidates, young...)
	}
	return c
}

func (r *repository) isOld(v Visit, rule Rule, now time.Time) bool {
	return rule.Age != Forever && (!now.Before(v.First.Add(max(rule.Age, Settled))) || !now.Before(r.oldFrom(v, rule)))
}

// oldFrom returns when the digest of a visit is old enough. Another tag may have had it before.
func (r *repository) oldFrom(v Visit, rule Rule) time.Time {
	first, known := r.since(v.Digest)
	if !known {
		first = v.First
	}
	return latest(first.Add(rule.Age), v.First.Add(Settled))
}

// newUntil returns until when a tag is refused because its repository did not have it at first; zero: it had, or nobody knows.
func (r *repository) newUntil(tag content.Ref, rule Rule, now time.Time) time.Time {
	if !rule.RefuseNewTags || r.listed == nil {
		return time.Time{}
	}
	first := now
	if n := r.names[keyOf(tag)]; n != nil && len(n.visits) > 0 {
		first = n.visits[0].First
	}
	if _, listed := slices.BinarySearch(r.listed.Tags, tag.Tag); listed || first.Before(r.listed.At) {
		return time.Time{}
	}
	return first.Add(rule.Age)
}

// judge is History.Judge.
func (r *repository) judge(ref content.Ref, rule Rule, now time.Time) (v Verdict, from time.Time) {
	if r.isAdmitted(ref, ref.Digest) {
		return Allowed, from
	}
	first, known := r.since(ref.Digest)
	if !known {
		first = now
	}
	if rule.Age != Forever {
		from = first.Add(rule.Age)
	}
	hasTag := slices.ContainsFunc(r.byDigest[ref.Digest.Short()], func(n *name) bool { return n.tag != "" })
	switch {
	case known && rule.Age != Forever && !now.Before(from), !rule.Refuse && r.wasServed(ref, rule, now):
		return Allowed, from
	case !rule.Refuse && !hasTag && r.isNew(rule, now):
		return Unknown, from
	}
	return Refused, from
}

// wasServed reports whether one of the tags has given a digest, because it had none before for long, or none that could be served. Clients ask
// for it again by itself, as those do that start an image on another node.
func (r *repository) wasServed(at content.Ref, rule Rule, now time.Time) bool {
	if n := r.names[keyOf(at)]; n != nil && n.isGiven {
		return true
	}
	for _, n := range r.byDigest[at.Digest.Short()] {
		if n.tag == "" || now.Before(r.newUntil(at.Repository().Tagged(n.tag), rule, now)) {
			continue
		}
		for i, v := range n.visits {
			if n.tookBack(i) {
				continue
			}
			if v.Digest == at.Digest {
				return true
			}
			if v.settled() || r.isAdmitted(at, v.Digest) {
				break
			}
		}
	}
	return false
}

// isNew reports whether no digest of the repository is old enough.
func (r *repository) isNew(rule Rule, now time.Time) bool {
	return rule.Age == Forever || len(r.byDigest) == 0 || now.Before(r.first.Add(rule.Age))
}
