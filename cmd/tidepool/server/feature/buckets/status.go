package buckets

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/shared"
	"github.com/tidepool-oci/tidepool/proxy/admin"
)

// BucketStatus says whether the bucket can be used.
type BucketStatus struct {
	URL               string    `json:"url"`
	Since             time.Time `json:"since,omitzero"`               // when it became so
	Error             string    `json:"error,omitempty"`              // why it cannot be used; pushes wait
	IgnoresConditions bool      `json:"ignores_conditions,omitempty"` // immutable tags take no pushes

	StateStatus

	Moving *MovingStatus `json:"moving,omitempty"`
	Cached *CachedStatus `json:"cached,omitempty"`
}

// StateStatus says what the bucket has besides images.
type StateStatus struct {
	Instance   string   `json:"instance,omitempty"`     // see bucket.instance
	Unread     []string `json:"unread,omitempty"`       // kinds of state that the bucket has not sent since the start
	OnlyOnDisk []string `json:"only_on_disk,omitempty"` // kinds of state that it does not get
}

// MovingStatus says how far the upload of images is that were pushed before there was a bucket.
type MovingStatus struct {
	Images     int    `json:"images"`
	Moved      int    `json:"moved"`
	Bytes      int64  `json:"bytes"`
	MovedBytes int64  `json:"moved_bytes"`
	Error      string `json:"error,omitempty"` // of the last image that failed; it is tried again
}

// CachedStatus counts the blobs and manifests of upstream registries since the start.
type CachedStatus struct {
	Found    uint64 `json:"found"`   // read from the bucket
	Missing  uint64 `json:"missing"` // fetched from their registry
	Uploaded uint64 `json:"uploaded"`
	Dropped  uint64 `json:"dropped"` // not uploaded, because the bucket was slow or down
}

// Health reports a bucket that cannot be used. Stored content is still served.
func (s *service) Health() []admin.Check {
	state := s.Bucket.State()
	c := admin.Check{Name: "bucket", Mild: true}
	switch {
	case state.Err != nil:
		effect := "pushes wait"
		if len(s.Config.HostedNames()) == 0 {
			effect = "new content comes from its registry"
		}
		c.Err = fmt.Errorf("it has been unavailable since %s, so %s: %w", state.Since.Format(time.RFC3339), effect, feature.Confidential(state.Err))
	case state.IgnoresConditions:
		c.Note = "the object store ignores conditional writes: the last push of a tag wins, and pushes of immutable tags are rejected"
	}
	if unread := s.Lists.Unread(); len(unread) > 0 {
		err := fmt.Errorf("these are unknown until the bucket can be read, so recalled images may be served: %s", strings.Join(unread, ", "))
		return []admin.Check{c, {Name: "decisions", Mild: true, Err: err}}
	}
	return []admin.Check{c}
}

func (s *service) Status(context.Context) any {
	now := s.Bucket.State()
	doc := &BucketStatus{URL: s.Config.Bucket.URL.String(), Since: now.Since.UTC(), IgnoresConditions: now.IgnoresConditions}
	doc.StateStatus = StateStatus{s.Lists.Instance(), s.Lists.Unread(), shared.OnlyOnDisk(s.cached != nil)}
	if now.Err != nil {
		doc.Error = now.Err.Error()
	}
	if m := s.Store.Moving(); m != nil {
		doc.Moving = &MovingStatus{Images: m.Images, Moved: m.Moved, Bytes: m.Bytes, MovedBytes: m.MovedBytes}
		if m.Err != nil {
			doc.Moving.Error = m.Err.Error()
		}
	}
	if s.cached != nil {
		doc.Cached = new(CachedStatus(s.cached.Stats()))
	}
	return doc
}

func (s *service) counted() map[string]uint64 {
	if s.cached == nil {
		return nil
	}
	n := s.cached.Stats()
	return map[string]uint64{"found": n.Found, "missing": n.Missing, "uploaded": n.Uploaded, "dropped": n.Dropped}
}
