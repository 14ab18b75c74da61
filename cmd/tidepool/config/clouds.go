package config

import (
	"fmt"
	"net/url"
	"regexp"
	"strings"

	"github.com/tidepool-oci/tidepool/cache/base/textfile"
	"github.com/tidepool-oci/tidepool/proxy/upstream"
	"github.com/tidepool-oci/tidepool/proxy/upstream/cloud"
)

// AWS is a login for Amazon ECR by the AWS SDK's default chain.
type AWS struct {
	Region  string `yaml:"region" doc:"region of the registry (default: from the host name, or else from the AWS configuration)"`
	Profile string `yaml:"profile" doc:"profile in the shared AWS configuration files"`
}

// Google is a login for Artifact Registry or gcr.io by Google's application default credentials.
type Google struct{}

// Azure is a login for an Azure container registry by an identity of Microsoft Entra.
type Azure struct {
	Identity        Identity `yaml:"identity" doc:"kind of identity: default (the SDK's chain), managed, workload, secret or certificate"`
	Tenant          string   `yaml:"tenant" doc:"tenant ID"`
	Client          string   `yaml:"client" doc:"ID of the application or of the managed identity"`
	SecretFile      string   `yaml:"secret_file" doc:"file with the application's secret"`
	CertificateFile string   `yaml:"certificate_file" doc:"file with the application's certificate and key: PEM, or PKCS #12 without a password"`
	Authority       string   `yaml:"authority" doc:"https:// address of Microsoft Entra, for clouds other than the public one"`
}

// forUpstream returns the credential as package upstream takes it.
func (c Credential) forUpstream(registry string, proxy Proxy, caFile string) upstream.Credential {
	out := upstream.Credential{Username: c.Username, Password: c.Password, PasswordFile: c.PasswordFile, Endpoint: c.Endpoint}
	switch {
	case c.AWS != nil:
		out.Make = cloud.AWS{Registry: registry, Region: c.AWS.Region, Profile: c.AWS.Profile}.Make
	case c.Google != nil:
		out.Make = cloud.Google
	case c.Azure != nil:
		a := *c.Azure
		out.Make = cloud.Azure{Identity: string(a.Identity), Tenant: a.Tenant, Client: a.Client,
			SecretFile: a.SecretFile, CertificateFile: a.CertificateFile, Authority: a.Authority}.Make
	}
	if out.Make != nil && proxy != (Proxy{}) {
		out.Make = cloud.Through(proxy.forUpstream(), out.Make)
	}
	if out.Make != nil && caFile != "" {
		out.Make = cloud.Trusting(caFile, out.Make)
	}
	return out
}

// ofCloud reports whether a cloud makes the login.
func (c Credential) ofCloud() bool { return c.AWS != nil || c.Google != nil || c.Azure != nil }

// completeClouds sets defaults of clouds' logins.
func (u *Upstream) completeClouds() {
	for _, c := range u.Credentials {
		if c.Azure != nil && c.Azure.Identity == "" {
			c.Azure.Identity = cloud.AzureDefault
		}
	}
}

// checkClouds finds faults in clouds' logins.
func (l *loader) checkClouds(key string, u *Upstream) {
	for i, c := range u.Credentials {
		at := fmt.Sprintf("%s.credentials[%d]", key, i)
		if c.AWS != nil && c.Google != nil || c.Azure != nil && (c.AWS != nil || c.Google != nil) {
			l.wrong(at, "a credential can use only one cloud: aws, google or azure")
		}
		if c.Azure != nil {
			l.checkAzure(at+".azure", *c.Azure)
		}
		l.checkHosts(at, c, u.Endpoints)
	}
}

// checkHosts refuses a cloud's login for endpoints that are not the cloud's own, unless the credential names the
// endpoint.
func (l *loader) checkHosts(key string, c Credential, endpoints []Endpoint) {
	for _, one := range []struct {
		said  bool
		name  string
		hosts *regexp.Regexp
	}{
		{c.AWS != nil, "Amazon", upstream.AWSHosts},
		{c.Google != nil, "Google", upstream.GoogleHosts},
		{c.Azure != nil, "Azure", upstream.AzureHosts},
	} {
		for _, e := range endpoints {
			if host := (*url.URL)(&e).Hostname(); one.said && c.Endpoint == "" && !one.hosts.MatchString(strings.ToLower(host)) {
				l.wrong(key, "%s does not belong to %s, and the credentials would go there too: name the endpoint that they are for", host, one.name)
				return
			}
		}
	}
}

func (l *loader) checkAzure(key string, a Azure) {
	application := a.Identity == cloud.AzureSecret || a.Identity == cloud.AzureCertificate
	var authority Endpoint
	switch {
	case application && (a.Tenant == "" || a.Client == ""):
		l.wrong(key, "an application needs a tenant and a client")
	case (a.Identity == cloud.AzureSecret) != (a.SecretFile != ""):
		l.wrong(key, "secret_file and identity: secret must be set together")
	case (a.Identity == cloud.AzureCertificate) != (a.CertificateFile != ""):
		l.wrong(key, "certificate_file and identity: certificate must be set together")
	case a.Identity == cloud.AzureManaged && a.Tenant+a.Authority != "":
		l.wrong(key, "a managed identity is requested on this host: it takes no tenant and no authority")
	case a.Identity == cloud.AzureDefault && a.Client != "":
		l.wrong(key, "a client belongs to an identity: managed, workload, secret or certificate")
	case a.Authority != "" && (authority.UnmarshalText([]byte(a.Authority)) != nil || authority.Scheme != "https"):
		l.wrong(key+".authority", "expected a URL that begins with https://")
	}
	for name, file := range map[string]string{"secret_file": a.SecretFile, "certificate_file": a.CertificateFile} {
		if _, err := textfile.ReadSecret(file); file != "" && err != nil {
			l.wrong(key+"."+name, "%w", err)
		}
	}
}
