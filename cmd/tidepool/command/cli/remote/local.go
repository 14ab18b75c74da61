package remote

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"slices"
	"strings"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/cli"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/config"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/about"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/guard"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/names"
)

// LocalServer is where this host's server is.
type LocalServer struct {
	config.Loaded // with the addresses that the running server has, which may come from the flags of serve

	// Mismatch is set if something other than this host's server responds at that address.
	Mismatch error
	// IsExpected says that this host has a server, which is running or which the configuration file may describe.
	IsExpected bool
}

// FindLocal finds this host's server. An address in --listen or $TIDEPOOL_LISTEN is taken as it is. Otherwise it asks the admin
// listener, because the configuration file lacks the server's flags.
func FindLocal(ctx context.Context, cfg config.Loaded) LocalServer {
	origin := cfg.Origin("listen")
	if origin.Flag != "" || origin.Variable != "" {
		return LocalServer{Loaded: cfg}
	}
	var running about.Listener
	if cfg.Admin != config.Off {
		running = askListener(ctx, cli.LocalAdmin(cfg.Config))
	}
	actual, isHere := listeningHere(ctx, cfg, running)
	if isHere && (origin.File == "" || listenerURL(actual.Config) == listenerURL(cfg.Config)) {
		return LocalServer{Loaded: actual}
	}
	there := identify(ctx, listenerURL(cfg.Config))
	isRunning := len(running.IDs) > 0
	// A file may describe a second server, even one that is down. So its address stands, unless another product responds there.
	fileStands := origin.File != "" && (there.isTidepool || there.status == 0)
	isOurs := there.is(running) || there.isTidepool && !isRunning
	if fileStands || isOurs {
		return LocalServer{Loaded: cfg}
	}
	if !isRunning {
		actual, isHere = namedByEnvironment(ctx, cfg)
	}
	if isHere {
		return LocalServer{Loaded: actual}
	}
	isDescribed := origin.File != "" || cfg.Origin("admin").File != "" || cli.LacksFile(cfg)
	local := LocalServer{Loaded: cfg, IsExpected: isRunning || isDescribed}
	switch {
	case there.status != 0 && isRunning:
		local.Mismatch = fmt.Errorf("the server at %s is not the one whose admin listener is at %s", listenerURL(cfg.Config), cfg.Admin)
	case there.status != 0:
		local.Mismatch = fmt.Errorf("the server at %s is not tidepool", listenerURL(cfg.Config))
	}
	return local
}

// namedByEnvironment returns the configuration with the addresses of the server in $TIDEPOOL_SERVER, if that runs on this host.
func namedByEnvironment(ctx context.Context, cfg config.Loaded) (_ config.Loaded, isHere bool) {
	address := strings.TrimSuffix(strings.TrimPrefix(os.Getenv("TIDEPOOL_SERVER"), "http://"), "/")
	if !isOwnAddress(address) || cfg.Origin("admin").Flag != "" {
		return cfg, false
	}
	cfg.Admin = config.Address(address)
	return listeningHere(ctx, cfg, askListener(ctx, cli.LocalAdmin(cfg.Config)))
}

// askListener asks an admin listener where its server listens, without a token. The result is empty if it is down, older, or not tidepool's.
func askListener(ctx context.Context, t *cli.AdminClient) (doc about.Listener) {
	if _, err := cli.AdminAt(t.URL).Call(ctx, http.MethodGet, guard.ListenerPath, nil, &doc); err != nil {
		return about.Listener{}
	}
	return doc
}

// listeningHere returns the configuration with a running server's client listener, and whether that server responds there. If its admin
// listener is a tunnel or a container's published port, the same address on this host may be anybody's.
func listeningHere(ctx context.Context, cfg config.Loaded, running about.Listener) (_ config.Loaded, isHere bool) {
	cfg.Listen = config.Address(running.Listen)
	cfg.Access.TLSCert = cmp.Or(cfg.Access.TLSCert, running.TLSCert)
	return cfg, isOwnAddress(server.Reachable(running.Listen)) && identify(ctx, listenerURL(cfg.Config)).is(running)
}

func listenerURL(cfg config.Config) string {
	return feature.Scheme(cfg) + "://" + server.Reachable(string(cfg.Listen))
}

// isOwnAddress reports whether HOST:PORT is on this host.
func isOwnAddress(address string) bool {
	host, _, _ := net.SplitHostPort(address)
	return names.IsLocalHost(host)
}

// identity is who responds at an address.
type identity struct {
	status     int // 0: nobody
	isTidepool bool
	ids        []string // of all members
}

func (i identity) is(running about.Listener) bool {
	return len(running.IDs) > 0 && slices.Contains(i.ids, running.IDs[0])
}

// identify asks a registry for its IDs. It sends no credentials, so it accepts any certificate.
func identify(ctx context.Context, base string) identity {
	ctx, cancel := context.WithTimeout(ctx, 3*cli.QueryTimeout) // the server may wait for a member that hangs
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, base+about.AboutPath, nil)
	if err != nil {
		return identity{}
	}
	transport := &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}, DisableKeepAlives: true}
	resp, err := transport.RoundTrip(req)
	if _, isPlain := errors.AsType[tls.RecordHeaderError](err); isPlain {
		found := identify(ctx, strings.Replace(base, "https:", "http:", 1))
		found.ids = nil // whoever it is, this URL does not reach it
		return found
	}
	if err != nil {
		return identity{}
	}
	defer resp.Body.Close()
	if resp.TLS == nil && resp.StatusCode == http.StatusBadRequest { // a port with TLS, which may well be tidepool's
		return identity{}
	}
	var doc about.About
	hasAbout := json.NewDecoder(io.LimitReader(resp.Body, cli.MaxResponse)).Decode(&doc) == nil && doc.Schema == feature.Schema
	return identity{status: resp.StatusCode, isTidepool: hasAbout, ids: doc.IDs}
}
