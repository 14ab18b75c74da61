// Package remote is for the commands that read, push or delete images through the registry API, as any client does.
package remote

import (
	"cmp"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/cli"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/config"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/about"
	"github.com/tidepool-oci/tidepool/proxy/upstream"
)

// Flags say how to reach the registry that a command reads from or writes to.
type Flags struct {
	Flag         string // of the address
	Address      string
	caFile       string
	certFile     string // of this client
	keyFile      string
	dockerConfig string
	cmd          *cobra.Command // for warnings
	Load         func() (config.Loaded, error)
	Inspects     bool // the command only looks at images

	// Set by AddAdminFlags.
	findAdmin    cli.AdminFinder
	isAdminNamed func() bool
	token        func() (string, error)

	// Set by Locate.
	isFollowed   bool   // Address is the one that the admin listener has given
	followedCert string // the certificate file of that server, if it runs on this host
	isForeign    bool   // the registry is not tidepool, so it must not get the token

	answers map[string]about.About // by name: see About
}

// FromUpstreams is the value of --from for contacting the registries directly.
const FromUpstreams = "upstreams"

// AddFlags adds the flags, and those of some settings.
func AddFlags(cmd *cobra.Command, flag, usage string, more ...string) *Flags {
	r := &Flags{Flag: flag, cmd: cmd, Load: cli.OptionalConfigFlags(cmd, append(more, "listen")...)}
	cmd.Flags().StringVar(&r.Address, flag, "", usage)
	cmd.Flags().StringVar(&r.caFile, "ca-file", "", "PEM `FILE` of additional CA certificates to trust")
	cmd.Flags().StringVar(&r.certFile, "cert-file", "", "PEM `FILE` of a client certificate, if the registry requires mutual TLS (mTLS)")
	cmd.Flags().StringVar(&r.keyFile, "key-file", "", "PEM `FILE` of the client certificate's key")
	cmd.Flags().StringVar(&r.dockerConfig, "docker-config", "", "`FILE` with credentials, as written by docker login (default: "+
		"$DOCKER_CONFIG/config.json or ~/.docker/config.json)")
	cli.GroupFlags(cmd, cli.ConnectionFlags, "ca-file", "cert-file", "key-file", "docker-config")
	return r
}

// clientTimeouts suit one patient client: a registry may hash 20 GB before it answers.
var clientTimeouts = upstream.Timeouts{Headers: 10 * time.Minute, Stall: 2 * time.Minute}

// Open returns the client for images of these registries. All of them are asked for at one address, under their full
// names. With push the client may write.
func (r *Flags) Open(cfg config.Loaded, registries []string, push bool) (*Client, error) {
	o := upstream.Options{ID: "tidepool-" + r.Flag, Version: cli.Build().Version, NoProxy: true, Import: push, Timeouts: clientTimeouts, Hold: time.Hour}
	if r.Address == FromUpstreams && !push {
		return r.openUpstreams(cfg, registries, o)
	}
	o.Inspect = r.Inspects
	base, err := r.base(cfg)
	if err != nil {
		return nil, err
	}
	serverCert := r.followedCert
	if files, ok := cfg.Files(); ok && r.Address == "" && (r.caFile == "" || isReadable(files.Cert)) {
		serverCert = files.Cert // it need not be for 127.0.0.1
	}
	token, takesToken := r.tokenFor(base)
	var all []upstream.Config
	for _, name := range slices.Compact(slices.Sorted(slices.Values(registries))) {
		all = append(all, upstream.Config{Name: name, Endpoints: []string{base + "/" + name}, Push: push, Reserve: -1,
			CAFile: r.caFile, CertFile: r.certFile, KeyFile: r.keyFile, ServerCert: serverCert, DockerConfig: r.logins()})
		if token != "" && !cfg.AsksCallers(name) { // the server would forward it to that registry
			all[len(all)-1].Credentials = []upstream.Credential{{Username: "token", Password: upstream.Secret(token)}}
			all[len(all)-1].DockerConfig = ""
		}
	}
	src, err := upstream.New(all, o)
	if err != nil {
		return nil, err
	}
	isKnownOpen := r.Address == "" && cfg.File != "" && len(cfg.Access.Rules) == 0 && cfg.Access.PullPrivate != config.PullUsers &&
		!cfg.Access.HasAccounts()
	return &Client{Registries: src, lacksToken: takesToken && token == "" && !isKnownOpen}, nil
}

// base returns the URL before the registries' names.
func (r *Flags) base(cfg config.Loaded) (string, error) {
	address := cmp.Or(r.Address, listenerURL(cfg.Config))
	base, err := registryURL(address)
	if err != nil {
		return "", cli.Misuse(fmt.Errorf("--%s: %q %w", r.Flag, address, err))
	}
	return base, nil
}

// WarnCertificate says what may be missing if this machine's tidepool refused something.
func (r *Flags) WarnCertificate(cmd *cobra.Command, cfg config.Loaded) {
	if files, _ := cfg.Files(); files.ClientCA != "" && r.Address == "" && r.certFile == "" {
		cli.Warn(cmd, []string{"if this server's rules require a client certificate, pass --cert-file and --key-file"})
	}
}

// registryURL returns the URL before the registries' names: HOST/v2, or HOST/v2/PATH.
func registryURL(text string) (string, error) {
	if !strings.Contains(text, "://") {
		text = "https://" + text
	}
	u, err := url.Parse(text)
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" || u.User != nil || u.RawQuery != "" || u.Fragment != "" {
		return "", fmt.Errorf("is not the URL of a registry: expected a URL such as http://127.0.0.1:5000")
	}
	text = strings.TrimRight(text, "/")
	if !strings.Contains(text+"/", "/v2/") {
		text += "/v2"
	}
	return text, nil
}

// logins returns the file with logins; empty if there is none.
func (r *Flags) logins() string {
	if r.dockerConfig != "" {
		return r.dockerConfig
	}
	dir := os.Getenv("DOCKER_CONFIG")
	if dir == "" {
		home, err := os.UserHomeDir()
		if err != nil {
			return ""
		}
		dir = filepath.Join(home, ".docker")
	}
	file := filepath.Join(dir, "config.json")
	if _, err := os.Stat(file); err != nil {
		return ""
	}
	return file
}
