package images

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/tidepool-oci/tidepool/cache/base/system"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/imagename"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature"
	"github.com/tidepool-oci/tidepool/proxy/admin"
)

// Helm charts and operators hide their images, so people install once online and export what that has pulled.

// PulledPath is where tidepool ls --since asks.
const PulledPath = "/api/v1/pulled"

// Pulled is the document GET /api/v1/pulled.
type Pulled struct {
	Schema int           `json:"schema"`
	Images []PulledImage `json:"images"`
	More   bool          `json:"more"`             // earlier pulls within the period are forgotten
	Silent []string      `json:"silent,omitempty"` // members that did not answer
}

// PulledImage is a manifest that a client has requested.
type PulledImage struct {
	Repository string           `json:"repository"`
	Tag        string           `json:"tag,omitempty"`
	Digest     string           `json:"digest"`
	At         time.Time        `json:"last_pull"`
	PartOf     []content.Digest `json:"part_of,omitempty"` // indexes that list it; only between members
}

// Name returns the image as tidepool export takes it: with its digest, and its tag if it was pulled by one.
func (i PulledImage) Name() string {
	if i.Tag == "" {
		return i.Repository + "@" + i.Digest
	}
	return i.Repository + ":" + i.Tag + "@" + i.Digest
}

const (
	pullsFile = "pulled.json"
	// maxPulls bounds the memory and the file. When it is reached, the older half is forgotten.
	maxPulls = 10_000
	// pullTimesEvery is how often the file is rewritten only because known images were pulled again.
	pullTimesEvery = 10 * time.Minute
)

type pullKey struct{ registry, repo, tag, digest string }

// recentPulls remembers when each manifest was last requested.
type recentPulls struct {
	mu        sync.Mutex
	last      map[pullKey]time.Time
	forgotten time.Time // the latest pull that is not remembered

	hasNew, hasRepeated bool // since the file was written
	saved               time.Time
}

// savedPulls is the content of the file.
type savedPulls struct {
	Forgotten time.Time     `json:"forgotten,omitzero"`
	Images    []PulledImage `json:"images"`
}

func (p *recentPulls) load(text []byte) {
	var saved savedPulls
	_ = json.Unmarshal(text, &saved) // without the file, the list begins now
	p.last, p.forgotten = map[pullKey]time.Time{}, saved.Forgotten
	for _, i := range saved.Images {
		repo := imagename.TagOf(i.Repository + ":")
		p.last[pullKey{repo.Registry, repo.Repo, i.Tag, i.Digest}] = i.At
	}
}

// unsaved returns the content of the file if it should be written now.
func (p *recentPulls) unsaved(now time.Time, isLastChance bool) []byte {
	p.mu.Lock()
	isDue := p.hasNew || p.hasRepeated && (isLastChance || now.Sub(p.saved) >= pullTimesEvery)
	if isDue {
		p.hasNew, p.hasRepeated, p.saved = false, false, now
	}
	p.mu.Unlock()
	if !isDue {
		return nil
	}
	images, forgotten := p.since(time.Time{})
	text, _ := json.Marshal(savedPulls{forgotten, images}) // it has only texts and times
	return text
}

func (p *recentPulls) add(key pullKey, at time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	_, isKnown := p.last[key]
	p.last[key], p.hasRepeated, p.hasNew = at, true, p.hasNew || !isKnown
	if len(p.last) <= maxPulls {
		return
	}
	keys := slices.SortedFunc(maps.Keys(p.last), func(a, b pullKey) int { return p.last[a].Compare(p.last[b]) })
	for _, old := range keys[:maxPulls/2] {
		p.forgotten = p.last[old]
		delete(p.last, old)
	}
}

// byDigest returns the last pull of each manifest by any name, under a key without a tag.
func (p *recentPulls) byDigest() map[pullKey]time.Time {
	p.mu.Lock()
	defer p.mu.Unlock()
	last := map[pullKey]time.Time{}
	for key, at := range p.last {
		key.tag = ""
		last[key] = system.Later(last[key], at.UTC())
	}
	return last
}

