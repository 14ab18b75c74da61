package remote

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"strings"
	"sync"

	"github.com/spf13/cobra"

	"github.com/tidepool-oci/tidepool/cache/base/textfile"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/cli"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/config"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/about"
)

// AddAdminFlags adds the flags for the admin listener of the registry's server. The command must have the setting admin.
func (r *Flags) AddAdminFlags(cmd *cobra.Command) {
	r.findAdmin = cli.ListenerFlagsWith(cmd, r.Load, func(cfg config.Config) config.Address { return cfg.Admin })
	r.token = sync.OnceValues(func() (string, error) { // the file may be a pipe
		if t, err := r.findAdmin(); err == nil {
			return t.Token, nil
		}
		return cli.TokenOf(cmd) // the registry takes it even if the admin listener is off
	})
	r.isAdminNamed = func() bool {
		return cmd.Flags().Changed("server") || os.Getenv("TIDEPOOL_SERVER") != "" && !cmd.Flags().Changed("admin")
	}
}

// Admin returns the client for the admin listener of the registry's server. That of this machine is not taken for another server's.
func (r *Flags) Admin() (*cli.AdminClient, error) {
	if r.Address != "" && r.Address != FromUpstreams && !r.isAdminNamed() {
		return nil, fmt.Errorf("the admin listener of %s is unknown: specify it with --server URL", r.Address)
	}
	return r.findAdmin()
}

// AdminOf is Admin for the registry of a configuration that Locate has returned, whatever $TIDEPOOL_SERVER names.
func (r *Flags) AdminOf(cfg config.Loaded) (*cli.AdminClient, error) {
	t, err := r.Admin()
	if err != nil || r.Address != "" || cfg.Admin == config.Off {
		return t, err
	}
	local := cli.LocalAdmin(cfg.Config)
	local.Token = t.Token
	return local, nil
}

// Locate loads the configuration and, unless the user has named a registry, chooses one: that of --server, or else this host's server.
// $TIDEPOOL_SERVER counts as --server only with needsAdmin, for commands that combine both listeners. It is often set for monitoring a
// central server, which must not redirect a site's imports and deletions.
func (r *Flags) Locate(ctx context.Context, needsAdmin bool) (config.Loaded, error) {
	cfg, err := r.Load()
	if err != nil {
		return cfg, err
	}
	if r.Address != "" {
		r.isForeign = r.isOtherProduct(ctx, cfg)
		return cfg, nil
	}
	if r.cmd.Flags().Changed("server") || needsAdmin && r.isAdminNamed() {
		t, err := r.findAdmin()
		if err != nil {
			return cfg, err
		}
		if t.URL != cli.LocalAdmin(cfg.Config).URL {
			return cfg, r.follow(ctx, t)
		}
	}
	local := FindLocal(ctx, cfg)
	switch {
	case local.Mismatch != nil && local.IsExpected:
		return cfg, fmt.Errorf("%w: specify tidepool's address with --listen ADDR, or any registry with --%s URL", local.Mismatch, r.Flag)
	case local.Mismatch != nil:
		r.isForeign = true
		cli.Warn(r.cmd, []string{fmt.Sprintf("%v, but this command uses it: if tidepool listens elsewhere, pass --listen ADDR", local.Mismatch)})
	}
	return local.Loaded, nil
}

// isOtherProduct reports whether a named registry that would get the token, for being on the admin listener's host, is not tidepool.
func (r *Flags) isOtherProduct(ctx context.Context, cfg config.Loaded) bool {
	base, err := r.base(cfg)
	if err != nil || r.Address == FromUpstreams {
		return false
	}
	token, _ := r.tokenFor(base)
	root, _, _ := strings.Cut(base+"/", "/v2/")
	return token != "" && identify(ctx, root).status == http.StatusNotFound // a proxy in front of tidepool may deny the request
}

