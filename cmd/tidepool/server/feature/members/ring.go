package members

import (
	"context"
	"errors"
	"strings"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cluster"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature"
)

// Ring is the document GET /api/v1/ring.
type Ring struct {
	Schema  int            `json:"schema"`
	Self    string         `json:"self"`
	Ring    uint64         `json:"ring_version"`
	Members []MemberStatus `json:"members"`
	Digest  string         `json:"digest,omitempty"`     // of a blob
	Repo    string         `json:"repository,omitempty"` // whose tags, manifests and lists
	Owners  []string       `json:"owners,omitempty"`
	Lost    []LostStatus   `json:"lost,omitempty"`
	Pushes  *PushStatus    `json:"pushes,omitempty"`
	Silent  []string       `json:"silent,omitempty"` // of POST /api/v1/lost: members that have not confirmed it
}

var errNoCluster = errors.New("this instance is not in a cluster (set cluster.bind to make it a member)")

// ring returns the members' shares and the owners of a blob or an image.
func (s *service) ring(ctx context.Context, what string) (Ring, error) {
	if s.Cluster == nil {
		return Ring{}, errNoCluster
	}
	now := s.status(ctx)
	doc := Ring{Schema: feature.Schema, Self: now.Self, Ring: now.Ring, Members: now.Members, Lost: now.Lost, Pushes: now.Pushes}
	if what == "" {
		return doc, nil
	}
	var of content.Ref
	if IsDigest(what) {
		d, err := content.ParseDigest(what)
		if err != nil {
			return Ring{}, err
		}
		of, doc.Digest = content.Ref{Kind: content.KindBlob, Digest: d}, d.String()
	} else {
		name, err := s.Live().Names.Resolve(what)
		if err != nil {
			return Ring{}, err
		}
		name, _ = s.Locate(ctx, name) // of several, the first is shown with its name
		of = s.Store.Route(ctx, name.Places).Last()
		doc.Repo = of.Registry + "/" + of.Repo
	}
	for _, m := range s.Cluster.Gossip.View().Ring.Owners(cluster.KeyOf(of), max(2, s.Cluster.Router.Replicas)) {
		doc.Owners = append(doc.Owners, m.Name)
	}
	return doc, nil
}

// IsDigest reports whether a text is meant as a digest.
func IsDigest(text string) bool {
	return strings.HasPrefix(text, "sha256:") || strings.HasPrefix(text, "sha512:")
}
