package shared

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/tidepool-oci/tidepool/cache/base/system"
)

// saveAgain is the pause between attempts to save a list.
const saveAgain = 5 * time.Second

// keepSaved repeats a failed save until it works, and once more when ctx ends. A change counts even if the disk is full, so without this a
// restart would silently undo it.
func (l *List[E]) keepSaved(ctx context.Context) {
	for changed := l.Changed(); ctx.Err() == nil; {
		if l.Unsaved() == nil {
			select {
			case <-changed:
			case <-ctx.Done():
			}
		}
		_ = system.Sleep(ctx, saveAgain) // whoever has made the change saves it first
		changed = l.Changed()
		hadFailed := l.Unsaved() != nil
		if l.Save() == nil && hadFailed {
			l.log.Info("saved a list that could not be saved before")
		}
	}
}

// Unsaved returns an error while the disk lacks changes of some lists.
func (s *Lists) Unsaved() (all error) {
	for _, l := range s.each() {
		if err := l.Unsaved(); err != nil {
			all = errors.Join(all, fmt.Errorf("cannot save the latest %s, so a restart may lose them: %w", KindOf(l.name).What, err))
		}
	}
	return all
}
