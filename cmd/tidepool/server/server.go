// Package server connects the packages of tidepool by a configuration, and serves clients, operators and monitoring.
package server

import (
	"context"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/bucket"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/config"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/internal/shared"
	"github.com/tidepool-oci/tidepool/metrics"
	"github.com/tidepool-oci/tidepool/proxy"
	"github.com/tidepool-oci/tidepool/proxy/access"
	"github.com/tidepool-oci/tidepool/proxy/admin"
	"github.com/tidepool-oci/tidepool/proxy/plain"
	"github.com/tidepool-oci/tidepool/proxy/upstream"
)

// Environment replaces parts of the machine in the demo and in tests. The zero value is the machine itself.
type Environment struct {
	Listen func(network, addr string) (net.Listener, error)
	Dial   func(ctx context.Context, network, addr string) (net.Conn, error)
	FS     cache.FS
	Now    func() time.Time

	Dropped func() uint64 // number of log lines that were lost; nil: no line can be lost

	Build admin.Build // version of this program

	LogLevel admin.LogLevel // of the log; nil: it cannot be changed, and changes are ignored
}

// complete returns w with the machine's own parts in place of missing ones.
func (w Environment) complete(ctx context.Context) Environment {
	if w.Listen == nil {
		w.Listen = func(network, addr string) (net.Listener, error) { return proxy.Listen(ctx, network, addr) }
	}
	if w.Now == nil {
		w.Now = time.Now
	}
	if w.Dropped == nil {
		w.Dropped = func() uint64 { return 0 }
	}
	if w.LogLevel == nil {
		w.LogLevel = new(zap.NewAtomicLevel())
	}
	return w
}

// ConfigError means that something that the configuration names cannot be used, such as a file. Nothing was started.
type ConfigError struct{ error }

func (e ConfigError) Unwrap() error { return e.error }

// Server is a running tidepool. Whoever started it must stop it.
type Server struct {
	// The addresses of the listeners for clients, operators and monitoring. One that is off has no address.
	Addr, AdminAddr, MetricsAddr net.Addr

	id          string // in Via headers; unique, because one tidepool may be the upstream of another
	environment Environment
	cfg         config.Config         // of the start; what can change since is in live
	live        atomic.Pointer[live]  // what the configuration in force has made
	reloading   sync.Mutex            // held during a reload
	refused     atomic.Pointer[error] // why the last changed configuration is not used; nil: it is
	retired     sync.WaitGroup        // clients of upstreams of earlier configurations
	log         *zap.Logger
	store       *cache.Cache
	bucket      *bucket.Bucket // nil: what is pushed here is on the disk
	cached      *bucket.Cached // nil: what registries have sent is not in the bucket
	lists       *shared.Lists  // which all members have
	features    features
	pushed      *proxy.RecentPushes
	asked       *upstream.Counters
	numbers     *metrics.Metrics
	failures    failures
	tls         *access.ListenerTLS // nil: clients use plain http
	audit       *auditLog           // nil: there is none
	tunnels     *proxy.Tunnels      // nil: clients cannot use this server as their HTTP proxy
	forwardCA   *access.End         // of the authority of tunnels
	clients     *http.Server
	plain       *plain.Server // serves the plain requests of clients, and ends clients too
	admin       *http.Server
	metrics     *http.Server
	servers     sync.WaitGroup
	serveErrors chan error // errors of listeners that ended by themselves
	draining    atomic.Bool
	saved       *metrics.Saved
	seen        *seenClients
	began       startSnapshot
	ends        context.Context    // ends when the server stops
	stopWork    context.CancelFunc // ends it: no more images are fetched ahead of time
	written     sync.WaitGroup     // goroutines that save state files
	write       context.CancelFunc // makes them save their files for the last time
	cluster     *clusterNode       // nil: this server is not in a cluster
	activated   chan struct{}      // closed when clients' requests can be answered
	secret      string             // marks the watchdog's own requests

	answers sync.WaitGroup // running requests of clients
	mu      sync.Mutex     // guards closed
	closed  bool           // new requests are refused
}
