package cli

import (
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/config"
)

// ErrorText returns err as text. Several faults of the configuration become a list.
func ErrorText(err error) string {
	if faults, ok := errors.AsType[config.Faults](err); ok && len(faults) > 1 {
		return withOwnerHint(fmt.Sprintf("the configuration has %d errors:\n%v", len(faults), faults))
	}
	return withOwnerHint(err.Error())
}

// UsageError means that the command line is wrong and nothing was done.
type UsageError struct{ error }

func (e UsageError) Unwrap() error { return e.error }

// Misuse marks err as a UsageError.
func Misuse(err error) error { return UsageError{err} }

// Failures returns the error for the images that could not be done, and writes the reasons to why. result returns the name of an image,
// and its error if it has one.
func Failures[I any](why io.Writer, images []I, done string, result func(I) (image, failure string)) error {
	failed := 0
	for _, i := range images {
		switch image, failure := result(i); {
		case failure == "":
		case len(images) == 1:
			return fmt.Errorf("%s was not %s: %s", Printable(image), done, Printable(failure))
		default:
			failed++
			fmt.Fprintf(why, "%s: %s\n", Printable(image), Printable(failure))
		}
	}
	return SomeFailed(failed, len(images), done)
}

// Unconfirmed returns the error for members that have not confirmed an order; nil: all have.
func Unconfirmed(silent []string) error {
	if len(silent) == 0 {
		return nil
	}
	return Partial(fmt.Errorf("not confirmed by %s: they are notified as soon as they respond", Printable(strings.Join(silent, ", "))))
}

// PartialError means that a part of the work failed.
type PartialError struct{ error }

func (e PartialError) Unwrap() error { return e.error }

// Partial marks err as a PartialError.
func Partial(err error) error { return PartialError{err} }

// SomeFailed returns the error for images of which some could not be done; nil: all could.
func SomeFailed(failed, all int, done string) error {
	switch failed {
	case 0:
		return nil
	case all:
		return fmt.Errorf("no image could be %s", done)
	}
	return Partial(fmt.Errorf("%d of %s could not be %s", failed, Count(all, "image"), done))
}
