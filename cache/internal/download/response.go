package download

import (
	"context"
	"io"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/inflight"
	"github.com/tidepool-oci/tidepool/cache/internal/disk"
)

// response is an open response of the source. If a download cannot be stored, one without a file continues with its open
// response, so that the request is not repeated.
type response struct {
	content.Answer
	cancel context.CancelFunc // ends the request
	unbind func() bool        // see context.AfterFunc: the end of the download ends the request too
	pos    int64              // position of the next byte: first those in unused, then those of Body
	end    int64              // end of the range; disk.NoEnd means the end of the blob
	unused []byte             // already read, but not written

	// A large response is read ahead into two buffers. While the bytes of one are written to the disk, the other receives
	// the next ones.
	empty  chan *[]byte
	filled chan filled // closed after the last one; nil if the response is not read ahead
	last   filled      // what next has returned
}

type filled struct {
	buf *[]byte
	n   int
	err error
}

// closeLeftOpen closes the open response if no reader is left that could use it.
func (f *download) closeLeftOpen() {
	f.mu.Lock()
	var b *response
	if len(f.readers.all) == 0 {
		b, f.fetchers.leftOpen = f.fetchers.leftOpen, nil
	}
	f.mu.Unlock()
	if b != nil {
		_ = b.Close()
	}
}

// remaining returns the maximum number of remaining bytes, as far as it is known.
func (b *response) remaining() int64 {
	if b.Size >= 0 {
		return min(b.end, b.Size) - b.pos
	}
	return b.end - b.pos
}

// receive returns a function that returns the next bytes of the body, which are valid until its next call. The caller
// must call done at the end. A large response is read ahead.
func (b *response) receive() (next func() ([]byte, error), done func()) {
	if b.filled == nil && b.cancel != nil && b.remaining() > ReadSize {
		b.startReadAhead()
	}
	if b.filled != nil {
		return b.next, func() {}
	}
	buf, done := readBuffer(b.remaining())
	batch := false
	return func() ([]byte, error) {
		n, err := fill(b.Body, buf, batch)
		batch = true
		return buf[:n], err
	}, done
}

// ReadSize is how much a download reads from the network at a time, if so much is available. It is 10 % faster than a
// quarter of that.
const ReadSize = 512 << 10

// reads are shared buffers of ReadSize bytes, or smaller ones while too many are in use.
var reads = inflight.Buffers{Size: ReadSize}

// readBuffer returns a buffer for n bytes from the network, and a function to give it back. For a small response the
// buffer is small too, because thousands of clients may wait for one.
func readBuffer(n int64) (buf []byte, done func()) {
	if n < inflight.Free {
		return make([]byte, max(0, n)+1), func() {} // one byte more, to detect the end
	}
	pool := &reads
	if n < disk.PieceSize {
		pool = &disk.Pieces
	}
	b := pool.Get()
	return *b, func() { pool.Put(b) }
}

// startReadAhead begins to read the body.
func (b *response) startReadAhead() {
	b.empty, b.filled = make(chan *[]byte, 2), make(chan filled, 2)
	for range cap(b.empty) {
		b.empty <- reads.Get()
	}
	go b.readAhead()
}

func (b *response) readAhead() {
	defer close(b.filled)
	at, batch := b.Off, false
	for buf := range b.empty {
		size := int64(len(*buf))
		n, err := fill(b.Body, (*buf)[:size-at%size], batch)
		b.filled <- filled{buf, n, err}
		if err != nil {
			return
		}
		at, batch = at+int64(n), true
	}
}

// next returns the next bytes, which are valid until the next call. After an error there must be no other call.
func (b *response) next() ([]byte, error) {
	if b.last.buf != nil {
		b.empty <- b.last.buf
	}
	b.last = <-b.filled
	return (*b.last.buf)[:b.last.n], b.last.err
}

// Close closes the response. If there may be more bytes, it ends the request first, so that no read is left.
func (b *response) Close() error {
	defer b.cancel()
	if b.filled == nil {
		return b.Body.Close()
	}
	if b.last.err == nil {
		b.cancel()
	}
	close(b.empty)
	for f := range b.filled {
		reads.Put(f.buf)
	}
	for buf := range b.empty {
		reads.Put(buf)
	}
	if b.last.buf != nil {
		reads.Put(b.last.buf)
	}
	return b.Body.Close()
}

const (
	// tlsRecord is the maximum size of one TLS record. A shorter read means that no more data is buffered.
	// bufferedReadTime is the maximum time of a read from the buffer. Waiting for the network takes longer.
	tlsRecord        = 16 << 10
	bufferedReadTime = time.Millisecond
)

// fill reads from body into buf. If batch is true, it goes on reading while more data is already buffered, until it has
// disk.PieceSize bytes. TLS returns one record at a time, and a write and a wake-up for each record would cost more
// than its decryption. Data that arrives slowly is not delayed. If the data stops suddenly, less than disk.PieceSize
// bytes are delayed.
func fill(body io.Reader, buf []byte, batch bool) (n int, err error) {
	for began := time.Now(); ; {
		m, err := body.Read(buf[n:])
		n += m
		now := time.Now()
		if err != nil || !batch || m < tlsRecord || n >= disk.PieceSize || n == len(buf) ||
			now.Sub(began) > bufferedReadTime {
			return n, err
		}
		began = now
	}
}
