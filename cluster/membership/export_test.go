package membership

import (
	"testing"
	"time"
)

// EncodeEvent returns a member's event as a gossip message, and as the content of a state exchange.
func EncodeEvent(t *testing.T, from string, e Event) (message, state []byte) {
	e.From, e.At = from, time.Now()
	message, err := e.encode()
	if err != nil {
		t.Fatal(err)
	}
	var log eventLog
	log.add(loggedEvent{e, message}, e.At)
	return message, log.append(nil, e.At)
}

// RunLate records that a timer of a member has fired late, which none does in virtual time.
func (m *Members) RunLate(by time.Duration) { m.lag.record(by) }
