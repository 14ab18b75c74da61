package images

import (
	"cmp"
	"net/http"
	"slices"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature"
)

// Downloads is the document GET /api/v1/downloads.
type Downloads struct {
	Schema    int        `json:"schema"`
	Downloads []Download `json:"downloads"`
	Silent    []string   `json:"silent,omitempty"` // members that did not answer
}

// Download is a blob that is being fetched.
type Download struct {
	Image    string `json:"image"`
	Size     int64  `json:"size_bytes"`
	Received int64  `json:"received_bytes"`
}

func (s *service) downloads(*http.Request) (Downloads, error) {
	doc := Downloads{Schema: feature.Schema, Downloads: []Download{}}
	for _, t := range s.Store.Transfers() {
		doc.Downloads = append(doc.Downloads, Download{t.Ref.String(), t.Size, t.Received})
	}
	slices.SortStableFunc(doc.Downloads, func(a, b Download) int { return cmp.Compare(a.Image, b.Image) })
	return doc, nil
}

// mergeDownloads makes one line of a blob that several members receive, with the one that has most of it.
func mergeDownloads(doc *Downloads, others map[string]Downloads, silent []string) {
	doc.Silent = silent
	lists := [][]Download{doc.Downloads}
	for _, other := range others {
		lists = append(lists, other.Downloads)
	}
	doc.Downloads = feature.AddUp(func(d Download) string { return d.Image }, func(to *Download, from Download) {
		to.Received = max(to.Received, from.Received)
	}, lists...)
	slices.SortStableFunc(doc.Downloads, func(a, b Download) int { return cmp.Compare(a.Image, b.Image) })
}
