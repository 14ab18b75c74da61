package plain

import (
	"bufio"
	"io"
	"net"
	"net/http"
	"net/http/httputil"
	"strconv"
	"sync"
	"time"
)

// response writes the answer to a request as net/http does. What fits into one buffer is written at the end, by one
// system call.
type response struct {
	conn   *conn
	method string
	ctx    *requestContext
	header http.Header

	status  int   // 0: there is no header yet
	hasBody bool  // the status and the method allow a body
	length  int64 // Content-Length; -1: not known
	written int64 // bytes of the body
	last    bool  // the connection is closed after this answer

	out      []byte            // waits to be written
	memory   *[maxRequest]byte // is used by out; nil: not any more
	buffered []byte            // the start of a body of unknown length
	chunks   io.WriteCloser    // writes a body of unknown length; nil: it is buffered
	timed    bool              // the handler has set a deadline
	failed   bool              // a write has failed
	hijacked bool
}

// maxBuffered is how much of a body of unknown length is buffered, because its length may be known soon.
const maxBuffered = 2 << 10

func (w *response) Header() http.Header { return w.header }

// WriteHeader writes the header. An informational one is left out, because clients must do without it.
func (w *response) WriteHeader(status int) {
	if w.status != 0 || status < http.StatusOK {
		return
	}
	w.status, w.hasBody = status, withoutBody[status] == nil && w.method != http.MethodHead
	if text := w.header["Content-Length"]; len(text) == 1 {
		if n, err := strconv.ParseInt(text[0], 10, 64); err == nil {
			w.length = n
		}
	}
	if !w.timed {
		_ = w.SetWriteDeadline(time.Time{}) // there may be one of the last answer
	}
	w.memory = buffers.Get().(*[maxRequest]byte)
	w.out = appendStatus(w.memory[:0], status)
	w.out = appendFields(w.out, w.header, withoutBody[status])
	w.out = appendDate(w.out)
	w.last = len(w.header["Connection"]) > 0
	if w.length >= 0 || !w.hasBody {
		w.endHeader("\r\n")
	}
}

// endHeader announces that the connection will be closed, unless the handler has done so, and appends the rest of the header.
func (w *response) endHeader(rest string) {
	if !w.last && (w.conn.request.Close || w.conn.server.stopping.Load()) {
		w.last = true
		w.out = append(w.out, "Connection: close\r\n"...)
	}
	w.out = append(w.out, rest...)
}

// Write writes a part of the body.
func (w *response) Write(p []byte) (int, error) {
	if w.hijacked {
		return 0, http.ErrHijacked
	}
	w.WriteHeader(http.StatusOK)
	if len(p) == 0 {
		return 0, nil // also where no body is allowed
	}
	w.written += int64(len(p))
	switch {
	case withoutBody[w.status] != nil:
		return 0, http.ErrBodyNotAllowed
	case w.length >= 0 && w.written > w.length:
		return 0, http.ErrContentLength
	case !w.hasBody:
		return len(p), nil
	case w.length >= 0:
		return w.send(p)
	case w.chunks == nil && len(w.buffered)+len(p) <= maxBuffered:
		w.buffered = append(w.buffered, p...)
		return len(p), nil
	}
	if err := w.beginChunks(); err != nil {
		return 0, err
	}
	return w.chunks.Write(p)
}

// beginChunks ends the header of a body whose length stays unknown, and writes what was buffered of it.
func (w *response) beginChunks() error {
	if w.length >= 0 || !w.hasBody || w.chunks != nil {
		return nil
	}
	w.endHeader("Transfer-Encoding: chunked\r\n\r\n")
	w.chunks = httputil.NewChunkedWriter(writer(w.send))
	_, err := w.chunks.Write(w.buffered)
	return err
}

type writer func(p []byte) (int, error)

func (w writer) Write(p []byte) (int, error) { return w(p) }

