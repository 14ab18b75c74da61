package remote

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"slices"
	"sync"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/cli"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/config"
	"github.com/tidepool-oci/tidepool/proxy/upstream"
)

// allowsAnyRegistry reports whether a command may contact registries that are not configured. Unlike a server, it may by default.
func allowsAnyRegistry(cfg config.Loaded) bool {
	return cfg.AnyUpstream || cfg.WellKnown && cfg.Origin("any_upstream") == config.Origin{}
}

// openUpstreams returns a client for the registries themselves. Those without configured credentials use Docker's, which are looked up by
// each endpoint's own host, so that a mirror never gets those of its registry.
func (r *Flags) openUpstreams(cfg config.Loaded, names []string, o upstream.Options) (_ *Client, err error) {
	all := cfg.RegistryConfigs()
	for _, name := range slices.Compact(slices.Sorted(slices.Values(names))) {
		isAllowed := cfg.AnyUpstream || allowsAnyRegistry(cfg) && !slices.Contains(cfg.Aliased(), name)
		if cfg.Upstreams[name] == nil && isAllowed {
			all = append(all, upstream.Config{Name: name, CAFile: r.caFile})
		}
	}
	c := &Client{usesDocker: map[string]bool{}}
	if c.withoutDocker, err = upstream.New(all, o); err != nil {
		return nil, err
	}
	file := r.logins()
	for i, one := range all {
		if file != "" && slices.Contains(names, one.Name) && mayUseDocker(cfg.Upstreams[one.Name]) {
			all[i].DockerConfig = file
			all[i].CallerTTL = 0 // With access: caller, the caller is this user.
			c.usesDocker[one.Name] = true
		}
	}
	if c.Registries, err = upstream.New(all, o); err == nil {
		c.Registries.SpareAccounts()
		return c, nil
	}
	if r.dockerConfig != "" {
		return nil, errors.Join(err, c.withoutDocker.Close())
	}
	cli.Warn(r.cmd, []string{"continuing without Docker's credentials: " + err.Error()})
	return &Client{Registries: c.withoutDocker}, nil
}

// mayUseDocker reports whether an upstream, if it is configured, has no credentials of its own and would not expose Docker's.
func mayUseDocker(u *config.Upstream) bool {
	if u == nil {
		return true
	}
	isExposed := !u.CleartextLogin && slices.ContainsFunc(u.Endpoints, func(e config.Endpoint) bool {
		return e.Scheme == "http" && config.Address(net.JoinHostPort((*url.URL)(&e).Hostname(), "80")).Public()
	})
	return len(u.Credentials) == 0 && u.DockerConfig == "" && !isExposed
}

// Client is a command's registry client. If Docker's credentials for an upstream are stale or unavailable, it still reads public images.
type Client struct {
	*upstream.Registries
	withoutDocker *upstream.Registries
	usesDocker    map[string]bool // by registry
	anonymous     sync.Map        // repositories that work only without Docker's credentials; further logins could lock the account
	doubted       sync.Map        // registries that may have rejected those altogether, and get them only for private repositories
	lacksToken    bool            // the registry is a tidepool that may have rules, and the command has no credentials for it
}

// explain adds to a denial how to authenticate. The server's own advice is to log in, which is meant for container clients.
func (c *Client) explain(err error) error {
	isAboutImage := errors.Is(err, content.ErrWithheld) || errors.Is(err, content.ErrRecalled)
	if !c.lacksToken || !errors.Is(err, content.ErrDenied) || isAboutImage {
		return err
	}
	return fmt.Errorf("%w; if the server's access rules deny this, pass a token with --token-file", err)
}

// DeleteManifest deletes a manifest or a tag.
func (c *Client) DeleteManifest(ctx context.Context, ref content.Ref) error {
	return c.explain(c.Registries.DeleteManifest(ctx, ref))
}

// PushBlob uploads a blob.
func (c *Client) PushBlob(ctx context.Context, u upstream.Upload) (int64, error) {
	sent, err := c.Registries.PushBlob(ctx, u)
	return sent, c.explain(err)
}

// Resolve implements content.Source.
func (c *Client) Resolve(ctx context.Context, ref content.Ref, want content.Want) (content.Answer, error) {
	return c.read(ref, func(from content.Source) (content.Answer, error) { return from.Resolve(ctx, ref, want) })
}

// Open implements content.Source.
func (c *Client) Open(ctx context.Context, ref content.Ref, want content.Want) (content.Answer, error) {
	return c.read(ref, func(from content.Source) (content.Answer, error) { return from.Open(ctx, ref, want) })
}

func (c *Client) read(ref content.Ref, request func(content.Source) (content.Answer, error)) (content.Answer, error) {
	if _, ok := c.anonymous.Load(ref.Repository()); ok {
		return request(c.withoutDocker)
	}
	if _, ok := c.doubted.Load(ref.Registry); ok {
		if a, err := request(c.withoutDocker); err == nil {
			c.anonymous.Store(ref.Repository(), true)
			return a, nil
		}
	}
	a, err := request(c.Registries)
	isRejected := errors.Is(err, content.ErrRefusing) || errors.Is(err, content.ErrDenied) && !errors.Is(err, content.ErrWithheld)
	mayBeLogin := isRejected || errors.Is(err, content.ErrUnavailable) // A credential helper or the token server may have failed.
	if !c.usesDocker[ref.Registry] || !mayBeLogin {
		return a, c.explain(err)
	}
	a, anonymousErr := request(c.withoutDocker)
	switch {
	case anonymousErr == nil:
		c.anonymous.Store(ref.Repository(), true)
		if errors.Is(err, content.ErrRefusing) {
			c.doubted.Store(ref.Registry, true)
		}
		return a, nil
	case isRejected && anonymousErr.Error() != err.Error():
		return a, fmt.Errorf("%w; if the image is private, run docker login again: %v", anonymousErr, err)
	}
	return a, err
}

// Close closes all connections.
func (c *Client) Close() error {
	if c.withoutDocker != nil {
		defer c.withoutDocker.Close()
	}
	return c.Registries.Close()
}
