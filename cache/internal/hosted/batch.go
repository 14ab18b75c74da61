package hosted

import (
	"slices"

	"golang.org/x/sync/errgroup"
)

// A member may get thousands of entries from another one. Syncing one file after the other would take minutes, but a file system commits
// concurrent syncs together.

// filesAtOnce is how many files are written at the same time.
const filesAtOnce = 16

// eachFile calls write for all items, several at a time, and returns the first error.
func eachFile[T any](items []T, write func(T) error) error {
	if len(items) == 1 {
		return write(items[0])
	}
	var group errgroup.Group
	group.SetLimit(filesAtOnce)
	for _, item := range items {
		group.Go(func() error { return write(item) })
	}
	return group.Wait()
}

// writeAhead writes the files of many pins, with one sync of their directory. Put then finds them written. done removes those that Put
// has not used.
func (s *Pins) writeAhead(pins []Pin) (done func(), err error) {
	const few = 4
	if len(pins) <= few {
		return func() {}, nil
	}
	pins = slices.DeleteFunc(slices.Clone(pins), func(p Pin) bool {
		old, was := s.Find(p.Owner, p.Ref)
		return p.Check() != nil || was && !old.At.Before(p.At) || !p.At.After(s.removedAt(p))
	})
	done = func() {
		for _, p := range pins {
			s.written.Delete(p.fileName())
			if now, _ := s.Find(p.Owner, p.Ref); !now.At.Equal(p.At) {
				s.eraseOld(&stored{Pin: p})
			}
		}
	}
	if err = eachFile(pins, s.writeFile); err == nil {
		err = s.disk.SyncDir(s.dir())
	}
	if err != nil {
		return done, err
	}
	for _, p := range pins {
		s.written.Store(p.fileName(), true)
	}
	return done, nil
}
