package tags

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/imagename"
	"github.com/tidepool-oci/tidepool/cache/waiting"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/shared"
)

// RefreshRequest is the body of POST /api/v1/refresh.
type RefreshRequest struct {
	Image string `json:"image"`
}

// Refreshed is the response to POST /api/v1/refresh.
type Refreshed struct {
	Schema   int       `json:"schema"`
	Image    string    `json:"image"`
	Digest   string    `json:"digest"`             // at the upstream
	Previous string    `json:"previous,omitempty"` // "": the tag was not cached
	Endpoint string    `json:"endpoint,omitempty"` // that has answered, if the upstream has several
	Changed  bool      `json:"changed"`
	Served   string    `json:"served,omitempty"` // what clients get; "": nothing
	Reason   string    `json:"reason,omitempty"` // why that is not Digest, or why Digest may be outdated
	Checked  time.Time `json:"checked"`
	Silent   []string  `json:"silent,omitempty"` // members that may serve the previous digest until its TTL expires

	Effect feature.Effect `json:"effect,omitzero"`
}

// attempt is the result of a refresh at one member.
type attempt struct {
	Refreshed
	Error   string `json:"error,omitempty"`
	Missing bool   `json:"missing,omitempty"`
}

const refreshTimeout = time.Minute

// refresh revalidates a tag with its upstream now, whatever its TTL, and makes sure that all members serve the result.
func (s *service) refresh(ctx context.Context, image string) (Refreshed, error) {
	name, err := s.Target(ctx, image)
	if err != nil {
		return Refreshed{}, err
	}
	ref := name.Ref
	if !ref.Digest.IsZero() {
		return Refreshed{}, fmt.Errorf("%q is a digest, and a digest never changes: specify a tag, such as alpine:3", image)
	}
	var result attempt
	watch := s.Watch(ctx, nil, name.Places...)
	_, err = s.Store.Route(ctx, name.Places).First(content.WithAsking(ctx), func(tag content.Ref) error {
		switch result = s.refreshAtOwner(ctx, tag); {
		case result.Missing:
			return content.ErrNotFound
		case result.Error != "":
			return errors.New(result.Error)
		}
		return nil
	})
	if err != nil {
		return Refreshed{}, fmt.Errorf("cannot refresh %s: %s", ref, strings.TrimPrefix(result.Error, ref.String()+": "))
	}
	_, _ = s.adopt(ctx, result.Refreshed) // it never fails
	_, result.Silent = shared.AskAll[struct{}](ctx, s.Cluster, s.Timing.MemberTimeout, feature.AdoptTagPath, result.Refreshed)
	result.Effect = watch.Effect(ctx)
	return result.Refreshed, nil
}

// refreshAtOwner has the member refresh a tag from which the others get it. If that one cannot be asked, this member does, as for a client.
func (s *service) refreshAtOwner(ctx context.Context, tag content.Ref) (result attempt) {
	if owner := s.Decider(tag); owner != s.Cluster.Self() {
		ctx, cancel := context.WithTimeout(ctx, refreshTimeout)
		defer cancel()
		if s.Cluster.Ask(ctx, owner, memberRefreshPath, tag, &result) == nil {
			return result
		}
	}
	result, _ = s.refreshHere(ctx, tag) // a failure is a part of the result
	return result
}

