package server

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cluster"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/internal/shared"
)

// The manifests of an image are at the member that owns its repository, and each of its layers is at the member that owns that. So
// the members list their images with what they lack of them, and then say which of that they have.

// memberImages is what a member sends another one about its images.
type memberImages struct {
	Images []memberImage `json:"images"`
	More   bool          `json:"more"`
}

type memberImage struct {
	StoredImage
	Missing []missingPart `json:"missing,omitempty"`
}

type missingPart struct {
	Digest   string `json:"digest"`
	Size     int64  `json:"size"`
	Platform string `json:"platform,omitempty"`
	Manifest bool   `json:"manifest,omitempty"`
}

// imagesQuery says which images are listed.
type imagesQuery struct {
	search, after string // they have names with this text, which follow that one
	most          int
	mayRead       func(content.Ref) bool
}

const (
	memberImagesPath = "/images" // GET: memberImages
	memberPartsPath  = "/parts"  // POST: partsQuery → partsAnswer
	maxPartsQuery    = 64 << 20
)

// imagesTimeout is how long the members may take for all questions about images. Tests have more time.
var imagesTimeout = 4 * time.Second

// partsQuery asks a member what it has of images, and when clients have asked it for them.
type partsQuery struct {
	Digests []string `json:"digests"`
	Images  []string `json:"images"`
}

type partsAnswer struct {
	Stored []bool      `json:"stored"`
	Pulled []time.Time `json:"pulled"`
}

// forMembers answers other members' requests for the admin API, and those that only members make.
func (r *Server) forMembers() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("/", func(w http.ResponseWriter, req *http.Request) {
		r.live.Load().operations.ServeHTTP(w, req.WithContext(context.WithValue(req.Context(), hereKey{}, true)))
	})
	mux.HandleFunc("GET "+memberImagesPath, func(w http.ResponseWriter, req *http.Request) {
		q := req.URL.Query()
		most, _ := strconv.Atoi(q.Get("limit"))
		_ = json.NewEncoder(w).Encode(r.listImages(req.Context(), imagesQuery{search: q.Get("search"), after: q.Get("after"), most: most}))
	})
	mux.HandleFunc("GET "+memberClientsPath, func(w http.ResponseWriter, _ *http.Request) {
		_ = json.NewEncoder(w).Encode(r.seen.report())
	})
	mux.HandleFunc("POST "+memberPartsPath, func(w http.ResponseWriter, req *http.Request) {
		var q partsQuery
		if err := json.NewDecoder(io.LimitReader(req.Body, maxPartsQuery)).Decode(&q); err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		_ = json.NewEncoder(w).Encode(r.partsOf(q))
	})
	mux.Handle(shared.Route, r.lists)
	r.features.answerMembers(mux)
	return mux
}

func (r *Server) partsOf(q partsQuery) (a partsAnswer) {
	for _, text := range q.Digests {
		d, err := content.ParseDigest(text)
		a.Stored = append(a.Stored, err == nil && r.store.Holds(d))
	}
	for _, image := range q.Images {
		a.Pulled = append(a.Pulled, r.store.Pulled(tagOf(image)))
	}
	return a
}

// tagOf parses the name of a listed image.
func tagOf(image string) content.Ref {
	registry, rest, _ := strings.Cut(image, "/")
	colon := max(0, strings.LastIndexByte(rest, ':'))
	return content.Ref{Registry: registry, Repo: rest[:colon], Kind: content.KindManifest, Tag: strings.TrimPrefix(rest[colon:], ":")}
}

// imagesOfMember returns the first images of another member that the client may read.
func (c *clusterNode) imagesOfMember(ctx context.Context, m cluster.Member, q imagesQuery) (all memberImages, err error) {
	for limit := q.most; ; limit *= 2 { // most of them may be others' images
		var page memberImages
		path := memberImagesPath + "?" + url.Values{"search": {q.search}, "after": {q.after}, "limit": {strconv.Itoa(limit)}}.Encode()
		if err := c.askMember(ctx, m, http.MethodGet, path, nil, &page); err != nil {
			return all, err
		}
		for _, i := range page.Images {
			if q.after = i.Image; q.mayRead(tagOf(i.Image)) {
				all.Images = append(all.Images, i)
			}
		}
		if all.More = page.More; !page.More || len(all.Images) >= q.most {
			return all, nil
		}
	}
}

// images returns the first images of all members. own are those of this one.
func (c *clusterNode) images(ctx context.Context, q imagesQuery, own memberImages, partsOf func(partsQuery) partsAnswer) Images {
	ctx, cancel := context.WithTimeout(ctx, imagesTimeout)
	defer cancel()
	var mu sync.Mutex
	lists := map[string]memberImages{c.name: own}
	silent := c.eachOther(ctx, func(ctx context.Context, m cluster.Member) error {
		list, err := c.imagesOfMember(ctx, m, q)
		mu.Lock()
		defer mu.Unlock()
		lists[m.Name] = list
		return err
	})
	found, more := map[string]map[string]memberImage{}, false // by image and member
	for member, list := range lists {
		more = more || list.More
		for _, i := range list.Images {
			if found[i.Image] == nil {
				found[i.Image] = map[string]memberImage{}
			}
			found[i.Image][member] = i
		}
	}
	names := slices.Sorted(maps.Keys(found))
	doc := Images{Schema: Schema, Images: []StoredImage{}, More: more || len(names) > q.most}
	names = names[:min(len(names), q.most)]
	images := make([]memberImage, len(names))
	for k, name := range names {
		images[k] = c.oneOf(name, found[name])
	}
	doc.Silent = c.complete(ctx, images, partsOf, silent)
	for _, i := range images {
		doc.Images = append(doc.Images, i.StoredImage)
	}
	return doc
}

