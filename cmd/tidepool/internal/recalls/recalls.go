// Package recalls carries out operators' orders to recall images, keeps their list the same at all members and in the bucket, and finds
// out who has pulled such an image. Package cache refuses what the list has.
package recalls

import (
	"time"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/bucket"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/internal/shared"
)

// Options are what a Service needs of its server.
type Options struct {
	Store  *cache.Cache
	Lists  *shared.Lists
	Bucket *bucket.Bucket // nil: there is none
	Dir    string         // the data directory
	Now    func() time.Time
	Schema int // of the documents

	// AuditLog returns the file of the audit log, and since when it is written at the latest. The error says why there is none.
	AuditLog func() (path string, since time.Time, err error)
}

// Service is the feature at one server.
type Service struct {
	o       Options
	members shared.Members
	list    *shared.List[cache.Recall]
	seen    shared.Statements[struct{}] // on which day each member was last there
}

// New shares the list of recalled images.
func New(o Options) *Service {
	sharing := shared.Options[cache.Recall]{Name: "recalls", Path: recallsPath, Object: objectOf}
	if o.Bucket != nil {
		sharing.Bucket = o.Bucket.Recalls()
	}
	s := &Service{o: o, members: o.Lists.Members(), list: shared.Share(o.Lists, o.Store.RecallList(), sharing)}
	s.seen = shared.OpenStatements(o.Lists, o.Dir, o.Now, shared.Options[shared.Statement[struct{}]]{Name: "members-seen"})
	if s.members != shared.Nobody {
		o.Lists.Go(s.noteMembers)
	}
	return s
}

func objectOf(x cache.Recall) string {
	d, _ := content.ParseDigest(x.Digest) // the list has checked it
	return bucket.RecallName(d, x.At)
}

// Document is the document GET /api/v1/recalls.
type Document struct {
	Schema int      `json:"schema"`
	Images []Recall `json:"images"`
	Undone []Recall `json:"undone,omitempty"` // recalls that were taken back, with the time of that
}

// Recall is an image that clients do not get.
type Recall struct {
	Image   string    `json:"image"`
	Digest  string    `json:"digest"`
	Because string    `json:"because"`
	At      time.Time `json:"recalled"`
	By      string    `json:"by,omitempty"`
}

// List returns the recalled images.
func (s *Service) List() Document {
	doc := Document{Schema: s.o.Schema, Images: []Recall{}}
	for _, x := range s.o.Store.Recalls() {
		list := &doc.Images
		if x.Undone {
			list = &doc.Undone
		}
		*list = append(*list, Recall{x.Image, x.Digest, x.Reason, x.At.UTC(), x.By})
	}
	return doc
}
