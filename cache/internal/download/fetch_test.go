package download

import (
	"bytes"
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"github.com/tidepool-oci/tidepool/cache/internal/disk"
)

// TestReadAhead checks that all bytes are read in order.
func TestReadAhead(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	blob := make([]byte, 5*ReadSize+77)
	for i := range blob {
		blob[i] = byte(random.Uint32())
	}
	broken := errors.New("broken")
	for range 20 {
		end, wantErr := random.IntN(len(blob)), io.EOF
		src := io.Reader(bytes.NewReader(blob[:end]))
		if random.IntN(2) == 0 {
			src, wantErr = io.MultiReader(src, iotest.ErrReader(broken)), broken
		}
		if random.IntN(2) == 0 {
			src = iotest.DataErrReader(src)
		}
		a := &response{Off: random.Int64N(ReadSize), Body: io.NopCloser(src), cancel: func() {}}
		a.startReadAhead()
		var got []byte
		var err error
		for err == nil {
			var p []byte
			p, err = a.next()
			got = append(got, p...)
		}
		if !bytes.Equal(got, blob[:end]) || !errors.Is(err, wantErr) {
			t.Fatalf("got %d bytes and %v, want %d and %v", len(got), err, end, wantErr)
		}
		if err := a.Close(); err != nil {
			t.Fatal(err)
		}
	}
}

// bodyOf is a body that sends nothing until its request ends. It fails the test if it is read after Close.
type bodyOf struct {
	request context.Context
	closed  chan struct{}
	t       *testing.T
}

func (b bodyOf) Read([]byte) (int, error) {
	<-b.request.Done()
	select {
	case <-b.closed:
		b.t.Error("read after Close")
	default:
	}
	return 0, b.request.Err()
}

func (b bodyOf) Close() error { close(b.closed); return nil }

// TestReadAheadClose checks that Close ends a request that sends nothing, and closes the body when nothing reads it.
func TestReadAheadClose(t *testing.T) {
	request, cancel := context.WithCancel(t.Context())
	a := &response{Body: bodyOf{request, make(chan struct{}), t}, cancel: cancel}
	a.startReadAhead()
	if err := a.Close(); err != nil {
		t.Fatal(err)
	}
}

// trickle returns the given number of bytes for each read, after a delay.
type trickle struct {
	reads []int
	after time.Duration
}

func (s *trickle) Read(p []byte) (int, error) {
	if len(s.reads) == 0 {
		return 0, io.ErrUnexpectedEOF
	}
	time.Sleep(s.after)
	n := min(s.reads[0], len(p))
	s.reads = s.reads[1:]
	return n, nil
}

// TestReadTogether checks that data that is already available is read in one batch, up to a piece. Slow data and the
// first bytes are not delayed. No data is lost if there is an error.
func TestReadTogether(t *testing.T) {
	records := slices.Repeat([]int{tlsRecord}, 20)
	for name, x := range map[string]struct {
		src  trickle
		many bool
		room int
		want []int
	}{
		"fast":          {trickle{reads: records}, true, ReadSize, []int{disk.PieceSize, disk.PieceSize, 4 * tlsRecord}},
		"the first":     {trickle{reads: records[:2]}, false, ReadSize, []int{tlsRecord, tlsRecord}},
		"slow":          {trickle{records[:3], 2 * bufferedReadTime}, true, ReadSize, []int{tlsRecord, tlsRecord, tlsRecord}},
		"a short one":   {trickle{reads: []int{tlsRecord, 700, tlsRecord}}, true, ReadSize, []int{tlsRecord + 700, tlsRecord}},
		"no more room":  {trickle{reads: records[:3]}, true, tlsRecord + 5, []int{tlsRecord + 5, tlsRecord}},
		"nothing there": {trickle{}, true, ReadSize, nil},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var got []int
				buf := make([]byte, x.room)
				for {
					n, err := fill(&x.src, buf, x.many)
					if n > 0 {
						got = append(got, n)
					}
					if err == io.ErrUnexpectedEOF {
						break
					}
				}
				if !slices.Equal(got, x.want) {
					t.Errorf("came in %v, want %v", got, x.want)
				}
			})
		})
	}
}
