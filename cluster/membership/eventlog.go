package membership

import (
	"encoding/binary"
	"maps"
	"time"

	"github.com/tidepool-oci/tidepool/cache/base/system"
)

// eventLog keeps the last event on each subject, for members that were away. It recognizes events that it has seen
// before.
type eventLog struct {
	entries      map[string]loggedEvent
	removedUntil time.Time // latest event that was removed to make room; events up to this time are not new
}

// loggedEvent keeps the encoded event, so that fields from newer versions are passed on too.
type loggedEvent struct {
	Event
	raw []byte
}

const (
	eventTTL    = 6 * time.Hour // the longest rate limit that an event may be about
	maxSubjects = 256
	// maxStateSize limits the events in a state exchange between two members. There is one every half minute, usually
	// of a few KB.
	maxStateSize = 512 << 10
)

// isNew reports whether e is new.
func (j *eventLog) isNew(e Event, now time.Time) bool {
	if now.Sub(e.At) >= eventTTL {
		return false
	}
	if w, ok := j.entries[e.subject()]; ok && w.At.Sub(now) <= maxClockSkew { // else the clock was wrong
		return e.after(w.Event)
	}
	return e.At.After(j.removedUntil)
}

// add stores an event. If there are too many, it removes the oldest.
func (j *eventLog) add(w loggedEvent, now time.Time) {
	if j.entries == nil {
		j.entries = map[string]loggedEvent{}
	}
	j.entries[w.subject()] = w
	if len(j.entries) <= maxSubjects {
		return
	}
	j.expire(now)
	for len(j.entries) > maxSubjects {
		oldest, at := "", now.Add(eventTTL)
		for subject, w := range j.entries {
			if w.At.Before(at) {
				oldest, at = subject, w.At
			}
		}
		delete(j.entries, oldest)
		j.removedUntil = system.Later(j.removedUntil, at)
	}
}

func (j *eventLog) expire(now time.Time) {
	maps.DeleteFunc(j.entries, func(_ string, w loggedEvent) bool { return now.Sub(w.At) >= eventTTL })
}

// append encodes the events for another member, as many as fit.
func (j *eventLog) append(b []byte, now time.Time) []byte {
	j.expire(now)
	for _, w := range j.entries {
		if len(b)+len(w.raw)+binary.MaxVarintLen64 <= maxStateSize {
			b = append(binary.AppendUvarint(b, uint64(len(w.raw))), w.raw...)
		}
	}
	return b
}

// nextEvent splits off the first event from the output of append. ok is false at the end or if b is not valid.
func nextEvent(b []byte) (raw, rest []byte, ok bool) {
	size, n := binary.Uvarint(b)
	if n <= 0 || size == 0 || size > uint64(min(maxEventSize, len(b)-n)) {
		return nil, nil, false
	}
	return b[n : n+int(size)], b[n+int(size):], true
}
