package inuse

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature"
	"github.com/tidepool-oci/tidepool/proxy/admin"
)

// ListsPath is followed by a slash and a list's name. The clients' listener has that route too, for the list's own token.
const ListsPath = feature.ListsPath

// MaxListed is the number of images that one list may have.
const MaxListed = 20_000

// ListOrder is the body of PUT /api/v1/lists/NAME.
type ListOrder struct {
	Images    []string `json:"images"`
	Platforms []string `json:"platforms,omitempty"` // of the nodes
	Partial   bool     `json:"partial,omitempty"`   // some images could not be read, so none leaves the list
	Clear     bool     `json:"clear,omitempty"`     // confirms that the list is to be empty

	Details map[string]ImageDetails `json:"details,omitempty"` // of some Images
}

// ImageDetails is what a cluster's objects say about an image besides its name.
type ImageDetails struct {
	Observed  bool     `json:"observed,omitempty"`  // its digest is only what a pod reports; new nodes request the tag
	Platforms []string `json:"platforms,omitempty"` // in place of the list's
}

// ListReplaced is its result.
type ListReplaced struct {
	Schema  int          `json:"schema"`
	List    string       `json:"list"`
	Listed  int          `json:"listed"`
	Left    int          `json:"left"`    // digests
	Skipped []ListedFail `json:"skipped"` // images that cannot be kept here
	Failed  []ListedFail `json:"failed"`  // images that could not be looked up this time, so that none has left the list
	Silent  []string     `json:"silent,omitempty"`
}

// ListedFail says why an image is not kept.
type ListedFail struct {
	Image string `json:"image"`
	Error string `json:"error"`
}

// Lists is the document GET /api/v1/lists.
type Lists struct {
	Schema int                 `json:"schema"`
	Lists  map[string][]string `json:"lists"` // the digests of each, sorted
}

// CheckListName returns an error if a list may not have this name.
func CheckListName(name string) error { return feature.CheckListName(name) }

func (s *service) serveLists(l *feature.Live, r *feature.Routes) {
	replace := func(w http.ResponseWriter, req *http.Request) {
		admin.Ordered(func(ctx context.Context, o ListOrder) (ListReplaced, error) {
			return s.replace(ctx, s.newRouter(l, req.Host), req.PathValue("name"), o)
		})(w, req)
	}
	s.HandleList(l, r, "", replace)
	r.Handle("GET "+ListsPath, admin.Answered(0, s.lists))
}

func (o ListOrder) check(name string) error {
	switch {
	case o.Clear && (len(o.Images) > 0 || o.Partial):
		return errors.New("clear empties the list: leave out the images")
	case len(o.Images) == 0 && !o.Clear:
		return errors.New("there are no images, so the list stays as it is; clear empties it")
	case len(o.Images) > MaxListed:
		return fmt.Errorf("a list may have %d images, and this one has %d: make several lists", MaxListed, len(o.Images))
	}
	return feature.CheckListName(name)
}

// replace carries out an order, and returns when the other members have saved the result.
func (s *service) replace(ctx context.Context, names router, name string, o ListOrder) (ListReplaced, error) {
	doc := ListReplaced{Schema: feature.Schema, List: name, Skipped: []ListedFail{}, Failed: []ListedFail{}}
	if err := o.check(name); err != nil {
		return doc, err
	}
	entries, unroutable, err := names.entriesOf(ctx, o)
	if err != nil {
		return doc, err
	}
	isUseless := !o.Clear && !slices.Contains(unroutable, nil)
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(s.Ends, cancel)() // a shutdown does not wait for it
	skipped, failed, left := s.Store.InUse().ReplaceList(ctx, name, entries, !o.Partial && !isUseless)
	for i, text := range o.Images {
		switch why := cmp.Or(unroutable[i], skipped[i]); {
		case failed[i] != nil:
			doc.Failed = append(doc.Failed, ListedFail{text, content.OneLine(failed[i].Error())})
		case why != nil:
			doc.Skipped = append(doc.Skipped, ListedFail{text, content.OneLine(why.Error())})
		default:
			doc.Listed++
		}
	}
	if isUseless {
		s.listSkipped(name, doc.Skipped, false)
		return doc, fmt.Errorf("none of the images can be kept here, so no image has left the list: %s", doc.Skipped[0].Error)
	}
	s.listSkipped(name, slices.Concat(doc.Skipped, doc.Failed), !o.Partial && len(doc.Failed) == 0)
	if err := s.records.Load().Save(); err != nil {
		return doc, fmt.Errorf("the list is in effect, but cannot be saved: %w", err)
	}
	doc.Left = left
	doc.Silent = s.records.Load().Tell(ctx)
	s.Log.Info("replaced a list of images in use", zap.String("list", name), zap.Int("listed", doc.Listed), zap.Int("left", doc.Left),
		zap.Int("skipped", len(doc.Skipped)), zap.Int("failed", len(doc.Failed)))
	return doc, nil
}

func (s *service) lists(*http.Request) (Lists, error) {
	doc := Lists{Schema: feature.Schema, Lists: map[string][]string{}}
	records, _ := s.Store.InUse().Lists()
	for _, x := range records.All() {
		for _, l := range x.Listings {
			isKept := len(x.Versions) > 0 && s.Live().Upstream(x.Registry).Callers == 0 || s.Live().Config.Hosted(x.Registry)
			if isOn := !l.Left && x.Tag == ""; isOn && isKept && !strings.HasSuffix(l.List, skippedSuffix) {
				doc.Lists[l.List] = append(doc.Lists[l.List], x.Key())
			}
		}
	}
	for _, images := range doc.Lists {
		slices.Sort(images)
	}
	return doc, nil
}
