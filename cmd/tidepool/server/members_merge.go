package server

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cluster"
	"github.com/tidepool-oci/tidepool/metrics"
)

// ofCluster returns a handler for the admin API whose documents are those of the whole cluster. own has this member's.
func (r *Server) ofCluster(own http.Handler) http.Handler {
	c := r.cluster
	if c == nil {
		return own
	}
	mux := http.NewServeMux()
	mux.Handle("/", own)
	const here = true
	mux.HandleFunc("GET /api/v1/images", func(w http.ResponseWriter, req *http.Request) {
		if isHere(req, here) {
			req = req.WithContext(context.WithValue(req.Context(), hereKey{}, true))
		}
		own.ServeHTTP(w, req)
	})
	mux.Handle("GET /api/v1/inventory", r.inventoryOfCluster(own))
	mux.Handle("GET /api/v1/about", merged(c, own, !here, mergeAbout))
	mux.Handle("GET /api/v1/pins", merged(c, own, here, c.mergePins))
	mux.Handle("GET /api/v1/history", merged(c, own, !here, c.mergeHistory))
	offline := merged(c, own, !here, mergeOffline)
	mux.Handle("GET /api/v1/offline", offline)
	mux.Handle("PUT /api/v1/offline", offline)
	mux.Handle("PUT /api/v1/offline/{upstream}", offline)
	mux.Handle("GET /api/v1/downloads", merged(c, own, here, mergeDownloads))
	mux.Handle("GET /api/v1/failures", merged(c, own, here, mergeFailures))
	mux.Handle("GET /api/v1/saved", merged(c, own, here, mergeSaved))
	mux.Handle("GET /api/v1/report", merged(c, own, !here, mergeReport))
	mux.Handle("GET /api/v1/days", merged(c, own, here, mergeDays))
	return mux
}

// mergePins makes one line of the pins of an image that several members have, and of their copies.
func (c *clusterNode) mergePins(doc *Pins, others map[string]Pins, silent []string) {
	doc.Silent = silent
	byMember := func(member string, pins []PinnedImage) []PinnedImage {
		for i, p := range pins {
			home, owner := cluster.HomeOf(cluster.PinnedAt{Pin: cache.Pin{Owner: p.Owner}, Member: member})
			pins[i].Owner, pins[i].Members = owner, []string{home}
		}
		return pins
	}
	lists := [][]PinnedImage{byMember(c.name, doc.Pins)}
	for member, other := range others {
		lists = append(lists, byMember(member, other.Pins))
		doc.Bytes += other.Bytes
	}
	doc.Pins = addUp(func(p PinnedImage) [2]string { return [2]string{p.Image, p.Owner} }, func(to *PinnedImage, from PinnedImage) {
		members := append(to.Members, from.Members...)
		if from.Digest == to.Digest {
			to.Whole = to.Whole || from.Whole
		} else if from.Pinned.After(to.Pinned) {
			*to = from
		}
		slices.Sort(members)
		to.Members = slices.Compact(members)
	}, lists...)
	content.SortBy(doc.Pins, func(a, b PinnedImage) int {
		return cmp.Or(cmp.Compare(a.Image, b.Image), cmp.Compare(a.Owner, b.Owner))
	})
}

// mergeHistory uses the history of the member that has asked the registry last: it owns the tag. Others may know what was before.
func (c *clusterNode) mergeHistory(doc *History, others map[string]History, silent []string) {
	doc.Silent = append(doc.Silent, silent...)
	latest := -1
	for i := range doc.Places {
		one := &doc.Places[i]
		held, known := map[string]bool{}, slices.Clone(one.Was)
		owners := c.router.Order(tagOf(one.Image))
		for _, name := range slices.Sorted(maps.Keys(others)) {
			other := others[name]
			if len(other.Places) != len(doc.Places) || other.Places[i].Image != one.Image {
				continue // its configuration differs
			}
			if place := other.Places[i]; place.Seen.After(one.Seen) || place.Seen.Equal(one.Seen) && slices.Index(owners, name) == 0 {
				*one = place
			}
			known = append(known, other.Places[i].Was...)
		}
		for _, was := range known {
			held[was.Digest] = held[was.Digest] || was.Held
		}
		one.Was = withEarlier(one.Was, known)
		for k := range one.Was {
			one.Was[k].Held = held[one.Was[k].Digest]
		}
		if one.Answered = false; !one.Seen.IsZero() && (latest < 0 || one.Seen.After(doc.Places[latest].Seen)) {
			latest = i
		}
	}
	if latest >= 0 {
		doc.Places[latest].Answered = true
	}
}