func (p *recentPulls) since(start time.Time) (images []PulledImage, forgotten time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for key, at := range p.last {
		if !at.Before(start) {
			images = append(images, PulledImage{Repository: key.registry + "/" + key.repo, Tag: key.tag, Digest: key.digest, At: at.UTC()})
		}
	}
	return images, p.forgotten
}

// recordPull records a client's request for a manifest. Those of tidepool's own commands do not count.
func (s *service) recordPull(x *feature.Use) {
	if !x.Pull.IsResolved() || x.Pull.IsCommand || x.Digest == "" {
		return
	}
	s.pulls.add(pullKey{x.Ref.Registry, x.Ref.Repo, x.Ref.Tag, x.Digest}, x.At)
}

func (s *service) servePulled() http.HandlerFunc {
	return admin.Answered(http.StatusBadRequest, func(req *http.Request) (Pulled, error) {
		period, err := time.ParseDuration(req.URL.Query().Get("since"))
		if err != nil || period <= 0 {
			return Pulled{}, fmt.Errorf("since is %.40q: it must be a duration, such as 2h", req.URL.Query().Get("since"))
		}
		doc := s.ownPulled(s.Now().Add(-period))
		if feature.IsFromMember(req.Context()) {
			return doc, nil
		}
		if s.IsAboutAll(req.Context(), feature.AllMembers) {
			s.AddOthers(req.Context(), http.MethodGet, feature.PathHere(req), nil, &doc, mergePulled)
		}
		search := s.searchText(req.URL.Query().Get("search"))
		doc.Images = slices.DeleteFunc(imagesAmong(doc.Images), func(i PulledImage) bool { return !strings.Contains(i.Name(), search) })
		return doc, nil
	})
}

func (s *service) ownPulled(start time.Time) Pulled {
	images, forgotten := s.pulls.since(start)
	for n, i := range images {
		if d, err := content.ParseDigest(i.Digest); err == nil && i.Tag == "" {
			images[n].PartOf = s.Store.ParentsOf(d)
		}
	}
	return Pulled{Schema: feature.Schema, Images: images, More: !forgotten.Before(start)}
}

func mergePulled(doc *Pulled, others map[string]Pulled, silent []string) {
	lists := [][]PulledImage{doc.Images}
	for _, other := range others {
		lists, doc.More = append(lists, other.Images), doc.More || other.More
	}
	doc.Images = feature.AddUp(PulledImage.Name, func(to *PulledImage, from PulledImage) {
		to.PartOf = append(to.PartOf, from.PartOf...)
		to.At = system.Later(to.At, from.At)
	}, lists...)
	doc.Silent = silent
}

// imagesAmong reduces requests for manifests to the images that they were for. A client requests a tag, then its digest, a platform's
// digest and perhaps signatures, and an export of the tag has all of these. If a tag has moved, its earlier images lose it.
func imagesAmong(pulls []PulledImage) []PulledImage {
	slices.SortFunc(pulls, func(a, b PulledImage) int { return b.At.Compare(a.At) })
	pulled, covered, tags := map[string]bool{}, map[string]bool{}, map[string]bool{}
	for n, p := range pulls {
		tag := p.Repository + ":" + p.Tag
		if _, isSignature := content.AttachedTo(p.Tag); tags[tag] && !isSignature {
			pulls[n].Tag = ""
		}
		byDigest := p.Repository + "@" + p.Digest
		tags[tag], pulled[byDigest], covered[byDigest] = true, true, covered[byDigest] || pulls[n].Tag != ""
	}
	images := []PulledImage{}
	for _, p := range pulls {
		_, isSignature := content.AttachedTo(p.Tag)
		isPart := slices.ContainsFunc(p.PartOf, func(index content.Digest) bool { return pulled[p.Repository+"@"+index.String()] })
		if isSignature || p.Tag == "" && (isPart || covered[p.Name()]) {
			continue
		}
		p.PartOf, covered[p.Name()] = nil, true
		images = append(images, p)
	}
	slices.SortFunc(images, func(a, b PulledImage) int { return cmp.Compare(a.Name(), b.Name()) })
	return images
}
