package reports

import (
	"errors"
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature"
	"github.com/tidepool-oci/tidepool/proxy"
)

// TestClientsThatStoppedPulling checks which clients are named, also after a restart: those that pulled regularly and do not any more,
// and those that were refused and did not come back.
func TestClientsThatStoppedPulling(t *testing.T) {
	now := time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)
	s, _ := newSeenClients(nil)
	pull := func(client string, status int, err error, header ...string) {
		req := &http.Request{RemoteAddr: client + ":1234", Header: http.Header{}}
		for _, name := range header {
			req.Header.Set(name, "x")
		}
		x := proxy.Exchange{Method: http.MethodGet, Ref: content.Ref{Kind: content.KindManifest}, Client: client, Status: status, Err: err, Request: req}
		s.add(&feature.Use{Exchange: x, At: now})
	}
	check := func(want ...string) {
		t.Helper()
		var got []string
		for _, c := range s.report().missing(now) {
			got = append(got, c.Client)
		}
		if len(got) != len(want) || len(got) > 0 && got[0] != want[0] {
			t.Errorf("%q are missing, want %q", got, want)
		}
	}
	for range regularDays {
		pull("10.0.0.1", http.StatusOK, nil)
		pull("10.0.0.1", http.StatusOK, nil)
		now = now.Add(24 * time.Hour)
	}
	pull("10.0.0.2", http.StatusOK, nil) // not regularly
	pull("10.0.0.9", http.StatusOK, nil, "X-Forwarded-For")
	check()
	now = now.Add(awayAfter)
	check("10.0.0.1")
	s, err := newSeenClients(s.written())
	if err != nil {
		t.Fatal(err)
	}
	check("10.0.0.1")
	pull("10.0.0.1", http.StatusOK, nil)
	pull("10.0.0.3", http.StatusTooManyRequests, errors.New("the limit is reached"))
	check()
	now = now.Add(2 * elsewhereAfter)
	check("10.0.0.3")
	pull("10.0.0.3", http.StatusOK, nil)
	check()
	for i := range maxSeenClients + 5 {
		pull(fmt.Sprintf("10.1.%d.%d", i/250, i%250), http.StatusOK, nil)
	}
	if n := len(s.all); n > maxSeenClients || n < maxSeenClients/2 {
		t.Errorf("%d clients are remembered", n)
	}
}

func TestClientsOfMembers(t *testing.T) {
	now := time.Date(2026, 3, 10, 12, 0, 0, 0, time.UTC)
	all := memberClients{Clients: map[string]seenClient{"10.0.0.1": {Days: 5, Last: now.Add(-9 * 24 * time.Hour)}, "10.0.0.2": {Days: 5, Last: now.Add(-9 * 24 * time.Hour)}}}
	all.add(memberClients{Clients: map[string]seenClient{"10.0.0.1": {Days: 1, Last: now}}, Hidden: 2})
	if list := all.missing(now); len(list) != 1 || list[0].Client != "10.0.0.2" || all.Hidden != 2 {
		t.Errorf("%+v", list)
	}
}