func (s *service) refreshHere(ctx context.Context, tag content.Ref) (attempt, error) {
	if obstacle := s.obstacle(ctx, tag); obstacle.Error != "" {
		return obstacle, nil
	}
	ctx, cancel := context.WithTimeout(ctx, refreshTimeout)
	defer cancel()
	previous := s.newest(tag)
	began := s.Now()
	// Unlike a client's request, a refresh waits for a slow upstream instead of settling for the stale digest.
	asking := content.WithAsking(content.WithUrgency(content.WithRequester(ctx, &content.Requester{Agent: "refresh"}), content.Warming))
	manifest, err := s.Store.Open(waiting.WithoutLimit(asking), tag, content.Whole)
	doc := Refreshed{Schema: feature.Schema, Image: tag.String(), Digest: s.newest(tag), Previous: previous, Checked: s.Store.AsOf(tag).UTC()}
	switch {
	case isWithheld(err):
		doc.Reason = err.Error()
	case err != nil:
		return attempt{Error: err.Error(), Missing: s.isMissing(tag, err)}, nil
	default:
		_ = manifest.Close() // it is in memory
		if manifest.Stale() {
			return attempt{Error: s.whyStale(ctx, tag) + "; clients still get " + manifest.Digest.String()}, nil
		}
		doc.Served, doc.Reason = manifest.Digest.String(), feature.Describe(tag, manifest.Reason)
		if doc.Reason == "" {
			doc.Digest = doc.Served
		}
	}
	if age := began.Sub(doc.Checked); doc.Reason == "" && !doc.Checked.IsZero() && age > time.Second {
		doc.Reason = fmt.Sprintf("the upstream is a cache that did not revalidate the tag, and last checked it %v ago; refresh it there first",
			age.Round(time.Second))
	}
	doc.Endpoint = s.Live().Registries.AnsweredBy(tag)
	doc.Changed = previous != "" && doc.Digest != previous
	return attempt{Refreshed: doc}, nil
}

// obstacle returns why a tag does not follow its upstream at all.
func (s *service) obstacle(ctx context.Context, tag content.Ref) attempt {
	live := s.Live()
	_, isSetHere := s.Store.FindPin(cache.PushOwner, tag)
	switch {
	case live.Hosted(tag.Registry):
		_, err := s.Store.Stat(ctx, tag)
		return attempt{Error: tag.Registry + " is hosted here, so there is no upstream to check", Missing: s.isMissing(tag, err)}
	case live.Registries.IsOffline(tag.Registry):
		return attempt{Error: tag.Registry + " is in offline mode (tidepool offline off ends it)"}
	case live.Config.Aging(tag).Fresh == cache.Forever && s.newest(tag) != "":
		return attempt{Error: "a rule under tags keeps its first digest permanently; to fetch the tag again, run tidepool purge first"}
	case isSetHere && feature.TakesPushes(live.Config, tag.Registry, false) != nil:
		return attempt{Error: "it was imported or set with tidepool tag; tidepool tag --release makes it follow its upstream again"}
	}
	return attempt{}
}

// newest returns the digest that the upstream last reported for a tag, or "".
func (s *service) newest(tag content.Ref) string {
	if history := s.Store.History(tag); len(history) > 0 {
		return history[0].Digest.String()
	}
	return ""
}

func (s *service) whyStale(ctx context.Context, tag content.Ref) string {
	digest, err := s.probe(ctx, tag)
	if err != nil {
		return err.Error()
	}
	return fmt.Sprintf("%s reports %s, but that manifest could not be fetched (tidepool status shows the rate limits)", tag.Registry, digest)
}

// adopt discards what this member has cached about a tag that another member has refreshed. Gossip does the same for a changed digest, but
// only after a moment, and not for a cached 404.
func (s *service) adopt(ctx context.Context, doc Refreshed) (struct{}, error) {
	tag := imagename.TagOf(doc.Image)
	digest, err := content.ParseDigest(doc.Digest)
	if s.Cluster == nil || err != nil {
		return struct{}{}, nil
	}
	s.Store.Outdate(tag, digest, doc.Checked)
	ctx = content.WithRequester(ctx, &content.Requester{Agent: "refresh", Purpose: content.ToInspect})
	if _, err := s.Store.Stat(ctx, tag); s.isMissing(tag, err) {
		_, _ = s.Store.Stat(content.WithAsking(ctx), tag) // after a failure, the 404 expires as usual
	}
	return struct{}{}, nil
}
