package policy

import "github.com/tidepool-oci/tidepool/cache/content"

// Visibility knows which repositories are public at the registries that are accessed with credentials, and which have had pushes.
type Visibility interface {
	// Publicity returns false if the repositories of a registry are not told apart, so that its credentials make all of them private.
	Publicity(repo Ref) (p content.Publicity, isTracked bool)
	// HadPushes reports whether anything was ever pushed to a repository of an upstream.
	HadPushes(repo Ref) bool
	// HidesPushes reports whether some clients of a registry get only what was not pushed.
	HidesPushes(registry string) bool

	// Verdict returns all that is known about a repository as text, for Learn at another member.
	Verdict(repo Ref) string
	Learn(repo Ref, verdict string)
}

// Visibility is never nil.
func (p *Policy) Visibility() Visibility {
	if p.o.Visibility == nil {
		return untracked{}
	}
	return p.o.Visibility
}

// Publicity returns the zero value unless a repository is public although its registry is accessed with credentials.
func (p *Policy) Publicity(repo Ref) content.Publicity {
	publicity, _ := p.Visibility().Publicity(repo)
	return publicity
}

// NeedsCredentials reports whether all of a repository has to be treated as private.
func (p *Policy) NeedsCredentials(repo Ref) bool {
	return p.Private(repo.Registry) && !p.Publicity(repo).IsPublic
}

type untracked struct{}

func (untracked) Publicity(Ref) (content.Publicity, bool) { return content.Publicity{}, false }
func (untracked) HadPushes(Ref) bool                      { return false }
func (untracked) HidesPushes(string) bool                 { return false }
func (untracked) Verdict(Ref) string                      { return "" }
func (untracked) Learn(Ref, string)                       {}

// HasPushes reports whether any member of a cluster has had a push to a repository of an upstream.
func (p *Policy) HasPushes(repo Ref) bool { return p.o.HasPushes != nil && p.o.HasPushes(repo) }
