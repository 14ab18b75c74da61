package trace

import (
	"context"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"
)

func TestBatchIsRetriedWithinTheTimeLimit(t *testing.T) {
	const lost = "spans are lost"
	for _, c := range []struct {
		name             string
		statuses         []int // the last one repeats
		retryAfter, body string
		seconds          []int // of the attempts
		log              string
	}{
		{"throttled", []int{429, 200}, "7", "", []int{0, 7}, ""},
		{"until a date", []int{503, 200}, "Sat, 01 Jan 2000 00:00:15 GMT", "", []int{0, 10}, ""}, // the batch leaves after 5 s
		{"unavailable", []int{502, 504, 503}, "", "", []int{0, 1, 3, 7, 15}, lost},
		{"throttled for too long", []int{429}, "60", "", []int{0}, lost},
		{"rejected", []int{400}, "1", "", []int{0}, lost},
		{"partial success", []int{200}, "", "\x0a\x07\x08\x01\x12\x03old", []int{0}, "only in part"},
		{"empty partial success", []int{200}, "", "\x0a\x00", []int{0}, ""},
		{"JSON response", []int{200}, "", `{"partialSuccess": {}}`, []int{0}, ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				core, logs := observer.New(zap.WarnLevel)
				var first time.Time
				var seconds []int
				r := New(Options{Share: 1, Log: zap.New(core), Post: func(context.Context, []byte) (*http.Response, error) {
					status := c.statuses[min(len(seconds), len(c.statuses)-1)]
					if first.IsZero() {
						first = time.Now()
					}
					seconds = append(seconds, int(time.Since(first).Seconds()))
					return &http.Response{StatusCode: status, Header: http.Header{"Retry-After": {c.retryAfter}},
						Body: io.NopCloser(strings.NewReader(c.body))}, nil
				}})
				_, span := r.Start(request("Accept", ""), "GET")
				span.End()
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				r.Run(ctx)
				if !slices.Equal(seconds, c.seconds) {
					t.Errorf("got attempts after %v s, want %v", seconds, c.seconds)
				}
				if c.log == "" && logs.Len() > 0 || c.log != "" && logs.FilterMessageSnippet(c.log).Len() != 1 {
					t.Errorf("got the log %v, want %q", logs.All(), c.log)
				}
			})
		})
	}
}
