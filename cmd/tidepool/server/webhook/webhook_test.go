package webhook

import (
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"
)

// receiver responds with its status. With 0, its port is closed.
type receiver struct{ status atomic.Int32 }

func (r *receiver) RoundTrip(*http.Request) (*http.Response, error) {
	status := int(r.status.Load())
	if status == 0 {
		return nil, syscall.ECONNREFUSED
	}
	return &http.Response{StatusCode: status, Status: http.StatusText(status), Body: http.NoBody}, nil
}

func TestFirstFailureIsLoggedAndReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		core, logs := observer.New(zap.WarnLevel)
		r := new(receiver)
		s := New("a", []Target{{URL: "http://hooks.test/secret"}}, r, zap.New(core))
		go s.Run(t.Context())
		s.Send(Event{Type: "image.held"})
		synctest.Wait()
		if err := s.Failures()[0]; logs.Len() != 1 || err == nil || strings.Contains(err.Error(), "secret") {
			t.Errorf("after one attempt, the log has %d lines and the failure is %v; want one, and an error without the URL", logs.Len(), err)
		}
		if fields := fmt.Sprint(logs.All()[0].ContextMap()); strings.Contains(fields, "secret") || !strings.Contains(fields, "hooks.test") {
			t.Errorf("the log has %s, want the host without the URL's path", fields)
		}
		r.status.Store(http.StatusUnauthorized)
		time.Sleep(time.Minute)
		if err := s.Failures()[0]; logs.Len() != 1 || err == nil || !strings.Contains(err.Error(), "Unauthorized") {
			t.Errorf("after retries, the log has %d lines and the failure is %v; want one, and the last response", logs.Len(), err)
		}
		r.status.Store(http.StatusAccepted)
		time.Sleep(time.Hour)
		if err := s.Failures()[0]; err != nil {
			t.Errorf("after the delivery, the failure is %v, want none", err)
		}
	})
}
