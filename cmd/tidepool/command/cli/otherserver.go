package cli

import (
	"context"
	"fmt"
	"net"
	"net/http"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/config"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/about"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/guard"
)

// otherServerError means that a change was not sent, because the admin listener may be another server's.
type otherServerError struct{ error }

// expectServerOf makes changes fail if the admin listener belongs to a server that the configuration file does not describe. A second
// server's file may name the same admin address as the first one's, or none, as long as that server is stopped.
func (t *AdminClient) expectServerOf(cfg config.Loaded) {
	file, admin := cfg.Origin("listen").File, cfg.Origin("admin")
	if file == "" || admin.Flag != "" || admin.Variable != "" {
		return
	}
	t.doubt = func(ctx context.Context) error {
		var running about.Listener
		_, err := AdminAt(t.URL).Call(ctx, http.MethodGet, guard.ListenerPath, nil, &running)
		if err != nil || !areOtherListeners(string(cfg.Listen), running.Listen) {
			return nil // the change itself reports a server that is down
		}
		return fmt.Errorf("the server at %s listens on %s, but %s describes one on %s: start that server, or specify its admin listener with "+
			"--server URL", t.URL, running.Listen, file, cfg.Listen)
	}
}

// areOtherListeners reports whether a configured address is evidently not that of a running listener.
func areOtherListeners(configured, running string) bool {
	host, port, _ := net.SplitHostPort(configured)
	runningHost, runningPort, err := net.SplitHostPort(running)
	if err != nil || port == "0" {
		return false
	}
	ip, runningIP := net.ParseIP(host), net.ParseIP(runningHost)
	return port != runningPort || ip != nil && !ip.IsUnspecified() && !runningIP.IsUnspecified() && !ip.Equal(runningIP)
}
