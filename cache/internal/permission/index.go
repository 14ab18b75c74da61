package permission

import (
	"slices"
	"time"

	"github.com/tidepool-oci/tidepool/cache/base/system"
)

// index has what can be known without hashing any credentials. It only grows between two calls of Prune.
type index struct {
	salt    string               // the smallest of all
	salts   map[subject][]string // by repository
	answers map[subject]answers
	lost    map[subject][]string // by repository, the manifests that were both granted and not found
}

type subject struct{ registry, repo, name string }

// answers sums up the records of all identities about a subject.
type answers struct {
	isGranted, wasGranted bool
	denied                time.Time // the latest
}

func (a answers) isLost() bool { return a.wasGranted && !a.denied.IsZero() }

func (r Record) subject() subject    { return subject{r.Registry, r.Repo, r.Name} }
func (r Record) repository() subject { return subject{r.Registry, r.Repo, ""} }

func newIndex() *index {
	return &index{salts: map[subject][]string{}, answers: map[subject]answers{}, lost: map[subject][]string{}}
}

func (x *index) add(r Record) {
	repo := r.repository()
	a := x.answers[r.subject()]
	wasLost := a.isLost()
	a.isGranted = a.isGranted || r.IsAllowed()
	a.wasGranted = a.wasGranted || !r.Allowed.IsZero()
	a.denied = system.Later(a.denied, r.Denied)
	x.answers[r.subject()] = a
	if r.Name != "" && a.isLost() && !wasLost {
		x.lost[repo] = append(x.lost[repo], r.Name)
	}
	if salt := r.Who.salt(); salt != "" && !slices.Contains(x.salts[repo], salt) {
		x.salts[repo] = append(x.salts[repo], salt)
		if x.salt == "" || salt < x.salt {
			x.salt = salt
		}
	}
}
