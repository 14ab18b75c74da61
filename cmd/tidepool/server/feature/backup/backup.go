// Package backup is the server's side of backups and restores. It offers what the registry API cannot: untagged manifests, push order,
// the operator's decisions, and content that is pinned or recalled.
package backup

import (
	"cmp"
	"context"
	_ "embed"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"time"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/shared"
	"github.com/tidepool-oci/tidepool/proxy/admin"
)

// Path is the route of the admin API.
const Path = "/api/v1/pushed"

const (
	memberPath    = "/pushed" // nothing → []Manifest
	memberTimeout = time.Minute
)

// Pushed is the response to GET /api/v1/pushed.
type Pushed struct {
	Schema    int        `json:"schema"`
	Manifests []Manifest `json:"manifests"`
	Silent    []string   `json:"silent,omitempty"` // members that did not respond
	Gaps      []string   `json:"gaps,omitempty"`   // hosted registries whose indexes may lack platforms
}

// Manifest is a pushed tag, or a manifest that is kept under its digest.
type Manifest struct {
	Registry   string         `json:"registry"`
	Repository string         `json:"repository"`
	Tag        string         `json:"tag,omitempty"`
	Digest     content.Digest `json:"digest"`
	At         time.Time      `json:"pushed"`
	Replaced   bool           `json:"replaced,omitempty"`  // its tag was pushed again
	ByClient   bool           `json:"by_client,omitempty"` // see cache.Pin.IsByClient
}

// Ref returns the tag of m, or its digest if it has none.
func (m Manifest) Ref() content.Ref {
	repo := content.Ref{Registry: m.Registry, Repo: m.Repository, Kind: content.KindManifest}
	if m.Tag == "" {
		return repo.At(m.Digest)
	}
	return repo.Tagged(m.Tag)
}

type service struct {
	feature.Base
	*feature.Host
}

//go:embed openapi.yaml
var description string

// New makes the feature.
func New(h *feature.Host, _ *feature.Wiring) (feature.Feature, error) { return &service{Host: h}, nil }

func (s *service) Serve(l *feature.Live, r *feature.Routes) error {
	r.Describe(description, Catalog{}, Order{}, Pushed{}, Restored{})
	r.Handle("GET "+Path, admin.Answered(http.StatusServiceUnavailable, func(req *http.Request) (Pushed, error) {
		return s.pushed(req.Context(), Histories{})
	}))
	r.Members.Handle("POST "+memberPath, shared.Answer(func(context.Context, struct{}) ([]Manifest, error) { return s.onDisk(), nil }))
	s.serveCatalog(r)
	s.serveContent(l, r)
	s.serveRestore(l, r)
	return nil
}

// pushed also adds the histories of the tags in the bucket to histories.
func (s *service) pushed(ctx context.Context, histories Histories) (Pushed, error) {
	others, silent := shared.AskAll[[]Manifest](ctx, s.Cluster, memberTimeout, memberPath, struct{}{})
	if s.Cluster != nil { // Gossip forgets members at a restart, after a day, or with their pods. The roster knows whether any of them matters.
		unheard, err := s.Cluster.Claims.Unheard(func(member string) bool { _, ok := others[member]; return ok })
		if err != nil {
			return Pushed{}, err
		}
		silent = shared.Union(silent, unheard)
	}
	inBucket, err := s.inBucket(ctx, histories)
	if err != nil {
		return Pushed{}, fmt.Errorf("cannot list the bucket: %w", err)
	}
	lists := slices.AppendSeq([][]Manifest{inBucket, s.onDisk()}, maps.Values(others))
	all := feature.AddUp(Manifest.Ref, func(to *Manifest, from Manifest) {
		isReplaced := to.Replaced && from.Replaced
		if from.At.After(to.At) { // a replica may be behind
			*to = from
		}
		to.Replaced = isReplaced
	}, lists...)
	slices.SortFunc(all, func(a, b Manifest) int {
		return cmp.Or(cmp.Compare(a.Registry, b.Registry), cmp.Compare(a.Repository, b.Repository), cmp.Compare(a.Tag, b.Tag),
			cmp.Compare(a.Digest.Hex(), b.Digest.Hex()))
	})
	cfg := s.Live().Config
	gaps := slices.DeleteFunc(cfg.HostedNames(), func(registry string) bool { return !cfg.AllowsImportedGaps(registry) })
	return Pushed{Schema: feature.Schema, Manifests: all, Silent: silent, Gaps: gaps}, nil
}

// onDisk includes images whose tags were pushed again, because deployments may still pull them by digest.
func (s *service) onDisk() (all []Manifest) {
	for _, p := range s.Store.Pins() {
		isReplaced := p.IsUnused() && (p.Unused == cache.Replaced || p.Unused == cache.ReplacedByImport)
		if (p.IsPushed() || isReplaced) && p.Ref.Kind == content.KindManifest && p.Ref.Registry != content.ListsRegistry {
			all = append(all, Manifest{p.Ref.Registry, p.Ref.Repo, p.Ref.Tag, p.Manifest(), pushedAt(p).UTC(), isReplaced, p.IsByClient()})
		}
		for _, x := range p.MergedIndexes() { // it was pushed before its tag, which takes it over again after a restore
			all = append(all, Manifest{Registry: p.Ref.Registry, Repository: p.Ref.Repo, Digest: x.Digest, At: pushedAt(p).Add(-1).UTC()})
		}
	}
	return all
}

// pushedAt returns the time of the original push, which a restore keeps in the pin's tag.
func pushedAt(p cache.Pin) time.Time {
	if p.Ref.Tag != "" && len(p.Parts) > 0 {
		return p.Parts[0].AsOf
	}
	return p.At
}

func (s *service) inBucket(ctx context.Context, histories Histories) (all []Manifest, err error) {
	if s.Bucket == nil {
		return nil, nil
	}
	for _, registry := range s.Live().Config.HostedNames() {
		names, err := s.Bucket.Repositories(ctx, registry, "", -1)
		if err != nil {
			return nil, err
		}
		for _, name := range names {
			tagged := map[string]int{} // indexes into all
			err := s.Bucket.Pushes(ctx, content.Ref{Registry: registry, Repo: name, Kind: content.KindManifest}, func(p cache.Push) error {
				doc, err := p.Parse()
				for _, ref := range p.Names(doc.Digest) {
					if earlier, isReplaced := tagged[ref.Tag]; isReplaced && ref.Tag != "" {
						all[earlier].Tag = ""
						all[earlier].Replaced = true
						histories[ref.String()] = slices.Insert(histories[ref.String()], 0, Version{all[earlier].Digest, all[earlier].At})
					}
					tagged[ref.Tag] = len(all)
					all = append(all, Manifest{registry, name, ref.Tag, doc.Digest, p.At.UTC(), false, false})
				}
				return err
			})
			if err != nil {
				return nil, fmt.Errorf("%s/%s: %w", registry, name, err)
			}
		}
	}
	return all, nil
}
