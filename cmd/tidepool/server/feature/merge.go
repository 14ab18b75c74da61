package feature

import (
	"context"
	"net/http"
	"slices"
	"strconv"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/node"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/shared"
	"github.com/tidepool-oci/tidepool/proxy/admin"
)

// Each member has a part of what the cluster stores. The documents of the admin API are those of the whole cluster if ?here=false is
// given: the member that is asked merges the others' documents with its own. Without it, lists and numbers are this member's own, because
// scripts add up those of all members. A tag's history and offline mode are about all members unless ?here=true is given.

// Scope says whom a document is about.
type Scope int

const (
	ThisMember Scope = iota
	AllMembers
	anotherMembersPart // this member, for another one that has checked what its client may see
)

type scopeKey struct{}

// WithScope has h serve requests of operators, with the scope that ?here= names.
func WithScope(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if here, err := strconv.ParseBool(r.URL.Query().Get("here")); err == nil {
			r = withScope(r, map[bool]Scope{true: ThisMember, false: AllMembers}[here])
		}
		h.ServeHTTP(w, r)
	})
}

// ForMembers has h serve requests of other members.
func ForMembers(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { h.ServeHTTP(w, withScope(r, anotherMembersPart)) })
}

func withScope(r *http.Request, s Scope) *http.Request {
	return r.WithContext(context.WithValue(r.Context(), scopeKey{}, s))
}

// IsFromMember reports whether another member has made or forwarded a request.
func IsFromMember(ctx context.Context) bool { return ctx.Value(scopeKey{}) == anotherMembersPart }

// IsAboutAll reports whether a request is about all members of a cluster. If it does not say so, byDefault decides.
func (h *Host) IsAboutAll(ctx context.Context, byDefault Scope) bool {
	s, given := ctx.Value(scopeKey{}).(Scope)
	if !given {
		s = byDefault
	}
	return h.Cluster != nil && s == AllMembers
}

// Merge adds the documents of other members to that of this one.
type Merge[D any] = func(doc *D, others map[string]D, silent []string)

// Merged returns the handler of a document that can be about all members. own returns that of this one.
func (h *Host) Merged[D any](byDefault Scope, own func(*http.Request) (D, error), merge Merge[D]) http.HandlerFunc {
	return admin.Answered(http.StatusBadRequest, func(r *http.Request) (D, error) {
		doc, err := own(r)
		if err == nil && h.IsAboutAll(r.Context(), byDefault) {
			h.AddOthers(r.Context(), http.MethodGet, PathHere(r), nil, &doc, merge)
		}
		return doc, err
	})
}

// AddOthers makes a request at all other members, and merges their documents into doc. That of a member that refuses it is empty.
func (h *Host) AddOthers[D any](ctx context.Context, method, path string, order any, doc *D, merge Merge[D]) {
	others, silent := shared.Gather(ctx, h.Cluster, h.Timing.MemberTimeout, func(ctx context.Context, member string, other *D) error {
		if err := h.Cluster.Call(ctx, member, method, path, order, other); !node.IsRefusal(err) {
			return err
		}
		return nil
	})
	merge(doc, others, silent)
}

// PathHere returns the path of a request with which another member answers for itself only.
func PathHere(r *http.Request) string {
	q := r.URL.Query()
	q.Set("here", "true")
	return r.URL.EscapedPath() + "?" + q.Encode()
}

// AddUp merges rows of several members that have the same key. add adds the second one to the first.
func AddUp[R any, K comparable](key func(R) K, add func(to *R, from R), lists ...[]R) []R {
	all, at := []R{}, map[K]int{}
	for _, row := range slices.Concat(lists...) {
		k := key(row)
		if i, known := at[k]; known {
			add(&all[i], row)
			continue
		}
		at[k] = len(all)
		all = append(all, row)
	}
	return all
}
