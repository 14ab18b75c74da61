package feature

import (
	"net/http"
	"slices"
	"sync"
	"time"
)

// importedElsewhere is what the other members have last reported.
type importedElsewhere struct {
	mu         sync.Mutex
	registries []string
	expires    time.Time
}

// HasImported reports whether any member has pushed or imported images of a registry.
func (h *Host) HasImported(registry string) bool {
	if isHere := slices.Contains(h.Store.PushedRegistries(), registry); isHere || h.Cluster == nil {
		return isHere
	}
	others := &h.imported
	others.mu.Lock()
	defer others.mu.Unlock()
	if began := time.Now(); !began.Before(others.expires) {
		type about struct{ Imported []string }
		others.registries = nil
		h.AddOthers(h.Ends, http.MethodGet, "/api/v1/about?here=true", nil, &about{}, func(_ *about, all map[string]about, _ []string) {
			for _, one := range all {
				others.registries = append(others.registries, one.Imported...)
			}
		})
		others.expires = time.Now().Add(10 * time.Since(began)) // a long list of images spends a tenth of its time on this, even if a member hangs
	}
	return slices.Contains(others.registries, registry)
}
