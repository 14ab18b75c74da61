package cache

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// TestPullDoesNotWaitForHash keeps the hashing busy while a new login pulls, and asks for a tag that does not exist.
func TestPullDoesNotWaitForHash(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSavingCache(t)
		s.who.set("alice", "carol", "dave")
		s.permissions.Callers.Hasher.Busy <- struct{}{}
		began := time.Now()
		for _, ref := range []Ref{s.tag.At(Sum(manifestOf(1))), s.tag} {
			if _, err := s.Open(s.as("dave"), ref, Whole); err != nil {
				t.Fatal(err)
			}
		}
		if _, err := s.Open(s.as("dave"), s.tag.Tagged("typo"), Whole); !errors.Is(err, ErrNotFound) {
			t.Fatal(err)
		}
		if waited := time.Since(began); waited > time.Second {
			t.Errorf("the requests took %v, want no wait", waited)
		}
		<-s.permissions.Callers.Hasher.Busy
		synctest.Wait()
		for _, user := range []string{"alice", "carol", "dave"} {
			if !s.allowsIfDown(user) {
				t.Errorf("%s has no saved permission", user)
			}
		}
	})
}

func TestRefusalCancelsQueuedPermission(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSavingCache(t)
		s.who.set("dave")
		s.permissions.Callers.Hasher.Busy <- struct{}{}
		if _, err := s.Open(s.as("dave"), s.tag, Whole); err != nil {
			t.Fatal(err)
		}
		s.who.set()
		time.AfterFunc(time.Second, func() { <-s.permissions.Callers.Hasher.Busy })
		if _, err := s.Open(content.WithAsking(s.as("dave")), s.tag, Whole); !errors.Is(err, ErrDenied) {
			t.Fatal(err)
		}
		synctest.Wait()
		if s.allowsIfDown("dave") {
			t.Error("the permission was saved after its refusal")
		}
	})
}
