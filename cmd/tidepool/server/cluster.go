package server

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/system"
	"github.com/tidepool-oci/tidepool/cluster"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/config"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/internal/missing"
	"github.com/tidepool-oci/tidepool/proxy"
)

// clusterNode is this process as a member of a cluster.
type clusterNode struct {
	name          string // the name of this member
	members       *cluster.Members
	router        *cluster.Router
	copies        *cluster.Copies
	claims        *cluster.Claims
	missing       *missing.Members
	store         *cache.Cache
	traffic       cluster.Traffic
	hotspots      *cluster.Hotspots
	who           *cluster.Identity
	line          net.Listener // other members fetch content here
	server        *http.Server
	eventHandling *eventHandler // handles events of other members
	secrets       [][]byte
	log           *zap.Logger
	end           context.CancelFunc // stops the background work
	running       sync.WaitGroup
}

// nameFile, in the data directory, has this member's name if none is configured. The ring finds stored content by it.
const nameFile = "member"

// join makes this process a member. It is not ready yet, so it owns nothing. next is the source for content that no
// member has.
func join(ctx context.Context, cfg config.Config, next content.Source, w Environment, log *zap.Logger) (*clusterNode, error) {
	log = log.Named("cluster")
	c := &clusterNode{log: log, eventHandling: newEventHandler()}
	name, err := memberName(cfg)
	if err != nil {
		return nil, err
	}
	c.name = name
	if c.secrets, err = cluster.ReadSecrets(cfg.Cluster.SecretFile); err != nil {
		return nil, ConfigError{fmt.Errorf("cluster.secret_file: %w", err)}
	}
	if files, given := cfg.Cluster.TLSFiles(); given {
		c.who, err = cluster.IdentifyBy(name, files)
	} else {
		c.who, err = cluster.IdentifyIn(cfg.Cluster.Label, name, c.secrets)
	}
	if err != nil {
		return nil, err
	}
	at := cmp.Or(string(cfg.Cluster.PeerListen), beside(string(cfg.Cluster.Bind)))
	if c.line, err = w.Listen("tcp", at); err != nil {
		return nil, inUse("peer-listen", at, fmt.Errorf("cannot listen for other members on %s (--peer-listen): %w", at, err))
	}
	c.members, err = cluster.Join(ctx, cluster.Options{
		Name: name, Cluster: cfg.Cluster.Label, Bind: string(cfg.Cluster.Bind), Advertise: cfg.Cluster.Advertise,
		Secrets: c.secrets, Join: cfg.Cluster.Join,
		PeerAddr: c.line.Addr().String(), Zone: cfg.Cluster.Zone, Weight: cfg.Cluster.Weight, Version: w.Build.Version,
		Claims: true, Heard: c.heard, Log: log,
	})
	if err != nil {
		err = inUse("cluster-bind", string(cfg.Cluster.Bind), fmt.Errorf("cannot listen for gossip on %s (--cluster-bind): %w", cfg.Cluster.Bind, err))
		return nil, errors.Join(err, c.line.Close())
	}
	c.hotspots = &cluster.Hotspots{View: c.members.View}
	c.router = &cluster.Router{
		View: c.members.View, Remotes: &cluster.Remotes{Identity: c.who, Traffic: &c.traffic, Heat: c.hotspots,
			Refused: c.members.Refresh}, Next: next, Log: log, Alone: cfg.AsksCallers,
		Sharing:  &cluster.Sharing{View: c.members.View, Traffic: &c.traffic, Log: log},
		Replicas: cfg.Cluster.Replicas, RepairRate: int64(cfg.Cluster.RepairRate),
	}
	c.copies = &cluster.Copies{Router: c.router, Changed: c.members.Changed, Log: log}
	return c, nil
}

// beside returns a free port at the host of an address.
func beside(addr string) string {
	host, _, _ := net.SplitHostPort(addr)
	return net.JoinHostPort(host, "0")
}

// memberName returns the configured name, the one of the last start, or a new one.
func memberName(cfg config.Config) (string, error) {
	if cfg.Cluster.Name != "" {
		return cfg.Cluster.Name, nil
	}
	if files, given := cfg.Cluster.TLSFiles(); given {
		return files.NameIn()
	}
	path := filepath.Join(cfg.Data, nameFile)
	b, unread := os.ReadFile(path)
	if name := strings.TrimSpace(string(b)); unread == nil && cluster.CheckName(name) == nil {
		return name, nil
	}
	host, _ := os.Hostname()
	name := strings.ToLower(rand.Text()[:8])
	if cluster.CheckName(host+"-"+name) == nil {
		name = host + "-" + name
	}
	if err := os.MkdirAll(cfg.Data, 0o700); err != nil {
		return "", err
	}
	// With another name at the next start, fewer of the stored files are used.
	if unread == nil || errors.Is(unread, fs.ErrNotExist) { // otherwise the next start may read it
		_ = system.ReplaceFile(path, []byte(name+"\n"), 0o600, nil)
	}
	return name, nil
}

