package workloads

import (
	"crypto/tls"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/iotest"
	"testing/synctest"
)

// Failures without a status.
const (
	refused = -iota - 1
	cutOff
	untrusted
)

// flakyServer has two pages of pods, and fails the second with each of its statuses first.
type flakyServer struct {
	statuses   []int
	firstPages int
}

func (s *flakyServer) RoundTrip(req *http.Request) (*http.Response, error) {
	const page = `{"apiVersion": "v1", "metadata": {"continue": %q}, "items": [{"spec": {"containers": [{"image": %q}]}}]}`
	w := httptest.NewRecorder()
	switch {
	case req.URL.Query().Get("continue") == "":
		s.firstPages++
		fmt.Fprintf(w, page, "next", "one")
	case len(s.statuses) > 0 && s.statuses[0] < 0:
		failure := s.statuses[0]
		s.statuses = s.statuses[1:]
		if failure != cutOff {
			return nil, map[int]error{refused: syscall.ECONNREFUSED, untrusted: &tls.CertificateVerificationError{Err: io.EOF}}[failure]
		}
		body := io.MultiReader(strings.NewReader(page[:10]), iotest.ErrReader(syscall.ECONNRESET))
		return &http.Response{StatusCode: http.StatusOK, Body: io.NopCloser(body)}, nil
	case len(s.statuses) > 0:
		w.Header().Set("Retry-After", "5")
		w.WriteHeader(s.statuses[0])
		s.statuses = s.statuses[1:]
	default:
		fmt.Fprintf(w, page, "", "two")
	}
	return w.Result(), nil
}

func TestListingIsRetried(t *testing.T) {
	for _, x := range []struct {
		statuses           []int
		firstPages, images int
	}{
		{[]int{429, 503, 429}, 1, 2},
		{[]int{410, 429}, 2, 2},
		{[]int{cutOff, refused, refused, 503}, 1, 2},
		{[]int{403}, 1, 1},
		{[]int{200}, 1, 1}, // an empty document
		{[]int{untrusted}, 1, 1},
		{slices.Repeat([]int{refused}, 50), 1, 1},
		{slices.Repeat([]int{410}, 50), maxListings, 1},
		{slices.Repeat([]int{429}, 50), 1, 1},
	} {
		synctest.Test(t, func(t *testing.T) {
			flaky := &flakyServer{statuses: x.statuses}
			s := apiServer{"https://api.test", os.DevNull, &http.Client{Transport: flaky}}
			var v Inventory
			err := s.list(t.Context(), &v, "api/v1/pods")
			if len(v.Images()) != x.images || flaky.firstPages != x.firstPages || (err == nil) != (x.images == 2) {
				t.Errorf("got %q and %v after %d first pages, want %+v", v.Images(), err, flaky.firstPages, x)
			}
		})
	}
}
