package hosted

import (
	"cmp"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// Each calls fn for all pins, without their parts, and with the digest of each one's manifest. That is much faster than All.
func (s *Pins) Each(fn func(p Pin, manifest content.Digest)) {
	for _, p := range s.list(nil) {
		p.each(func(first Part) bool {
			fn(p.Pin, cmp.Or(p.Ref.Digest, first.Digest))
			return false
		})
	}
}

// Registries returns the registries that have pushed content, sorted. It takes one lookup for each, however many pins they have.
func (s *Pins) Registries() (names []string) {
	for name, ok := s.registryAfter(""); ok; name, ok = s.registryAfter(name) {
		if len(s.Repositories(name, "", 1)) > 0 {
			names = append(names, name)
		}
	}
	return names
}

func (s *Pins) registryAfter(last string) (next string, ok bool) {
	s.lock()
	defer s.mu.Unlock()
	s.index.from(content.Ref{Registry: last, Repo: "\xff"}, func(p *stored) bool { // after all names of repositories
		next, ok = p.Ref.Registry, true
		return false
	})
	return next, ok
}
