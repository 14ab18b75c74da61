package run

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/url"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/cli"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/setup"
)

// providerAPI is the version of the kubelet's exchange with credential providers that has tokens of service accounts (KEP-4412).
const providerAPI = "credentialprovider.kubelet.k8s.io/v1"

type providerRequest struct {
	APIVersion          string `json:"apiVersion"`
	Kind                string `json:"kind"`
	Image               string `json:"image"`
	ServiceAccountToken string `json:"serviceAccountToken"`
}

type providerResponse struct {
	APIVersion    string                   `json:"apiVersion"`
	Kind          string                   `json:"kind"`
	CacheKeyType  string                   `json:"cacheKeyType"`
	CacheDuration string                   `json:"cacheDuration"`
	Auth          map[string]providerLogin `json:"auth,omitempty"` // by registry
}

type providerLogin struct {
	Username string `json:"username"`
	Password string `json:"password"`
}

func credentialProviderCmd() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "credential-provider --address HOST:PORT",
		Short: "Let a kubelet pull with each pod's service account token",
		Long: `Act as a kubelet credential provider that returns the pod's service account token as the credentials for an image. The kubelet runs
this command as set up in its CredentialProviderConfig, and passes the request on stdin.

containerd sends credentials to every server that it requests the image from, so the command returns the token only if tidepool is the only
such server. That is the case if the image name starts with an --address, or if the registry's hosts.toml lists no other server, as after
tidepool setup containerd without --fallback. Otherwise the command fails with an explanation, and the kubelet pulls without the token.`,
		Example: "  tidepool credential-provider --address tidepool.corp:5000 < request.json",
		Args:    cli.NoArguments,
	}
	addresses := cmd.Flags().StringSlice("address", nil, "tidepool's `HOST:PORT` as seen from this node; https:// requires TLS for tokens; "+
		"separate several with commas")
	root := cmd.Flags().String("root", "/", "read containerd's files under this `directory`")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		servers, err := tokenServers(*addresses)
		if err != nil {
			return cli.Misuse(err)
		}
		req, err := readProviderRequest(cmd.InOrStdin())
		if err != nil {
			return cli.Misuse(err)
		}
		// The kubelet keeps and renews tokens itself. An answer that it kept might outlive its token, or the hosts.toml.
		res := providerResponse{APIVersion: providerAPI, Kind: "CredentialProviderResponse", CacheKeyType: "Registry", CacheDuration: "0s"}
		if req.ServiceAccountToken != "" { // static pods have none
			registry := registryOfImage(req.Image)
			if err := checkOnlyTidepool(registry, servers, setup.MirrorsOf(*root, "containerd")); err != nil {
				return fmt.Errorf("the pod's token is withheld for %s: %w", cli.Printable(req.Image), err)
			}
			res.Auth = map[string]providerLogin{registry: {Username: "token", Password: req.ServiceAccountToken}}
		}
		return json.NewEncoder(cmd.OutOrStdout()).Encode(res)
	}
	return cmd
}

// tokenServer is a server that may get tokens.
type tokenServer struct {
	host    string // with its port
	onlyTLS bool
}

// tokenServers parses the values of --address. These may have a scheme, as those of tidepool setup.
func tokenServers(addresses []string) (servers []tokenServer, err error) {
	for _, address := range addresses {
		server := serverOfURL(address)
		if u, err := url.Parse("//" + server.host); err != nil || u.Host != server.host || u.Hostname() == "" {
			return nil, fmt.Errorf("--address %q: expected HOST:PORT or https://HOST:PORT", address)
		}
		servers = append(servers, server)
	}
	if len(servers) == 0 {
		return nil, errors.New("specify the server that may receive the tokens with --address HOST:PORT")
	}
	return servers, nil
}

func serverOfURL(text string) tokenServer {
	host, isTLS := strings.CutPrefix(strings.ToLower(text), "https://")
	if !isTLS {
		host = strings.TrimPrefix(host, "http://")
	}
	return tokenServer{strings.TrimSuffix(host, "/"), isTLS}
}

func hasHost(servers []tokenServer, host string) bool {
	return slices.ContainsFunc(servers, func(s tokenServer) bool { return s.host == host })
}

// readProviderRequest does not repeat the request in its errors: the kubelet logs them, and it has a token.
func readProviderRequest(in io.Reader) (req providerRequest, err error) {
	switch err := json.NewDecoder(io.LimitReader(in, 1<<20)).Decode(&req); {
	case err != nil || req.Kind != "CredentialProviderRequest" || req.Image == "":
		return req, errors.New("stdin contains no CredentialProviderRequest for an image: this command is meant to be run by a kubelet")
	case req.APIVersion != providerAPI:
		return req, fmt.Errorf("the kubelet uses another API version: set apiVersion: %s for this provider in its CredentialProviderConfig",
			providerAPI)
	}
	return req, nil
}

// registryOfImage returns the registry that a container runtime reads from an image's name.
func registryOfImage(image string) string {
	host, _, ok := strings.Cut(image, "/")
	if !ok || host == content.HubIndex || !content.IsHost(host) && host == strings.ToLower(host) {
		return content.Hub
	}
	return host
}

// checkOnlyTidepool returns an error if containerd may ask anybody but these servers for the images of a registry.
func checkOnlyTidepool(registry string, servers []tokenServer, all []setup.Mirror) error {
	of := func(registry string) []setup.Mirror {
		return slices.DeleteFunc(slices.Clone(all), func(m setup.Mirror) bool { return m.Registry != registry })
	}
	isTidepool := hasHost(servers, strings.ToLower(registry))
	mirrors := of(registry)
	if len(mirrors) == 0 && !isTidepool {
		return fmt.Errorf("containerd contacts %s directly, because no readable hosts.toml points elsewhere: prefix the image name with %s/ (the "+
			"only option on GKE), include the registry in tidepool setup containerd --write, or remove it from matchImages",
			cli.Printable(registry), servers[0].host)
	}
	if len(mirrors) == 0 {
		mirrors = slices.DeleteFunc(of(""), func(m setup.Mirror) bool { return m.Err != nil }) // those for all registries
	}
	for _, m := range mirrors {
		switch server := serverOfURL(m.URL); {
		case !hasHost(servers, server.host):
			return fmt.Errorf("%s also points to %s: if that is a tidepool instance, add it to --address", m.File, cli.Printable(server.host))
		case !server.onlyTLS && slices.Contains(servers, tokenServer{server.host, true}):
			return fmt.Errorf("%s points to %s without TLS, but --address specifies https: correct the scheme in that file",
				m.File, cli.Printable(server.host))
		case isTidepool:
		case !m.Alone:
			return fmt.Errorf("containerd falls back to %s after an error from tidepool, and would send it the token: run tidepool setup containerd "+
				"--write without --fallback, or set containerd.fallback: false in the chart; on GKE, prefix the image name with %s/",
				cli.Printable(registry), server.host)
		case m.Fault != nil:
			return m.Fault
		}
	}
	return nil
}
