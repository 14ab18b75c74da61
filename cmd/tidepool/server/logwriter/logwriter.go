// Package logwriter writes the lines of a log without delaying the program.
package logwriter

import (
	"bytes"
	"io"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
)

const (
	// maxWaiting is how many bytes of lines may wait: ten thousand requests. That is half a second at the highest rate,
	// and a minute at usual ones.
	maxWaiting = 4 << 20
	// maxIdle is the size of the buffer that is kept after a burst. During one, lines of a millisecond may need more.
	maxIdle = 64 << 10
	// gather is how long the first line waits for others, because waking a goroutine costs more than writing a line.
	gather = 2 * time.Millisecond
	// A pipe takes up to pipePiece bytes at once (PIPE_BUF), so that lines of several programs do not mix. A file takes
	// any number, and few large pieces cost less.
	pipePiece = 4 << 10
	filePiece = 64 << 10
	// sinkPatience is how long Close waits without progress, so that a stopped terminal does not keep the process
	// alive.
	sinkPatience = 5 * time.Second
)

// Writer writes lines to a file, pipe or terminal that may be slow or stuck, without delaying the caller. Waiting lines
// are limited; more are dropped and counted, and a line reports how many. One goroutine writes; Close waits for it.
type Writer struct {
	out    io.Writer
	piece  int                         // is written at once, in bytes
	notice func(dropped uint64) []byte // the line that tells of dropped ones
	end    chan struct{}               // closed when no more lines come
	done   chan struct{}               // closed when the last one is written

	dropped atomic.Uint64 // lines, since the start
	written atomic.Uint64 // pieces: whether there is progress

	mu      sync.Mutex // guards all below
	news    sync.Cond  // of lines, or of closed
	lines   []byte     // that wait
	untold  uint64     // lines that were dropped and not reported yet
	closing bool
}

// New returns a Writer to out. notice returns the line that reports dropped ones, or nothing.
func New(out io.Writer, notice func(dropped uint64) []byte) *Writer {
	s := &Writer{out: out, piece: pipePiece, notice: notice, end: make(chan struct{}), done: make(chan struct{})}
	if f, ok := out.(*os.File); ok {
		if info, err := f.Stat(); err == nil && info.Mode().IsRegular() {
			s.piece = filePiece
		}
	}
	s.news.L = &s.mu
	go s.run()
	return s
}

// Write takes one line. It never waits and never fails.
func (s *Writer) Write(line []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closing || len(s.lines)+len(line) > maxWaiting {
		s.untold++
		s.dropped.Add(1)
		return len(line), nil
	}
	s.lines = append(s.lines, line...)
	s.news.Signal()
	return len(line), nil
}

// Sync makes a Writer a zapcore.WriteSyncer. It does nothing.
func (s *Writer) Sync() error { return nil }

// Dropped returns the number of lines that were lost since the start.
func (s *Writer) Dropped() uint64 { return s.dropped.Load() }

// Close writes the waiting lines, and gives up if nothing takes them. It must be called once.
func (s *Writer) Close() {
	s.mu.Lock()
	s.closing = true
	close(s.end)
	s.news.Signal()
	s.mu.Unlock()
	tick := time.NewTicker(sinkPatience)
	defer tick.Stop()
	for before := s.written.Load(); ; {
		select {
		case <-s.done:
			return
		case <-tick.C:
			now := s.written.Load()
			if now == before {
				return
			}
			before = now
		}
	}
}

func (s *Writer) run() {
	defer close(s.done)
	var lines []byte
	for ok := true; ok; {
		s.await()
		var untold uint64
		lines, untold, ok = s.take(lines[:0])
		s.put(content.Escape(lines)) // zap leaves most control characters in the texts of clients
		s.report(untold)             // after lines that waited longer than those which found no room
	}
}

// await waits until there are lines and gather has passed, or until Close.
func (s *Writer) await() {
	s.mu.Lock()
	for len(s.lines) == 0 && !s.closing {
		s.news.Wait()
	}
	s.mu.Unlock()
	select {
	case <-time.After(gather):
	case <-s.end:
	}
}

// take returns the waiting lines and the number of unreported ones, and reuses room for new lines. ok is false for the
// last ones.
func (s *Writer) take(room []byte) (lines []byte, untold uint64, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if cap(room) > maxIdle && len(s.lines) < cap(room)/8 {
		room = nil
	}
	lines, s.lines = s.lines, room
	return lines, s.untold, !s.closing
}

// put writes lines in pieces that end with a line if possible. It does not repeat failed writes, because a full disk
// would then fill the memory.
func (s *Writer) put(lines []byte) {
	for len(lines) > 0 {
		piece := lines[:min(len(lines), s.piece)]
		if end := bytes.LastIndexByte(piece, '\n'); end >= 0 {
			piece = piece[:end+1]
		}
		lines = lines[len(piece):]
		if n, err := s.out.Write(piece); err != nil {
			s.lose(uint64(bytes.Count(piece[n:], []byte{'\n'})))
		}
		s.written.Add(1)
	}
}

// report writes the line about n dropped ones. If that fails, a later line reports them too.
func (s *Writer) report(n uint64) {
	if n == 0 {
		return
	}
	if line := s.notice(n); len(line) > 0 {
		_, err := s.out.Write(line)
		s.written.Add(1)
		if err != nil {
			return
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.untold -= n
}

func (s *Writer) lose(n uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.untold += n
	s.dropped.Add(n)
}
