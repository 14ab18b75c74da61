package visibility

import (
	"encoding/json"
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache/base/system"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature"
)

// Verdicts are kept up to date only while an upstream has credentials and its private images need a login. When that begins, what is stored
// is judged by how the upstream was used before.

// modesFile, in the data directory, has the modes of the last configuration.
const modesFile = "upstream-modes.json"

// mode is how an upstream is used. The zero value means that this is not known.
type mode struct {
	IsAnonymous    bool      `json:"anonymous,omitempty"`      // it has no credentials, so all clients get everything
	IsTracked      bool      `json:"tracked,omitempty"`        // its requests are inquiries
	UncheckedSince time.Time `json:"unchecked_since,omitzero"` // it has credentials, but is not tracked
}

// modes has the mode of each upstream. It is replaced, never changed.
type modes map[string]mode

func readModes(h *feature.Host) modes {
	all := modes{}
	if json.Unmarshal(h.ReadState(modesFile), &all) != nil || all == nil {
		return modes{}
	}
	for _, name := range h.SavedPrivateUpstreams() { // an earlier version may have run with credentials since
		if all[name].IsAnonymous {
			delete(all, name)
		}
	}
	return all
}

// changeModes is called before a configuration takes effect.
func (s *service) changeModes(l *feature.Live) {
	next := modes{}
	for name := range l.Config.Upstreams {
		was, u := s.modes[name], l.Upstream(name)
		if !u.Hosted && was == (mode{}) {
			for _, repo := range s.Store.Repositories(name) {
				s.verdicts.notePushes(content.Ref{Registry: name, Repo: repo})
			}
		}
		switch {
		case !u.Private:
			next[name] = mode{IsAnonymous: l.Config.OwnHost(name) != ""}
		case u.InquiryHost == "":
			next[name] = mode{UncheckedSince: was.UncheckedSince}
			if was.UncheckedSince.IsZero() {
				next[name] = mode{UncheckedSince: s.Now().UTC()}
			}
		case was.IsTracked:
			next[name] = was
		default:
			s.beginTracking(name, was)
			next[name] = mode{IsTracked: s.verdicts.list.Save() == nil}
		}
	}
	s.hasBegun.Store(true)
	maps.DeleteFunc(next, func(_ string, m mode) bool { return m == mode{} })
	if !maps.Equal(s.modes, next) {
		s.modes = next
		s.saveModes()
	}
}

// beginTracking keeps what was fetched without credentials public, and has everything else proven that no verdict covers.
func (s *service) beginTracking(registry string, was mode) {
	for _, repo := range s.verdicts.matching(registry, (*standing).isPrivate) {
		s.verdicts.close(repo) // 1.8.0 has recorded no period
	}
	stored := s.Store.StoredRepositories(registry)
	for _, repo := range slices.SortedFunc(maps.Keys(stored), func(a, b content.Ref) int { return strings.Compare(a.Repo, b.Repo) }) {
		switch isAfterCredentials := stored[repo]; {
		case isAlwaysPublic(repo):
		case was.IsAnonymous && isAfterCredentials:
			s.verdicts.assumePublic(repo)
		case !s.verdicts.of(repo).isKnown():
			s.verdicts.doubt(repo, time.Time{})
		case !was.UncheckedSince.IsZero():
			s.verdicts.doubt(repo, was.UncheckedSince)
		}
	}
}

// saveModes removes the file if it cannot be replaced, because an outdated one could make private images public.
func (s *service) saveModes() {
	path := filepath.Join(s.Config.Data, modesFile)
	text, _ := json.Marshal(s.modes) // it has only flags and times
	if err := system.ReplaceFile(path, text, 0o600, nil); err != nil {
		if failure := os.Remove(path); !errors.Is(failure, fs.ErrNotExist) {
			err = errors.Join(err, failure)
		}
		s.Log.Warn("cannot record how the upstreams are used", zap.Error(err))
	}
}
