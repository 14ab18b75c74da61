package hosted

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"sync"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/disk"
)

// UploadsError means that there are too many unfinished uploads.
type UploadsError struct {
	Max int
	Own bool // all are the client's own
}

func (e *UploadsError) Error() string {
	whose := "this registry has"
	if e.Own {
		whose = "you have"
	}
	return fmt.Sprintf("%s %d unfinished uploads, which is the limit: finish or cancel some; abandoned uploads expire after %d hours",
		whose, e.Max, uploadTTL/time.Hour)
}

// uploads has all unfinished uploads, and those that ended a short time ago, by their IDs.
type uploads struct {
	mu                sync.Mutex
	unfinished, ended map[string]*Upload
}

// uploadTarget is what is stored of an upload beside its bytes.
type uploadTarget struct {
	Registry   string `json:"registry"`
	Repository string `json:"repository"`
	Client     string `json:"client,omitempty"`
}

// loadUploads returns the uploads of earlier processes.
func (s *Store) loadUploads() *uploads {
	all := &uploads{unfinished: map[string]*Upload{}, ended: map[string]*Upload{}}
	s.disk.FindUploads(func(id string, file *disk.Upload, target []byte, size int64, used time.Time) error {
		var to uploadTarget
		if err := json.Unmarshal(target, &to); err != nil {
			return err
		}
		u := s.newUpload(id, content.Ref{Registry: to.Registry, Repo: to.Repository}, "", file)
		u.size, u.used, u.alg, u.client, u.isPush = size, used, "", to.Client, true
		u.count(size)
		all.unfinished[id] = u
		return nil
	})
	return all
}

// limit returns an error if a client may not begin another upload.
func (s *uploads) limit(client string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	own := 0
	for _, u := range s.unfinished {
		if u.client == client {
			own++
		}
	}
	switch {
	case client != "" && own >= maxUploadsOfClient:
		return &UploadsError{maxUploadsOfClient, true}
	case len(s.unfinished) >= maxUploads:
		return &UploadsError{maxUploads, false}
	}
	return nil
}

// setGone notes that u was stored or canceled. Its ID is known for a time.
func (u *Upload) setGone(stored content.Digest) {
	u.count(0)
	u.mu.Lock()
	u.gone, u.done = true, stored
	u.mu.Unlock()
	s := u.s.uploads
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.unfinished, u.ID)
	s.ended[u.ID] = u
}

// Upload returns an upload by its ID, or nil.
func (s *Store) Upload(id string) *Upload {
	s.uploads.mu.Lock()
	defer s.uploads.mu.Unlock()
	return cmp.Or(s.uploads.unfinished[id], s.uploads.ended[id])
}

// expireUploads deletes the uploads that nobody has used for uploadTTL, and forgets those that have ended.
func (s *Store) expireUploads(ctx context.Context) {
	s.cancelUploads(ctx, func(_ *Upload, idle time.Duration) bool { return idle > uploadTTL })
	s.uploads.mu.Lock()
	defer s.uploads.mu.Unlock()
	maps.DeleteFunc(s.uploads.ended, func(_ string, u *Upload) bool {
		u.mu.Lock()
		defer u.mu.Unlock()
		return s.Now().Sub(u.used) > finishedTTL
	})
}

// cancelUploads cancels the uploads that no request continues and for which old returns true.
func (s *Store) cancelUploads(ctx context.Context, old func(u *Upload, idle time.Duration) bool) {
	var idle []*Upload
	s.uploads.mu.Lock()
	for _, u := range s.uploads.unfinished {
		u.mu.Lock()
		if u.stop == nil && old(u, s.Now().Sub(u.used)) {
			idle = append(idle, u)
		}
		u.mu.Unlock()
	}
	s.uploads.mu.Unlock()
	for _, u := range idle {
		_ = u.Cancel(ctx) // fails only if it was used again or ctx has ended
	}
}
