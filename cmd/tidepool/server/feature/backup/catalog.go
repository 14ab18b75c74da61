package backup

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"time"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/guard"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/shared"
	"github.com/tidepool-oci/tidepool/proxy/admin"
)

// CatalogPath is the route that returns a Catalog.
const CatalogPath = guard.BackupPath

const historiesPath = "/backup/histories" // nothing → Histories

// Catalog is everything in a backup but the content. That of tidepool export --pushed has only Pushed.
type Catalog struct {
	Pushed
	Recalled  []content.Digest `json:"recalled,omitempty"` // restored only together with the decisions
	Decisions *Decisions       `json:"decisions,omitempty"`
}

// Pinned returns the pins and rollbacks whose content belongs in the backup.
func (c Catalog) Pinned() (all []cache.Pin) {
	if c.Decisions == nil {
		return nil
	}
	for _, p := range c.Decisions.Pins {
		if !p.Undone {
			all = append(all, feature.PinOf(p))
		}
	}
	return all
}

// Decisions is what only an administrator may restore.
type Decisions struct {
	Lists     shared.Snapshot `json:"lists,omitempty"`
	Pins      []feature.Pin   `json:"pins,omitempty"`
	Histories Histories       `json:"histories,omitempty"`
}

// Histories has the earlier digests of pushed tags, newest first. A tag whose image is recalled falls back to them.
type Histories map[string][]Version

// Version is a digest that a tag has had.
type Version struct {
	Digest content.Digest `json:"digest"`
	Since  time.Time      `json:"since"`
}

func (s *service) serveCatalog(r *feature.Routes) {
	r.Handle("GET "+CatalogPath, admin.Answered(http.StatusServiceUnavailable, s.catalog))
	r.Members.Handle("POST "+historiesPath, shared.Answer(func(context.Context, struct{}) (Histories, error) { return s.histories(), nil }))
}

func (s *service) catalog(req *http.Request) (Catalog, error) {
	ctx := req.Context()
	histories, silent := s.historiesOfAll(ctx)
	pushed, err := s.pushed(ctx, histories)
	if err != nil {
		return Catalog{}, err
	}
	pins, withoutPins := s.Pins.All(ctx)
	lists, withoutLists := s.Lists.Snapshot(ctx)
	delete(lists, feature.PinsList) // a pin counts only once its content is back
	pushed.Silent = shared.Union(pushed.Silent, silent, withoutPins, withoutLists)
	pushed.Manifests = slices.DeleteFunc(pushed.Manifests, func(m Manifest) bool { return s.isByCaller(m.Registry) })
	pushed.Manifests = append(pushed.Manifests, s.keptByLists(ctx, pushed.Manifests)...)
	return Catalog{pushed, s.recalled(), &Decisions{lists, s.withLastCopies(ctx, pins), histories}}, nil
}

func (s *service) isByCaller(registry string) bool { return s.Live().Upstream(registry).Callers > 0 }

// keptByLists returns the hosted images whose tags were deleted while a cluster still runs them.
func (s *service) keptByLists(ctx context.Context, known []Manifest) (more []Manifest) {
	isKnown := map[content.Ref]bool{}
	for _, m := range known {
		isKnown[m.Ref().At(m.Digest)] = true
	}
	records, _ := s.Store.InUse().Lists()
	for _, r := range records.All() {
		isHostedDigest := r.Tag == "" && r.Registry != content.ListsRegistry && s.Live().Hosted(r.Registry)
		if !isHostedDigest || isKnown[r.Ref()] || !r.IsListed(s.Now()) {
			continue
		}
		if _, err := s.locate(ctx, r.Ref()); !errors.Is(err, content.ErrNotFound) {
			more = append(more, Manifest{Registry: r.Registry, Repository: r.Repo, Digest: r.Digest, At: r.First, Replaced: true})
		}
	}
	return more
}

func (s *service) recalled() (all []content.Digest) {
	for _, r := range s.Store.Recalls() {
		if r.Undone {
			continue
		}
		for _, text := range append(r.Platforms(), r.Digest) {
			d, _ := content.ParseDigest(text) // the list has checked it
			all = append(all, d)
		}
	}
	return all
}

func (s *service) histories() Histories {
	all := Histories{}
	for _, p := range s.Store.PinsOf(cache.PushOwner) {
		if p.Ref.Tag == "" || p.Ref.Registry == content.ListsRegistry || s.isByCaller(p.Ref.Registry) {
			continue
		}
		for _, v := range s.Store.History(p.Ref) {
			if v.Digest != p.Manifest() {
				all[p.Ref.String()] = append(all[p.Ref.String()], Version{v.Digest, v.Since.UTC()})
			}
		}
	}
	return all
}

// historiesOfAll joins the histories of all members: each knows the pushes that it has taken.
func (s *service) historiesOfAll(ctx context.Context) (Histories, []string) {
	all := s.histories()
	others, silent := shared.AskAll[Histories](ctx, s.Cluster, memberTimeout, historiesPath, struct{}{})
	for _, other := range others {
		for tag, versions := range other {
			all[tag] = append(all[tag], versions...)
			slices.SortStableFunc(all[tag], func(a, b Version) int { return b.Since.Compare(a.Since) })
		}
	}
	return all, silent
}
