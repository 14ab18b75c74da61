package tags

import (
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/store"
)

// A list that is put together here may have entries that the registry does not show to everyone. It names them in its field Closed, because
// the same list is cached and sent to other members for all clients. The proxy then omits them for those who may not see them.

// closedTags returns those of some tags that need a login.
func (t *Tags) closedTags(repo Ref, names []string) (closed []string) {
	visibility := t.policy.Visibility()
	if _, isTracked := visibility.Publicity(repo); !isTracked && !visibility.HidesPushes(repo.Registry) {
		return nil
	}
	for _, name := range names {
		tag := repo.Repository().Tagged(name)
		if known := t.records.Known(Request{Ref: tag}); !known.Exists() || t.isClosed(tag, known.Found) {
			closed = append(closed, name)
		}
	}
	return closed
}

func (t *Tags) isClosed(ref Ref, found store.Found) bool {
	if t.policy.HostedOrInBucket(ref.Registry) {
		return false // access rules decide for the whole repository
	}
	origin := t.permissions.OriginOf(ref, found)
	return origin == content.UnprovenOrigin || origin == content.PushedOrigin && t.policy.Visibility().HidesPushes(ref.Registry)
}

// mayHavePushes reports whether the list of a repository may have pushed entries from another member that need a login.
func (t *Tags) mayHavePushes(repo Ref) bool {
	visibility := t.policy.Visibility()
	return t.policy.Clustered() && visibility.HidesPushes(repo.Registry) && (visibility.HadPushes(repo) || t.policy.HasPushes(repo))
}

// needsMarks reports whether the source's list cannot be passed on as it is, because it lacks the field.
func (t *Tags) needsMarks(repo Ref, list store.Result) bool {
	return list.Doc != nil && t.mayHavePushes(repo) && !content.HasClosedField(list.Doc.Data)
}

// marks returns the field for a list that is based on the source's. Members of 1.8.0 add their pushes without naming them. So wherever
// there may be pushes, the field is sent even if it is empty, and a member's list without it is closed as a whole.
func (t *Tags) marks(repo Ref, list store.Result, closed []string) []string {
	switch isFromMember := list.Via != "" || list.Stale() && !t.policy.Owns(repo); {
	case isFromMember && t.needsMarks(repo, list):
		return []string{content.AllClosed}
	case len(closed) == 0 && t.mayHavePushes(repo):
		return []string{}
	}
	return closed
}
