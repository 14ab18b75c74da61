//go:build linux

package main

import (
	"context"
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
)

func TestLinkCountsHandshakesAndRequests(t *testing.T) {
	if _, err := os.Stat("/dev/net/tun"); err != nil {
		testenv.Lacks(t, "the link needs a TUN device: %v", err)
	}
	if !testenv.InNetwork(t) {
		return
	}
	const roundTrip = 100 * time.Millisecond
	h, err := startHub(options{roundTrip: roundTrip, megabits: 100, congestion: "reno", isHTTP1: true})
	if err != nil {
		t.Fatal(err)
	}
	defer h.close()
	transport := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: h.ca.Pool()},
		DialContext: func(ctx context.Context, network, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, network, addresses[registryHost].String()+":443")
		}}
	defer transport.CloseIdleConnections()
	began := time.Now()
	for range 2 {
		res, err := (&http.Client{Transport: transport}).Get("https://" + registryHost + "/v2/")
		if err != nil {
			t.Fatal(err)
		}
		_, _ = io.Copy(io.Discard, res.Body)
		_ = res.Body.Close()
	}
	if took := time.Since(began); took < 4*roundTrip {
		t.Errorf("two handshakes and two requests took only %v", took)
	}
	var got []int
	for _, a := range h.arrived() {
		got = append(got, a.roundTrip)
	}
	if _, bytes := h.link.counts(); !slices.Equal(got, []int{3, 4}) || bytes < 1000 {
		t.Errorf("the requests completed the round trips %v with %d bytes, want 3 and 4", got, bytes)
	}
}