// withEarlier adds those versions to a history that are older than all in it, and which it does not have.
func withEarlier(history, known []HistoryVersion) []HistoryVersion {
	all := slices.Clone(history)
	content.SortBy(known, func(a, b HistoryVersion) int { return b.Since.Compare(a.Since) })
	for _, was := range known {
		older := len(all) == 0 || was.Since.Before(all[len(all)-1].Since)
		if older && !slices.ContainsFunc(all, func(v HistoryVersion) bool { return v.Digest == was.Digest }) {
			all = append(all, was)
		}
	}
	return append([]HistoryVersion{}, all...)
}

// mergeDownloads makes one line of a blob that several members receive, with the one that has most of it.
func mergeDownloads(doc *Downloads, others map[string]Downloads, silent []string) {
	doc.Silent = silent
	lists := [][]Download{doc.Downloads}
	for _, other := range others {
		lists = append(lists, other.Downloads)
	}
	doc.Downloads = addUp(func(d Download) string { return d.Image }, func(to *Download, from Download) {
		to.Received = max(to.Received, from.Received)
	}, lists...)
	content.SortBy(doc.Downloads, func(a, b Download) int { return cmp.Compare(a.Image, b.Image) })
}

func mergeFailures(doc *Failures, others map[string]Failures, silent []string) {
	doc.Silent = silent
	for member, other := range others {
		for _, f := range other.Failures {
			f.Member = member
			doc.Failures = append(doc.Failures, f)
		}
	}
	content.SortBy(doc.Failures, func(a, b Failure) int { return b.Time.Compare(a.Time) })
	doc.Failures = doc.Failures[:min(len(doc.Failures), maxFailures)]
}

// SavedTraffic is the document GET /api/v1/saved.
type SavedTraffic struct {
	metrics.SavedReport
	Silent []string `json:"silent,omitempty"` // members that did not answer
}

func mergeSaved(doc *SavedTraffic, others map[string]SavedTraffic, silent []string) {
	doc.Silent = silent
	for _, other := range others {
		doc.Add(other.SavedReport)
	}
}

func mergeDays(doc *Days, others map[string]Days, silent []string) {
	doc.Silent = silent
	for _, other := range others {
		metrics.AddDays(doc.Days, other.Days)
	}
}

// OfflineMode is the document GET /api/v1/offline.
type OfflineMode struct {
	Schema    int             `json:"schema"`
	Offline   bool            `json:"offline"`
	Upstreams map[string]bool `json:"upstreams"`
	Differ    []string        `json:"differ,omitempty"` // members with other settings
	Silent    []string        `json:"silent,omitempty"` // members that did not answer
}

func mergeOffline(doc *OfflineMode, others map[string]OfflineMode, silent []string) {
	doc.Silent = silent
	for member, other := range others {
		same := other.Offline == doc.Offline
		for name, offline := range doc.Upstreams {
			same = same && other.Upstreams[name] == offline
		}
		if !same {
			doc.Differ = append(doc.Differ, member)
		}
	}
	slices.Sort(doc.Differ)
}

// SilentMembers begins the first line of an inventory that lacks what some members have. Their names follow.
const SilentMembers = "# These members did not answer, so what they have is not listed: "

// inventoryOfCluster returns a handler for the inventories of all members as one.
func (r *Server) inventoryOfCluster(own http.Handler) http.HandlerFunc {
	return func(w http.ResponseWriter, req *http.Request) {
		if isHere(req, true) {
			own.ServeHTTP(w, req)
			return
		}
		var mu sync.Mutex
		all := r.ownInventory()
		silent := r.cluster.eachOther(req.Context(), func(ctx context.Context, m cluster.Member) error {
			_, text, err := r.cluster.router.Remotes.AskOperator(ctx, m, http.MethodGet, pathAt(req), nil)
			if err != nil {
				return err
			}
			mu.Lock()
			defer mu.Unlock()
			return all.Read(bytes.NewReader(text))
		})
		w.Header().Set("Content-Type", "text/plain; charset=utf-8")
		if len(silent) > 0 {
			fmt.Fprintln(w, SilentMembers+strings.Join(silent, ", "))
		}
		_ = all.Write(w, time.Now()) // an error means that the client left
	}
}