// send writes p, or keeps it for the next write if there is room.
func (w *response) send(p []byte) (int, error) {
	waiting := len(w.out)
	if waiting+len(p) <= maxRequest {
		w.out = append(w.out, p...)
		return len(p), nil
	}
	n, err := w.conn.writeBoth(w.out, p)
	w.out = w.out[:0]
	w.failed = w.failed || err != nil
	return max(0, n-waiting), err
}

// FlushError writes what waits.
func (w *response) FlushError() error {
	w.WriteHeader(http.StatusOK)
	if err := w.beginChunks(); err != nil {
		return err
	}
	return w.flush()
}

// flush writes what waits, and releases its memory: a client may need hours to read the rest of its answer.
func (w *response) flush() error {
	var err error
	if len(w.out) > 0 {
		_, err = w.conn.Write(w.out)
		w.failed = w.failed || err != nil
	}
	w.release()
	return err
}

func (w *response) release() {
	w.out = nil
	if w.memory != nil {
		buffers.Put(w.memory)
		w.memory = nil
	}
}

// writeBoth writes a header and the start of its body with one system call. TLS has no vectored write, so there they are joined if small.
func (c *conn) writeBoth(header, body []byte) (int, error) {
	if c.tls != nil && len(header) > 0 && len(header)+len(body) <= pieceSize {
		piece := pieces.Get().(*[pieceSize]byte)
		defer pieces.Put(piece)
		return c.Write(append(append(piece[:0], header...), body...))
	}
	if len(header) == 0 {
		return c.Write(body)
	}
	n, err := (&net.Buffers{header, body}).WriteTo(c.Conn)
	return int(n), err
}

const pieceSize = 32 << 10

// pieces has the buffers through which a body is copied if the connection cannot read it itself.
var pieces = sync.Pool{New: func() any { return new([pieceSize]byte) }}

// ReadFrom writes src. The connection may be able to do that without copying it.
func (w *response) ReadFrom(src io.Reader) (int64, error) {
	w.WriteHeader(http.StatusOK)
	to, ok := w.conn.Conn.(io.ReaderFrom)
	if !ok || w.length < 0 || !w.hasBody {
		piece := pieces.Get().(*[pieceSize]byte)
		defer pieces.Put(piece)
		return io.CopyBuffer(writer(w.Write), src, piece[:])
	}
	if err := w.flush(); err != nil {
		return 0, err
	}
	n, err := to.ReadFrom(src)
	w.written += n
	return n, err
}

// finish writes what is left. It returns false if the connection cannot be used for another request.
func (w *response) finish() bool {
	w.WriteHeader(http.StatusOK)
	switch {
	case w.length >= 0 || !w.hasBody:
	case w.chunks != nil:
		_ = w.chunks.Close() // flush reports the error
		w.out = append(w.out, "\r\n"...)
	default:
		w.out = strconv.AppendInt(append(w.out, "Content-Length: "...), int64(len(w.buffered)), 10)
		w.out = append(w.out, "\r\n"...)
		w.endHeader("\r\n")
		w.out = append(w.out, w.buffered...)
	}
	err := w.flush()
	return err == nil && !w.failed && !w.last && (!w.hasBody || w.length < 0 || w.written == w.length)
}

// SetWriteDeadline sets the time by which the client must have taken what is written from now on.
func (w *response) SetWriteDeadline(t time.Time) error {
	w.timed = true
	return w.conn.writes.move(t, w.conn.SetWriteDeadline)
}

// SetReadDeadline does nothing, because a plain request has no body.
func (w *response) SetReadDeadline(time.Time) error { return nil }

// Hijack gives the connection to the handler.
func (w *response) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	w.hijacked = true
	w.release()
	w.ctx.unwatch()
	c := w.conn
	c.Unread(c.rest)
	r := bufio.NewReader(c.Conn)
	_, _ = r.Peek(len(c.rest)) // cannot fail, because they were read
	return c.Conn, bufio.NewReadWriter(r, bufio.NewWriter(c.Conn)), c.SetDeadline(time.Time{})
}