// follow chooses the registry of the server with an admin listener. That is its clients' URL, for which the user may have logged in. On the
// server's own host, its client listener stands in if that URL does not resolve, or still leads to another registry.
func (r *Flags) follow(ctx context.Context, t *cli.AdminClient) (err error) {
	r.isFollowed = true
	r.Address, err = ClientURL(ctx, t)
	running := askListener(ctx, t)
	actual, isHere := listeningHere(ctx, config.Loaded{}, running)
	if cert := actual.Access.TLSCert; isHere && (cert == "" || isReadable(cert)) {
		own := listenerURL(actual.Config)
		if err != nil || r.Address == own || !identify(ctx, r.Address).is(running) {
			r.Address = own
			r.followedCert = cert
		}
		return nil
	}
	if err != nil {
		return fmt.Errorf("%w; or specify its registry with --%s URL", err, r.Flag)
	}
	return nil
}

func isReadable(file string) bool {
	_, err := textfile.Read(file)
	return err == nil
}

// ClientURL asks a server for the address that its clients use.
func ClientURL(ctx context.Context, t *cli.AdminClient) (string, error) {
	var doc about.About
	if _, err := t.Call(ctx, http.MethodGet, "/api/v1/about?here=true", nil, &doc); err != nil {
		return "", err
	}
	clients, err := url.Parse(doc.URL)
	if err != nil {
		return "", err
	}
	if operators, err := url.Parse(t.URL); err == nil && clients.Hostname() == "" {
		clients.Host = net.JoinHostPort(operators.Hostname(), clients.Port())
	}
	return clients.String(), nil
}

// tokenFor returns the token of --token-file, and whether the registry at base takes that token too: it belongs to the server with that
// admin listener, and docker login has stored nothing for it, which may have more permissions.
func (r *Flags) tokenFor(base string) (token string, takesToken bool) {
	if r.findAdmin == nil || r.isForeign {
		return "", false
	}
	registry, _ := url.Parse(base) // it has been checked
	if r.Address != "" && !r.isFollowed {
		t, err := r.Admin()
		if err != nil {
			return "", false
		}
		if listener, _ := url.Parse(t.URL); registry.Hostname() != listener.Hostname() {
			return "", false
		}
	}
	logins, _ := textfile.Read(r.logins()) // there may be none
	token, err := r.token()
	if err != nil || bytes.Contains(logins, []byte(registry.Host)) {
		return "", false
	}
	return token, true
}

// SplitCached separates the images of repositories that the server only caches from the others.
func (r *Flags) SplitCached(ctx context.Context, cfg config.Loaded, images []content.Ref) (cached, others []content.Ref) {
	for _, image := range images {
		if r.About(ctx, cfg, image.Repository().String()).CacheOnly {
			cached = append(cached, image)
		} else {
			others = append(others, image)
		}
	}
	return cached, others
}

// About asks the registry what a name stands for, or for its IDs. The result is empty if it is no tidepool, or does not say.
func (r *Flags) About(ctx context.Context, cfg config.Loaded, name string) about.About {
	if r.answers == nil {
		r.answers = map[string]about.About{}
	}
	if _, isAsked := r.answers[name]; !isAsked || name == "" { // a list may have many tags of one repository
		r.answers[name] = r.askAbout(ctx, cfg, name)
	}
	return r.answers[name]
}

func (r *Flags) askAbout(ctx context.Context, cfg config.Loaded, name string) (doc about.About) {
	base, err := r.base(cfg)
	if err != nil || r.Address == FromUpstreams || !strings.HasSuffix(base, "/v2") {
		return doc
	}
	to, err := r.Open(cfg, []string{content.ListsRegistry}, false)
	if err != nil {
		return doc
	}
	defer func() { _ = to.Close() }()
	ctx, cancel := context.WithTimeout(ctx, cli.ChangeTimeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, strings.TrimSuffix(base, "/v2")+about.AboutPath+"?name="+url.QueryEscape(name), nil)
	if err != nil {
		return doc
	}
	resp, err := to.Transport(content.ListsRegistry).RoundTrip(req)
	if err != nil {
		return doc
	}
	defer resp.Body.Close()
	if json.NewDecoder(io.LimitReader(resp.Body, cli.MaxResponse)).Decode(&doc) != nil || doc.Schema != feature.Schema {
		return about.About{}
	}
	return doc
}
