package feature

import (
	"context"
	"net"
	"net/http"
	"sync/atomic"
)

// TestHook lets tests outside package server reach into a server.
type TestHook struct {
	Features []New         // the test's features, which come before the server's own
	Resolver *net.Resolver // for the registries' names

	// The server sets the rest when it starts.
	Host     *Host
	Routes   func() *Routes              // of the configuration in force
	Clients  *http.Server                // serves clients without the fast path
	Draining *atomic.Bool                // makes /readyz fail
	Serves   func(context.Context) error // the check of systemd's watchdog
}
