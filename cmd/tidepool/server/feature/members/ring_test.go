package members

import (
	"strings"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cluster"
	"github.com/tidepool-oci/tidepool/cluster/membership"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/config"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/names"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/node"
	"github.com/tidepool-oci/tidepool/proxy/upstream"
)

// TestRing checks that a digest is looked up as a blob's, and anything else as an image, whose repository has an owner.
func TestRing(t *testing.T) {
	gossip, err := membership.Join(t.Context(), membership.Options{Name: "m1", Bind: "127.0.0.1:0"})
	if err != nil {
		t.Fatal(err)
	}
	defer gossip.Close()
	gossip.SetState(cluster.Ready)
	store, err := cache.New(t.Context(), nil, cache.Options{Dir: t.TempDir(), ScrubRate: -1})
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	registries, err := upstream.New(nil, upstream.Options{})
	if err != nil {
		t.Fatal(err)
	}
	router := &cluster.Router{View: gossip.View, Remotes: new(cluster.Remotes)}
	copies := &cluster.Copies{Router: router}
	n := &node.Node{Name: "m1", Gossip: gossip, Router: router, Copies: copies, Claims: cluster.NewClaims(cluster.ClaimOptions{Copies: copies})}
	n.Claims.Open(t.Context(), store)
	c := &service{Host: &feature.Host{Now: time.Now, Store: store, Cluster: n,
		Live: func() *feature.Live {
			return &feature.Live{Registries: registries, Names: names.New(config.Config{DefaultUpstream: "docker.io"}, nil)}
		}}}
	blob := cache.Sum([]byte("a blob")).String()
	for what, want := range map[string]Ring{"": {}, blob: {Digest: blob}, "library/app:1": {Repo: "docker.io/library/app"}} {
		doc, err := c.ring(t.Context(), what)
		if err != nil {
			t.Fatal(err)
		}
		if doc.Digest != want.Digest || doc.Repo != want.Repo || len(doc.Members) != 1 ||
			strings.Join(doc.Owners, " ") != map[bool]string{false: "m1"}[what == ""] {
			t.Errorf("%q: %+v", what, doc)
		}
	}
	if _, err := c.ring(t.Context(), "sha256:nope"); err == nil {
		t.Error("sha256:nope is an image")
	}
	if _, err := (&service{Host: new(feature.Host)}).ring(t.Context(), "app:1"); err == nil || !strings.Contains(err.Error(), "not in a cluster") {
		t.Error(err)
	}
}
