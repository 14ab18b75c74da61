package hosted

import (
	"context"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// In a cluster, only some members have the file of a pin or a rollback, but all have its record. This file lets the records answer for
// tags in addition to the files, so that a response does not depend on which member holds the content.

// Records are the pins and rollbacks that operators have made at any member. It is an alias because the server, which cannot import this
// package, declares the same type.
type Records = interface {
	// Find returns the latest record of an owner's pin. A pin without parts means that it was removed at its time.
	Find(owner string, name content.Ref) (p Pin, ok bool)
	// PinnedTag returns what a tag resolves to in an operator's pin.
	PinnedTag(tag content.Ref) (x Part, ok bool)
	// Change returns a number that is greater after each change of a record.
	Change() uint64
	// Publish records that a push has ended a rollback, and returns when the other members know it.
	Publish(ctx context.Context)
	// Discarded is called when unused pushed content is removed permanently. It must not block.
	Discarded(Pin)
}

// FollowRecords has records consulted from now on.
func (s *Pins) FollowRecords(r Records) { s.records.Store(&r) }

func (s *Pins) recorded(owner string, name content.Ref) (Pin, bool) {
	if r := s.records.Load(); r != nil {
		return (*r).Find(owner, name)
	}
	return Pin{}, false
}

// decidedAt returns the time of the latest record of a pin, or zero. The next decision has to be later, whatever this member's clock says.
func (s *Pins) decidedAt(owner string, name content.Ref) time.Time {
	record, _ := s.recorded(owner, name)
	return record.At
}

// Name returns what a pinned tag or list stood for when the registry last confirmed it.
func (s *Pins) Name(ref content.Ref) (Part, bool) {
	own, isOwn := s.ownName(ref)
	if r := s.records.Load(); r != nil {
		if x, ok := (*r).PinnedTag(ref); ok && (!isOwn || x.AsOf.After(own.AsOf)) {
			return x, true
		}
	}
	return own, isOwn
}

// rollback returns the rollback that is in force for a tag: the later of the file and the record, unless this member knows of its end.
func (s *Pins) rollback(tag content.Ref) (Pin, bool) {
	own, isOwn := s.Override(tag)
	record, isRecorded := s.recorded(OverrideOwner, tag)
	if !isRecorded || isOwn && !own.At.Before(record.At) {
		return own, isOwn
	}
	hasEnded := !record.At.After(s.removedAt(record)) || s.isReleased(record)
	return record, len(record.Parts) > 0 && !hasEnded
}

// discard permanently removes a pin of unused content.
func (s *Pins) discard(p Pin) {
	s.Drop(p)
	if r := s.records.Load(); r != nil {
		(*r).Discarded(p)
	}
}

// publishReleases tells the other members if a push to some names has ended a recorded rollback.
func (s *Pins) publishReleases(ctx context.Context, names []content.Ref) {
	for _, name := range names {
		if record, _ := s.recorded(OverrideOwner, name); len(record.Parts) > 0 {
			(*s.records.Load()).Publish(ctx)
			return
		}
	}
}
