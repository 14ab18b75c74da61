package proxy

import (
	"context"
	"strings"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/proxy/access"
)

// A page of a list costs what it shows, if the store and the members of the cluster can begin after a name.

// tagPager is a PushStore that returns up to n tags of a hosted repository after last; all of them if n is negative.
type tagPager interface {
	TagsAfter(repo content.Ref, last string, n int) (tags []string, known bool)
}

// repositoryPager is a PushStore that returns up to n repositories of a hosted registry after last.
type repositoryPager interface {
	PushedRepositories(ctx context.Context, registry, last string, n int) ([]string, error)
}

// memberPager is Members that do the same for the other members.
type memberPager interface {
	RepositoriesAfter(ctx context.Context, registry, last string, n int) []string
}

// visible returns up to n repositories that the client may pull after last, by the names that it uses. only is the registry that
// the request is about; "": all of tidepool's own. hidden means that a login might show more.
func (h *Handler) visible(a *response, only, last string, n int) (names []string, hidden bool, err error) {
	names = []string{}
	registries := h.Pushes.Hosted
	if h.hasNoUpstream(only) {
		registries = []string{only}
	}
	for _, registry := range registries {
		if only != "" && only != registry {
			continue
		}
		prefix := ""
		if only == "" && registry != h.Names.Default {
			prefix = registry + "/"
		}
		more, less, err := h.visibleIn(a, registry, prefix, last, n)
		if err != nil {
			return nil, false, err
		}
		names, hidden = append(names, more...), hidden || less
	}
	return names, hidden, nil
}

func (h *Handler) visibleIn(a *response, registry, prefix, last string, n int) (names []string, hidden bool, err error) {
	after, inside := strings.CutPrefix(last, prefix)
	if !inside && last > prefix {
		return nil, false, nil // all names with this prefix were on earlier pages
	} else if !inside {
		after = ""
	}
	for a.r.Context().Err() == nil {
		page, err := h.repositoriesAfter(a, registry, after, n)
		if err != nil {
			return nil, false, err
		}
		for _, repo := range page {
			if h.mayPull(a, content.Ref{Registry: registry, Repo: repo}) {
				names = append(names, prefix+repo)
			} else {
				hidden = hidden || a.identity.Anonymous() && h.Guard.AllowsLogins(access.Pull, registry, repo)
			}
		}
		if n < 0 || len(page) < n || len(names) >= n {
			break
		}
		after = page[len(page)-1]
	}
	return names, hidden, nil
}

// repositoriesAfter returns up to n repositories of a hosted registry after last, at all members; all of them if n is negative.
func (h *Handler) repositoriesAfter(a *response, registry, last string, n int) (all []string, err error) {
	if store, ok := h.Pushes.Store.(repositoryPager); ok {
		if all, err = store.PushedRepositories(a.r.Context(), registry, last, n); err != nil {
			return nil, err
		}
	} else {
		all = h.Pushes.Store.Repositories(registry)
	}
	if h.Pushes.Members != nil && !h.isShared(registry) && !fromMember(a.r) {
		if members, ok := h.Pushes.Members.(memberPager); ok {
			all = append(all, members.RepositoriesAfter(a.r.Context(), registry, last, n)...)
		} else {
			all = append(all, h.Pushes.Members.Repositories(a.r.Context(), registry)...)
		}
		if claims := h.claims(registry); claims != nil {
			if err := claims.Complete(); err != nil {
				return nil, err
			}
		}
	}
	page, _ := paged(all, n, last)
	return page, nil
}
