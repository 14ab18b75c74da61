package hosted

import (
	"context"
	"testing"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// overtakenClaims lets another change go first, as if that had held the repository.
type overtakenClaims struct {
	Claims
	first func()
}

func (overtakenClaims) Missing() []string { return nil }

func (c overtakenClaims) Change(_ context.Context, _ content.Ref, decide func(Change) error) error {
	c.first()
	return decide(Change{})
}

func TestRetentionSparesATagThatIsPushedWhileItWaits(t *testing.T) {
	for _, layer := range []string{"old", "new"} {
		s := newSite(t)
		tag := tagged("latest")
		s.push(tag, "old")
		expired, _ := s.Pushed(tag)
		s.Claims = overtakenClaims{first: func() {
			s.Claims = nil
			s.push(tag, layer)
		}}
		s.rule = PushRule{Newest: 1}
		s.deleteTags(t.Context(), &plan{tags: []expiredTag{{expired.tag(), s.rule}}})
		if s.Claims != nil {
			t.Fatal("retention has not tried to delete the tag")
		}
		if !s.IsPushed(tag) {
			t.Errorf("retention deleted a tag that was just pushed with the %s image, want it kept", layer)
		}
	}
}
