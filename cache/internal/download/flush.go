package download

import "time"

// flushDelay is how long a response stays buffered while its reader waits for the source. Until then, a failure can still get an error
// status. The header cannot wait for as long as the bytes may take, because containerd gives up after 30 seconds without one.
const flushDelay = time.Second

// bufferedResponse is a writer that normally sends its header together with the first bytes.
type bufferedResponse interface {
	// FlushBeforeWait sends the header and any buffered bytes. The next write may be minutes away, and will set a new deadline.
	FlushBeforeWait()
}

// flushDue returns a channel that fires when a waiting reader should call flush. It is nil if there is nothing to flush. The timer starts
// with the first wait, so stored content never needs one.
func (o *clientWriter) flushDue() <-chan time.Time {
	if o == nil || o.isFlushed {
		return nil
	}
	if _, ok := o.w.(bufferedResponse); ok && o.flushTimer == nil {
		o.flushTimer = time.After(flushDelay)
	}
	return o.flushTimer
}

func (o *clientWriter) flush() {
	_ = o.setDeadline() // the next write reports any error
	if response, ok := o.w.(bufferedResponse); ok {
		response.FlushBeforeWait()
	}
	o.flushTimer = nil
	o.isFlushed = true
}
