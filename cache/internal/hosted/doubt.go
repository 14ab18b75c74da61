package hosted

import (
	"cmp"
	"fmt"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// DoubtError means that the store may have pushed content that it cannot see. It then calls nothing absent and changes nothing: the tag
// that it would create may exist, and be immutable.
type DoubtError struct{ Cause error }

func (e *DoubtError) Error() string {
	return "the store of pushed images is not usable: " + e.Cause.Error()
}

// Unwrap hides the cause, which must not be taken for a full disk.
func (e *DoubtError) Unwrap() error { return content.ErrUnavailable }

// Doubt returns a *DoubtError if the data directory is not in its place, or records of pushed content cannot be read. It looks at the
// file system.
func (s *Pins) Doubt() error {
	if cause := cmp.Or(s.disk.CheckPlace(), s.unreadableError()); cause != nil {
		return &DoubtError{cause}
	}
	return nil
}

// DoubtAbout is Doubt for something that was not found. While all records are readable, only what they list can be in doubt.
func (s *Pins) DoubtAbout(ref content.Ref) error {
	if s.unreadableError() == nil && !s.Has(ref) && !s.IsPushed(ref) {
		return nil
	}
	if err := s.Doubt(); err != nil {
		return err
	}
	if tagged, ok := s.Pushed(ref); ok {
		ref = ref.At(tagged.Manifest())
	}
	switch {
	case !s.IsFromHere(ref):
	case s.disk.OpenError() != nil:
		return &DoubtError{s.disk.OpenError()}
	case !s.disk.Holds(ref.Digest): // not a DoubtError, because a push can replace only what is reported as missing
		return fmt.Errorf("it was pushed, but its file is lost: push it again or restore a backup: %w", content.ErrNotFound)
	}
	return nil
}

// Displaced returns a *DoubtError if the data directory was not in its place at the last look.
func (s *Pins) Displaced() error {
	if cause := s.disk.Displaced(); cause != nil {
		return &DoubtError{cause}
	}
	return nil
}

func (s *Pins) unreadableError() error {
	if err := s.unreadable.Load(); err != nil {
		return *err
	}
	return nil
}
