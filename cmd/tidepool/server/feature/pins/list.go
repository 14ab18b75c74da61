package pins

import (
	"cmp"
	"net/http"
	"slices"
	"time"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cluster"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature"
)

// Pins is the document GET /api/v1/pins.
type Pins struct {
	Schema int           `json:"schema"`
	Bytes  int64         `json:"bytes"` // on disk, what several pins keep counted once
	Pins   []PinnedImage `json:"pins"`
	Silent []string      `json:"silent,omitempty"` // members that did not answer
}

type PinnedImage struct {
	Image   string    `json:"image"`
	Digest  string    `json:"digest"`
	Owner   string    `json:"owner"`             // operator: by hand; rules: by warm in the configuration; push: by a client
	Members []string  `json:"members,omitempty"` // that have pinned it, in a cluster
	Pinned  time.Time `json:"pinned"`
	AsOf    time.Time `json:"as_of,omitzero"` // when the upstream said that the name stands for the digest
	Parts   int       `json:"parts"`
	Size    int64     `json:"size_bytes"`
	Whole   bool      `json:"whole"` // all of it is here; what is damaged is fetched again by the next warming
}

// servePins leaves out the pushed images on request, which may be a hundred thousand beside a few pins.
func (s *service) servePins(req *http.Request) (Pins, error) {
	if req.URL.Query().Get("pushed") != "false" {
		return s.list(s.Store.Pins()), nil
	}
	return s.list(s.Store.PinsExcept(func(owner string) bool { return owner == cache.PushOwner })), nil
}

func (s *service) list(pins []cache.Pin) Pins {
	list := Pins{Schema: feature.Schema, Bytes: s.Store.Stats().PinnedBytes, Pins: []PinnedImage{}}
	for _, p := range pins {
		if p.Owner == cache.UnusedOwner || p.Ref.Registry == content.ListsRegistry {
			continue // it is no image, or is about to go
		}
		d := PinnedImage{Image: p.Ref.String(), Owner: p.Owner, Pinned: p.At.UTC(), Parts: len(p.Parts), Size: p.Bytes(), Whole: true}
		for n, x := range p.Parts {
			d.Whole = d.Whole && s.Store.Holds(x.Digest)
			if n == 0 {
				d.Digest, d.AsOf = x.Digest.String(), x.AsOf.UTC()
			}
		}
		list.Pins = append(list.Pins, d)
	}
	return list
}

// mergePins makes one line of the pins of an image that several members have, and of their copies.
func (s *service) mergePins(doc *Pins, others map[string]Pins, silent []string) {
	doc.Silent = silent
	byMember := func(member string, pins []PinnedImage) []PinnedImage {
		for i, p := range pins {
			home, owner := cluster.HomeOf(cluster.PinnedAt{Owner: p.Owner, Member: member})
			pins[i].Owner, pins[i].Members = owner, []string{home}
		}
		return pins
	}
	lists := [][]PinnedImage{byMember(s.Cluster.Name, doc.Pins)}
	for member, other := range others {
		lists = append(lists, byMember(member, other.Pins))
		doc.Bytes += other.Bytes
	}
	doc.Pins = feature.AddUp(func(p PinnedImage) [2]string { return [2]string{p.Image, p.Owner} }, func(to *PinnedImage, from PinnedImage) {
		members := append(to.Members, from.Members...)
		if from.Digest == to.Digest {
			to.Whole = to.Whole || from.Whole
		} else if from.Pinned.After(to.Pinned) {
			*to = from
		}
		slices.Sort(members)
		to.Members = slices.Compact(members)
	}, lists...)
	slices.SortStableFunc(doc.Pins, func(a, b PinnedImage) int {
		return cmp.Or(cmp.Compare(a.Image, b.Image), cmp.Compare(a.Owner, b.Owner))
	})
}
