package membership

import (
	"encoding/binary"
	"errors"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// Event is a message to all members. Its content is never served to clients. It can only make a member ask again,
// or stop asking for a while. So a false event costs at most a request.
type Event struct {
	Kind EventKind
	From string    // name of the sender
	At   time.Time // time of the event; different for each event of a member

	Ref     content.Ref      // of Moved: the tag
	Digests []content.Digest // of Moved: the new digest, none if the tag was deleted
	AsOf    time.Time        // of Moved: when the registry said so
	Of      string           // of Limited: which limit
	Body    []byte           // of Limited: the state of the limit, for package upstream
}

// EventKind is the type of an Event.
type EventKind uint8

// The numbers are part of the protocol, and 2 to 4 are retired. Events of unknown kinds are passed on and otherwise ignored.
const (
	Moved   EventKind = 1 // a tag has another digest
	Limited EventKind = 5 // a registry reported its rate limit
)

// An event is encoded like a member's metadata: a version, then fields with a tag, a length and the value.
const (
	eventVersion = 1
	// maxEventSize leaves room in a gossip packet for memberlist's own data.
	maxEventSize = 1 << 10

	tagKind     = 1 // one byte
	tagFrom     = 2
	tagAt       = 3 // eight bytes: nanoseconds since 1970
	tagRegistry = 4
	tagRepo     = 5
	tagTag      = 6
	tagDigest   = 8 // as text; 7 is retired
	tagAsOf     = 9
	tagOwner    = 10
	tagBody     = 11
)

var (
	errEvent     = errors.New("cluster: cannot read an event")
	errLongEvent = errors.New("cluster: an event is too long for a message")
)

// encode returns an error if e is too long for a message.
func (e Event) encode() ([]byte, error) {
	b := []byte{eventVersion}
	field := func(tag byte, value string) { b = appendField(b, tag, []byte(value)) }
	field(tagKind, string([]byte{byte(e.Kind)}))
	field(tagFrom, e.From)
	field(tagAt, encodeTime(e.At))
	field(tagRegistry, e.Ref.Registry)
	field(tagRepo, e.Ref.Repo)
	field(tagTag, e.Ref.Tag)
	for _, d := range e.Digests {
		field(tagDigest, d.String())
	}
	if !e.AsOf.IsZero() {
		field(tagAsOf, encodeTime(e.AsOf))
	}
	field(tagOwner, e.Of)
	field(tagBody, string(e.Body))
	if len(b) > maxEventSize {
		return nil, errLongEvent
	}
	return b, e.check()
}

func encodeTime(t time.Time) string {
	return string(binary.BigEndian.AppendUint64(nil, uint64(t.UnixNano())))
}

// decodeEvent decodes an event. b may come from anyone who has the secret, so all lengths and texts are checked.
func decodeEvent(b []byte) (e Event, err error) {
	if len(b) == 0 || len(b) > maxEventSize || b[0] != eventVersion {
		return e, errEvent
	}
	for b = b[1:]; len(b) > 0; {
		tag, value, rest, err := nextField(b)
		if err != nil || len(value) == 0 {
			return e, errEvent
		}
		if err := e.set(tag, value); err != nil {
			return e, err
		}
		b = rest
	}
	return e, e.check()
}

func (e *Event) set(tag byte, value []byte) (err error) {
	var d content.Digest
	switch tag {
	case tagKind:
		e.Kind = EventKind(value[0])
	case tagFrom:
		e.From = string(value)
	case tagAt:
		e.At, err = decodeTime(value)
	case tagRegistry:
		e.Ref.Registry, e.Ref.Kind = string(value), content.KindManifest
	case tagRepo:
		e.Ref.Repo = string(value)
	case tagTag:
		e.Ref.Tag = string(value)
	case tagDigest:
		d, err = content.ParseDigest(string(value))
		e.Digests = append(e.Digests, d)
	case tagAsOf:
		e.AsOf, err = decodeTime(value)
	case tagOwner:
		e.Of = string(value)
	case tagBody:
		e.Body = append([]byte{}, value...)
	}
	return err
}

func decodeTime(b []byte) (time.Time, error) {
	if len(b) != 8 {
		return time.Time{}, errEvent
	}
	return time.Unix(0, int64(binary.BigEndian.Uint64(b))), nil
}

// check returns an error if the event is not valid. Of unknown kinds, only the sender and the time are checked.
func (e Event) check() error {
	if err := CheckName(e.From); err != nil {
		return err
	}
	if e.Kind == 0 || e.At.UnixNano() <= 0 {
		return errEvent
	}
	switch e.Kind {
	case Moved:
		if e.Ref.Tag == "" || len(e.Digests) > 1 || e.AsOf.IsZero() {
			return errEvent
		}
		return e.Ref.Check()
	case Limited:
		if len(e.Body) == 0 || !isText(e.Of) {
			return errEvent
		}
	}
	return nil
}

// subject returns the key of what the event is about. A later event with the same key replaces it.
func (e Event) subject() string {
	s := string([]byte{byte(e.Kind)})
	switch e.Kind {
	case Moved:
		return s + e.Ref.String()
	case Limited:
		return s + e.From + "\x00" + e.Of
	}
	return s + e.From + "\x00" + encodeTime(e.At) // unique for each event
}

// after reports whether e is later than o. If both have the same time, all members choose the same one.
func (e Event) after(o Event) bool {
	if !e.At.Equal(o.At) {
		return e.At.After(o.At)
	}
	return e.From > o.From
}
