package upstream_test

import (
	"context"
	"net"
	"net/http"
	"testing"
	"testing/synctest"

	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// inVirtualTime runs a subtest in which the pauses between retries cost nothing.
func inVirtualTime(t *testing.T, name string, test func(t *testing.T)) {
	t.Helper()
	t.Run(name, func(t *testing.T) { synctest.Test(t, test) })
}

// rawInMemory serves h as the only host of a network in memory, and returns that network's dialer.
func rawInMemory(t *testing.T, addr string, h http.HandlerFunc) func(ctx context.Context, network, addr string) (net.Conn, error) {
	t.Helper()
	network := new(origintest.Net)
	listener, err := network.Listen(addr)
	if err != nil {
		t.Fatal(err)
	}
	server := &http.Server{Handler: h}
	go server.Serve(listener)
	t.Cleanup(func() { server.Close() })
	return network.DialContext
}
