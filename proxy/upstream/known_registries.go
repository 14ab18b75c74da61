package upstream

import (
	"regexp"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// knownRegistry has built-in facts about a public registry that uses several hosts.
type knownRegistry struct {
	realms []string // its token servers
	stores []string // where it redirects to
}

func (k knownRegistry) isZero() bool { return len(k.realms)+len(k.stores) == 0 }

// sites are the public registries, by host. They are listed for their realms, to which logins may be sent, or for their
// storage hosts, which may be reached through a proxy. No entry allows private addresses.
var sites = map[string]knownRegistry{
	content.HubAPI:   {realms: []string{"auth.docker.io"}, stores: dockerStores},
	"dhi.io":         {stores: dockerStores},
	"hf.co":          {stores: []string{"huggingface.co", "*.hf.co"}},
	"huggingface.co": {stores: []string{"*.hf.co"}},
	"registry.gitlab.com": {
		realms: []string{"gitlab.com"},
		stores: []string{"cdn.registry.gitlab-static.net", "storage.googleapis.com"},
	},
	"docker.elastic.co":         {realms: []string{"docker-auth.elastic.co"}, stores: []string{"storage.googleapis.com"}},
	"registry.digitalocean.com": {realms: []string{"api.digitalocean.com"}},
	"ghcr.io":                   {stores: []string{"pkg-containers.githubusercontent.com"}},
	"quay.io":                   {stores: []string{"*.quay.io"}},
	"gcr.io":                    {stores: []string{"storage.googleapis.com", "*.pkg.dev"}},
	"registry.k8s.io":           {stores: []string{"*.pkg.dev", "*.amazonaws.com", "storage.googleapis.com"}},
	"mcr.microsoft.com":         {stores: []string{"*.data.mcr.microsoft.com"}},
	"public.ecr.aws":            {stores: []string{"*.cloudfront.net"}},
	"ecr-public.aws.com":        {stores: []string{"*.cloudfront.net"}},
}

var dockerStores = []string{"production.cloudflare.docker.com", "production.cloudfront.docker.com", "*.r2.cloudflarestorage.com"}

// The clouds' own registries, with a host for each account, region or customer. A cloud's login opens more than one registry, so it is sent
// nowhere else unless the configuration says so. Where they store blobs is another host, which gets no login.
var (
	// In each partition of AWS. A private endpoint (vpce) has a name of its own before "dkr".
	AWSHosts = regexp.MustCompile(`^(public\.ecr\.aws|ecr-public\.aws\.com|[a-z0-9.-]+\.dkr[.-]ecr(-fips)?\.[a-z0-9-]+\.` +
		`((vpce\.)?amazonaws\.(com|com\.cn|eu)|on\.aws|on\.amazonwebservices\.com\.cn|c2s\.ic\.gov|sc2s\.sgov\.gov|csp\.hci\.ic\.gov|cloud\.adc-e\.uk))$`)
	GoogleHosts = regexp.MustCompile(`^(([a-z0-9-]+\.)?gcr\.io|[a-z0-9-]+(\.[a-z0-9-]+\.rep)?\.pkg\.dev)$`)
	// Of a registry in several regions, each has a host: NAME.REGION.geo.azurecr.io.
	AzureHosts = regexp.MustCompile(`^[a-z0-9-]+(\.[a-z0-9]+\.geo)?\.azurecr\.(io|cn|us)$`)
)

// wideSites are these registries' storage hosts.
var wideSites = []struct {
	host *regexp.Regexp
	site knownRegistry
}{
	{AWSHosts, knownRegistry{stores: []string{"*.amazonaws.com", "*.amazonaws.com.cn", "*.amazonaws.eu", "*.c2s.ic.gov", "*.sc2s.sgov.gov",
		"*.csp.hci.ic.gov", "*.cloud.adc-e.uk"}}}, // buckets of S3, of the registry's region
	{GoogleHosts, knownRegistry{stores: []string{"storage.googleapis.com", "*.pkg.dev"}}},
	{AzureHosts, knownRegistry{stores: []string{"*.blob.core.windows.net", "*.data.azurecr.io", "*.geo.azurecr.io", "*.blob.core.chinacloudapi.cn",
		"*.data.azurecr.cn", "*.blob.core.usgovcloudapi.net", "*.data.azurecr.us"}}},
}

// dockerNames are the names under which Docker Hub's credentials are stored.
var dockerNames = []string{content.HubIndex, content.Hub, content.HubAPI}

// site returns the built-in facts about the endpoint. Public registries use TLS on its usual port.
func (e *endpoint) site() knownRegistry {
	if e.origin.scheme != "https" || e.origin.port != "443" {
		return knownRegistry{}
	}
	if s, ok := sites[e.origin.host]; ok {
		return s
	}
	for _, w := range wideSites {
		if w.host.MatchString(e.origin.host) {
			return w.site
		}
	}
	return knownRegistry{}
}
