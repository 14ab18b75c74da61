package upstream

import (
	"regexp"
	"slices"
	"testing"
)

// Where public registries keep their blobs is known, also those of a partition, a region or a newer name.
func TestStoresOfRegistries(t *testing.T) {
	for host, store := range map[string]string{
		"111122223333.dkr.ecr.eusc-de-east-1.amazonaws.eu": "*.amazonaws.eu",
		"111122223333.dkr.ecr.us-iso-east-1.c2s.ic.gov":    "*.c2s.ic.gov",
		"ecr-public.aws.com":                               "*.cloudfront.net",
		"corp.azurecr.io":                                  "*.geo.azurecr.io",
		"111122223333.dkr.ecr.eu-west-1.amazonaws.com":     "*.amazonaws.com",
	} {
		base, _, err := parseEndpoint("https://" + host)
		if err != nil {
			t.Fatal(err)
		}
		e := &endpoint{base: base, origin: originOf(base)}
		if got := e.site().stores; !slices.Contains(got, store) {
			t.Errorf("%s: %v, want %s", host, got, store)
		}
	}
}

// TestHostsOfClouds checks which hosts get a cloud's login: its registries in each partition and region, and no storage.
func TestHostsOfClouds(t *testing.T) {
	for host, want := range map[string]string{
		"111122223333.dkr.ecr.eu-west-1.amazonaws.com":     "aws",
		"111122223333.dkr.ecr.eusc-de-east-1.amazonaws.eu": "aws",
		"111122223333.dkr.ecr.cn-north-1.amazonaws.com.cn": "aws",
		"111122223333.dkr-ecr.eu-west-1.on.aws":            "aws",
		"vpce-0123.dkr.ecr.eu-west-1.vpce.amazonaws.com":   "aws",
		"public.ecr.aws":                  "aws",
		"ecr-public.aws.com":              "aws",
		"gcr.io":                          "google",
		"europe-docker.pkg.dev":           "google",
		"docker.europe-west3.rep.pkg.dev": "google",
		"docker.us.rep.pkg.dev":           "google",
		"docker.us.rep.pkg.dev.evil.test": "",
		"corp.azurecr.io":                 "azure",
		"corp.westeurope.geo.azurecr.io":  "azure",
		"corp.westeurope.data.azurecr.io": "",
		"prod-eu-west-1-starport-layer-bucket.s3.eu-west-1.amazonaws.com": "",
		"111122223333.dkr.ecr.eu-west-1.amazonaws.com.evil.test":          "",
		"evil.test.azurecr.io":   "",
		"storage.googleapis.com": "",
	} {
		got := ""
		for name, hosts := range map[string]*regexp.Regexp{"aws": AWSHosts, "google": GoogleHosts, "azure": AzureHosts} {
			if hosts.MatchString(host) {
				got += name
			}
		}
		if got != want {
			t.Errorf("%s gets the login of %q, want %q", host, got, want)
		}
	}
}