// oneOf returns what the members say of an image as one. If a tag stands for different digests, that of its owner counts.
func (c *clusterNode) oneOf(name string, by map[string]memberImage) memberImage {
	members := slices.Sorted(maps.Keys(by))
	if owners := c.router.Order(tagOf(name)); len(owners) > 0 {
		if _, there := by[owners[0]]; there {
			members = slices.Insert(members, 0, owners[0])
		}
	}
	one := by[members[0]]
	for _, member := range members[1:] {
		other := by[member]
		if other.Digest == one.Digest && other.unknownParts() < one.unknownParts() {
			other.Pinned, other.Pushed, other.Pulled, one = one.Pinned, one.Pushed, one.Pulled, other
		}
		one.Pinned, one.Pushed = one.Pinned || by[member].Pinned, one.Pushed || by[member].Pushed
		if at := by[member].Pulled; at.After(one.Pulled) {
			one.Pulled = at
		}
	}
	return one
}

// unknownParts returns how many manifests are missing. Nothing is known of what these need.
func (i memberImage) unknownParts() (n int) {
	for _, m := range i.Missing {
		if m.Manifest {
			n++
		}
	}
	return n
}

// complete adds to images what other members have of them. First the owner of each part is asked, and then all members. It returns
// the silent members with those that are silent now.
func (c *clusterNode) complete(ctx context.Context, images []memberImage, partsOf func(partsQuery) partsAnswer, silent []string) []string {
	v := c.members.View()
	stored, first, names := map[string]bool{}, map[string][]string{}, make([]string, len(images))
	for k, i := range images {
		names[k] = i.Image
		for _, m := range i.Missing {
			_, known := stored[m.Digest]
			d, err := content.ParseDigest(m.Digest)
			if known || m.Manifest || err != nil {
				continue
			}
			stored[m.Digest] = false
			for _, owner := range v.Ring.Owners(cluster.KeyOf(tagOf(i.Image).Blob(d)), 1) {
				first[owner.Name] = append(first[owner.Name], m.Digest)
			}
		}
	}
	owned := func(member string) partsQuery { return partsQuery{first[member], names} }
	silent = c.askParts(ctx, partsOf, silent, owned, func(q partsQuery, a partsAnswer) {
		for k, d := range q.Digests {
			stored[d] = stored[d] || a.Stored[k]
		}
		for k, at := range a.Pulled {
			if at.After(images[k].Pulled) {
				images[k].Pulled = at
			}
		}
	})
	var rest []string
	for d, there := range stored {
		if !there {
			rest = append(rest, d)
		}
	}
	if len(rest) > 0 {
		silent = c.askParts(ctx, partsOf, silent, func(string) partsQuery { return partsQuery{Digests: rest} }, func(q partsQuery, a partsAnswer) {
			for k, d := range q.Digests {
				stored[d] = stored[d] || a.Stored[k]
			}
		})
	}
	for k := range images {
		images[k].add(stored)
	}
	return silent
}

// askParts asks all members but the silent ones, this one too, what they have of images. take is called for one answer at a time. It
// returns the silent members with those that are silent now.
func (c *clusterNode) askParts(ctx context.Context, own func(partsQuery) partsAnswer, silent []string, ask func(member string) partsQuery,
	take func(partsQuery, partsAnswer)) []string {
	q := ask(c.name)
	take(q, own(q))
	var mu sync.Mutex
	more := c.eachOther(ctx, func(ctx context.Context, m cluster.Member) error {
		q := ask(m.Name)
		body, err := json.Marshal(q)
		if err != nil || slices.Contains(silent, m.Name) || len(q.Digests)+len(q.Images) == 0 {
			return err
		}
		var a partsAnswer
		if err := c.askMember(ctx, m, http.MethodPost, memberPartsPath, body, &a); err != nil {
			return err
		}
		if len(a.Stored) != len(q.Digests) || len(a.Pulled) != len(q.Images) {
			return errors.New("the answer does not fit the question")
		}
		mu.Lock()
		defer mu.Unlock()
		take(q, a)
		return nil
	})
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(silent, more))))
}

// pulled returns when clients have last pulled some tags at the other members. It fails if a living one does not say so.
func (c *clusterNode) pulled(ctx context.Context, tags []content.Ref) ([]time.Time, error) {
	q, last := partsQuery{}, make([]time.Time, len(tags))
	for _, tag := range tags {
		q.Images = append(q.Images, tag.String())
	}
	silent := c.askParts(ctx, func(partsQuery) partsAnswer { return partsAnswer{} }, nil, func(string) partsQuery { return q },
		func(_ partsQuery, a partsAnswer) {
			for i, at := range a.Pulled {
				if at.After(last[i]) {
					last[i] = at
				}
			}
		})
	for _, name := range silent {
		if _, lives := c.members.View().Members[name]; lives {
			return nil, fmt.Errorf("%s does not say when they were pulled", name)
		}
	}
	return last, nil
}

// add adds the parts that another member has stored.
func (i *memberImage) add(stored map[string]bool) {
	lacks, counted := map[string]bool{}, map[string]bool{} // by platform; by digest
	for _, m := range i.Missing {
		there := !m.Manifest && stored[m.Digest]
		lacks[m.Platform] = lacks[m.Platform] || !there
		if there && !counted[m.Digest] { // platforms may share layers
			counted[m.Digest] = true
			i.Size += m.Size
		}
	}
	i.Whole = true
	for platform, some := range lacks {
		if i.Whole = i.Whole && !some; !some && platform != "" {
			i.Platforms = append(i.Platforms, platform)
		}
	}
	slices.Sort(i.Platforms)
}
