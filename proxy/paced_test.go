package proxy

import (
	"errors"
	"io"
	"net/http"
	"os"
	"testing"
	"testing/synctest"
	"time"
)

// slowStream takes so many bytes per second, and fails after its deadline, as an HTTP/2 stream does.
type slowStream struct {
	http.ResponseWriter
	rate     int
	deadline time.Time
}

func (s *slowStream) SetWriteDeadline(t time.Time) error {
	s.deadline = t
	return nil
}

func (s *slowStream) Write(p []byte) (int, error) {
	time.Sleep(time.Duration(len(p)) * time.Second / time.Duration(s.rate))
	if time.Now().After(s.deadline) {
		return 0, os.ErrDeadlineExceeded
	}
	return len(p), nil
}

type zeros struct{}

func (zeros) Read(p []byte) (int, error) { return len(p), nil }

func TestLargeChunkIsCutOffOnlyBelowTheMinimumRate(t *testing.T) {
	for rate, isCutOff := range map[int]bool{100_000: false, minRate: false, minRate / 2: true} {
		synctest.Test(t, func(t *testing.T) {
			a := &response{w: &slowStream{rate: rate}, headerSent: true}
			if err := a.SetWriteDeadline(time.Now().Add(grace)); err != nil {
				t.Fatal(err)
			}
			if n, err := a.ReadFrom(io.LimitReader(zeros{}, 16<<20)); (err != nil) != isCutOff {
				t.Errorf("at %d bytes per second, %d bytes are sent, and the error is %v", rate, n, err)
			}
		})
	}
}

func TestMissedDeadlineIsRenewedOnlyWithinABatch(t *testing.T) {
	c, client := connectedPair(t)
	go func() { _, _ = io.Copy(io.Discard, client) }() // until it is closed
	for _, isInBatch := range []bool{true, false} {
		if isInBatch {
			c.renewDeadlines()
		}
		if err := c.SetWriteDeadline(time.Now().Add(-time.Second)); err != nil {
			t.Fatal(err)
		}
		if _, err := c.Write(make([]byte, 1<<20)); errors.Is(err, os.ErrDeadlineExceeded) == isInBatch {
			t.Errorf("in a batch: %t; the error is %v", isInBatch, err)
		}
		c.endBatch()
	}
}
