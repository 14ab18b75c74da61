package inuse

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/tidepool-oci/tidepool/cache/base/system"
)

// defaultPlatform is assumed until a runtime has fetched any.
const defaultPlatform = "linux/amd64"

// platformsOf returns the platforms for which an image is in use: those that runtimes have fetched from its repository and those of its
// lists, else the record's guess, else the site's most common one. The names are sorted and joined by commas.
func (l *List) platformsOf(r *Record) string {
	l.mu.RLock()
	defer l.mu.RUnlock()
	names := r.listedPlatforms()
	if repo := l.repos[r.Ref().Repository()]; repo != nil {
		names = append(names, currentPlatforms(repo.platforms)...)
	}
	if len(names) == 0 {
		return cmp.Or(r.Guess, l.commonPlatform())
	}
	slices.Sort(names)
	return strings.Join(slices.Compact(names), ",")
}

// currentPlatforms leaves out a platform that no node has fetched for a Period while others were fetched: its nodes are gone.
func currentPlatforms(all []Platform) (names []string) {
	var last time.Time
	for _, p := range all {
		last = system.Later(last, p.Used)
	}
	for _, p := range all {
		if last.Sub(p.Used) <= Period {
			names = append(names, p.Name)
		}
	}
	return names
}

// commonPlatform needs l.mu to be held.
func (l *List) commonPlatform() string {
	best := defaultPlatform
	for name, n := range l.platforms {
		if most := l.platforms[best]; n > most || n == most && name < best {
			best = name
		}
	}
	return best
}
