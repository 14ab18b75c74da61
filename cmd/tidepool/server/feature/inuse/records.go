package inuse

import (
	"context"
	"time"

	"github.com/tidepool-oci/tidepool/cache/base/keyed"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/shared"
)

const recordsList = "in-use"

// record is what this package needs from the cache's record of an image in use, whose type is internal to the cache.
type record[R any] interface {
	keyed.Entry[R]
	Ref() content.Ref
	IsListed(now time.Time) bool
	ListedPart() (R, bool)
}

// sharedList is the part of shared.List that does not depend on the type of its entries.
type sharedList interface {
	Save() error
	Tell(context.Context, ...string) (silent []string)
	WasExchanged() bool
}

type sharedRecords struct {
	sharedList
	listedIn func(encoded []byte) ([]content.Ref, error) // decodes another instance's records
}

// shareRecords replicates the records to the other members, and their listed parts to the bucket and to backups.
func shareRecords[R record[R]](s *service, own *keyed.List[R]) *sharedRecords {
	list := s.Lists.Share(own, shared.Options[R]{Name: recordsList, Lasting: func(r R) (R, bool) {
		if s.Live().Upstream(r.Ref().Registry).Callers > 0 { // under access: caller, even the names of images are confidential
			return r, false
		}
		return r.ListedPart()
	}})
	return &sharedRecords{list, func(encoded []byte) (names []content.Ref, err error) {
		records, err := list.Decode(encoded)
		for _, r := range records {
			if r.IsListed(s.Now()) {
				names = append(names, r.Ref())
			}
		}
		return names, err
	}}
}
