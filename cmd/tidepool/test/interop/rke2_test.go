package interop

import (
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/google/go-containerregistry/pkg/crane"
	"go.yaml.in/yaml/v4"

	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// wharfieMirror replays the requests of rancher/wharfie 0.7.1, with which RKE2 fetches its runtime. wharfie itself links much of Kubernetes,
// and takes too long to build. It pulls with go-containerregistry too, and redirects Docker Hub's requests to a mirror in this way.
type wharfieMirror struct{ endpoint *url.URL }

func (m wharfieMirror) RoundTrip(req *http.Request) (*http.Response, error) {
	if req.URL.Host == "index.docker.io" {
		query := req.URL.Query()
		query.Set("ns", "docker.io")
		target := *m.endpoint
		target.Path += strings.TrimPrefix(req.URL.Path, "/v2")
		target.RawQuery = query.Encode()
		req = req.Clone(req.Context())
		req.URL = &target
		req.Host = target.Host
	}
	return http.DefaultTransport.RoundTrip(req)
}

func TestRKE2FetchesItsRuntimeOnlineAndOffline(t *testing.T) {
	if !inNetwork(t) {
		return
	}
	printed, err := setup(t, "k3s", "--address", "http://"+listen).Output()
	must(t, err)
	var file struct {
		Mirrors map[string]struct{ Endpoint []string }
	}
	must(t, yaml.Unmarshal(printed, &file))
	endpoint, err := url.Parse(file.Mirrors["docker.io"].Endpoint[0])
	must(t, err)

	origin := origintest.New()
	origin.PutImage("rancher/rke2-runtime", "1", origintest.Spec{})
	server := startTidepool(t, "upstreams: {docker.io: {endpoints: '"+origintest.Serve(t, origin).URL+"'}}\n")
	pull(t, "rancher/rke2-runtime:1", crane.WithTransport(wharfieMirror{endpoint}))
	must(t, server.Stop())
	server.Flags = append(server.Flags, "--offline")
	must(t, server.Start(t.Context()))
	pull(t, "rancher/rke2-runtime:1", crane.WithTransport(wharfieMirror{endpoint}))
}