// serveMembers answers other members from the store, reports that this one is ready once the store has been read, and
// reloads the secrets, until ctx ends.
func (r *Server) serveMembers(ctx context.Context) {
	c := r.cluster
	c.store, c.copies.Store, c.router.Sharing.Store = r.store, r.store, r.store
	c.hotspots.Follow(r.store.Served)
	ctx, c.end = context.WithCancel(ctx)
	c.claims.Open(ctx, r.store)
	c.missing = missing.Open(c.claims, r.lists, r.cfg.Data, r.environment.Now)
	receiver := &cluster.CopyReceiver{Store: r.store, Rate: c.router.RepairRate, Unpin: unpinnedSince(r.store), Log: c.log}
	c.server = (&cluster.Peer{Store: r.store, Identity: c.who, Traffic: &c.traffic, Heat: c.hotspots, Taker: receiver, Claims: c.claims,
		Clients:   r.fromMembers(func() http.Handler { return proxy.FromMembers(r.live.Load().clients) }),
		Operators: r.fromMembers(r.forMembers), Doing: c.doing, Sharing: c.router.Sharing, Log: c.log}).Server()
	c.server.Handler = r.tracedMember(c.server.Handler)
	r.serve(byTLS(c.server), c.line)
	c.running.Go(c.claims.Run)
	c.running.Go(func() { c.missing.Run(ctx) })
	c.running.Go(func() { _ = c.copies.Run(ctx) })
	c.running.Go(func() { c.follow(ctx) })
	c.handleEvents(ctx, r.registries)
	c.running.Go(func() {
		c.whenScanned(ctx, r.store, r.learnLists)
		follow := []func([][]byte) error{c.members.Follow}
		if files, given := r.cfg.Cluster.TLSFiles(); given {
			c.running.Go(func() { c.who.FollowTLSFiles(ctx, files, c.complain) })
		} else {
			follow = append(follow, c.who.Follow)
		}
		cluster.FollowSecrets(ctx, r.cfg.Cluster.SecretFile, c.secrets, c.complain, follow...)
	})
}

// follow closes connections to members that have left, until ctx ends.
func (c *clusterNode) follow(ctx context.Context) {
	for {
		changed := c.members.Changed()
		c.router.Remotes.Keep(c.members.View().Members)
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}

// whenScanned reports to the other members that this one is ready, after learn.
func (c *clusterNode) whenScanned(ctx context.Context, store *cache.Cache, learn func(context.Context)) {
	const often = 50 * time.Millisecond
	for !store.Stats().Scanned && ctx.Err() == nil {
		_ = system.Sleep(ctx, often)
	}
	_ = c.claims.Compared(ctx)
	learn(ctx)
	if ctx.Err() == nil {
		c.members.SetState(cluster.Ready)
	}
}

// complain logs that new secrets or certificates cannot be used.
func (c *clusterNode) complain(err error) {
	c.log.Warn("cannot reload cluster secrets or certificates; keeping the old ones", zap.Error(err))
}

// drain takes this member off the ring, so that it gets no new requests.
func (c *clusterNode) drain() {
	if c != nil {
		c.members.SetState(cluster.Draining)
	}
}

// handOver copies content that only this member has to others, until ctx ends.
func (c *clusterNode) handOver(ctx context.Context) {
	if c == nil {
		return
	}
	began := time.Now()
	taken, all := c.copies.HandOver(ctx)
	if taken > 0 || !all {
		c.log.Info("sent content to other members before leaving", zap.Int("taken", taken), zap.Bool("all", all), zap.Duration("took", time.Since(began)))
	}
}

// leave tells the others that this member leaves.
func (c *clusterNode) leave(ctx context.Context) {
	if c == nil {
		return
	}
	if err := c.members.Leave(ctx); err != nil {
		c.log.Warn("could not tell the other members that this one leaves", zap.Error(err))
	}
}

// close stops everything.
func (c *clusterNode) close(ctx context.Context) error {
	if c == nil {
		return nil
	}
	c.end()
	c.running.Wait()
	// Transfers to other members are waited for. After ctx ends they get the rest elsewhere. http.Server's Shutdown is not
	// used, because it waits five seconds for connections without a request, and members keep some.
	for c.traffic.Busy.Load() > 0 && ctx.Err() == nil {
		_ = system.Sleep(ctx, 10*time.Millisecond)
	}
	return errors.Join(c.server.Close(), c.router.Sharing.Close(), c.members.Close(), c.router.Remotes.Close())
}

// abandon closes a member that has not begun to serve.
func (c *clusterNode) abandon() error {
	if c == nil {
		return nil
	}
	return errors.Join(c.line.Close(), c.members.Close())
}
