package bucket

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"sync/atomic"
	"time"
)

// A request to the bucket ends only if the bucket stays silent. It may take any time while bytes move.

const (
	// defaultSilence leaves time to tell containerd to retry, which gives up after 30 seconds without a response.
	defaultSilence = 20 * time.Second
	// trialSilence applies to pulls once the bucket is known to hang.
	trialSilence = 2 * time.Second
	// listSilence is for lists of a whole registry, which a store on a file system answers only after it has walked all directories.
	listSilence = 2 * time.Minute
	// longSilence is for work that a store may need minutes for, and that no client with a timeout waits for.
	longSilence = 15 * time.Minute

	// Bytes that the kernel has accepted may still be on their way, and nothing shows their progress. So an upload gets extra time for as
	// many bytes as socket buffers hold, at the rate of a slow link.
	socketBuffers = 16 << 20
	slowestRate   = 128 << 10 // bytes per second
)

var errSilent = errors.New("no response")

// transfer adjusts the watchdog of the requests of a context.
type transfer struct {
	silence time.Duration
	sent    *atomic.Int64 // counts the uploaded bytes; optional
}

type transferKey struct{}

func transferOf(ctx context.Context) transfer {
	if t, ok := ctx.Value(transferKey{}).(transfer); ok {
		return t
	}
	return transfer{silence: defaultSilence}
}

func withSilence(ctx context.Context, limit time.Duration) context.Context {
	return context.WithValue(ctx, transferKey{}, transfer{silence: limit})
}

func withCounter(ctx context.Context, sent *atomic.Int64) context.Context {
	return context.WithValue(ctx, transferKey{}, transfer{silence: defaultSilence, sent: sent})
}

// watched is the outermost RoundTripper, so the wait for credentials counts as silence too.
type watched struct{ next http.RoundTripper }

// RoundTrip implements http.RoundTripper.
func (w watched) RoundTrip(r *http.Request) (*http.Response, error) {
	dog := &watchdog{transfer: transferOf(r.Context())}
	dog.ctx, dog.cancel = context.WithCancelCause(r.Context())
	dog.timer = time.AfterFunc(dog.silence, func() { dog.cancel(fmt.Errorf("%w for %v", errSilent, dog.silence)) })
	r = r.Clone(dog.ctx)
	if r.Body != nil && r.Body != http.NoBody {
		r.Body = &watchedUpload{ReadCloser: r.Body, watchdog: dog}
	}
	res, err := w.next.RoundTrip(r)
	dog.timer.Stop()
	if err != nil {
		defer dog.cancel(nil)
		return nil, dog.explain(err)
	}
	res.Body = &watchedDownload{res.Body, dog}
	return res, nil
}

// watchdog cancels a request after too much silence.
type watchdog struct {
	transfer
	ctx    context.Context
	cancel context.CancelCauseFunc
	timer  *time.Timer
}

func (w *watchdog) explain(err error) error {
	if cause := context.Cause(w.ctx); err != nil && err != io.EOF && errors.Is(cause, errSilent) {
		return cause
	}
	return err
}

type watchedUpload struct {
	io.ReadCloser
	*watchdog
	total int64
}

func (u *watchedUpload) Read(p []byte) (int, error) {
	n, err := u.ReadCloser.Read(p)
	u.total += int64(n)
	if u.sent != nil {
		u.sent.Add(int64(n))
	}
	u.timer.Reset(u.silence + time.Duration(min(u.total, socketBuffers)/slowestRate)*time.Second)
	return n, err
}

// watchedDownload runs the watchdog only during a read, because its reader may be waiting for a slow client in between.
type watchedDownload struct {
	io.ReadCloser
	*watchdog
}

func (d *watchedDownload) Read(p []byte) (int, error) {
	d.timer.Reset(d.silence)
	defer d.timer.Stop()
	n, err := d.ReadCloser.Read(p)
	return n, d.explain(err)
}

func (d *watchedDownload) Close() error {
	defer d.cancel(nil)
	return d.ReadCloser.Close()
}
