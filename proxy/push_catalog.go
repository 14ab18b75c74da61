package proxy

import (
	"encoding/json"
	"net/http"
	"slices"
	"strings"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/proxy/access"
)

// catalogPath is the address of the list of repositories.
const catalogPath = "/v2/_catalog"

// catalog sends a page of the repositories in the registries of tidepool's own, by the names that clients use. It has only
// those that the client may pull.
func (p *pushHandler) catalog(resp *response) error {
	h := p.handler
	ask, _, err := h.Names.begin(resp.r)
	if err != nil {
		return err
	}
	resp.parsed = ask
	n, err := resp.parsed.count()
	if err != nil {
		return err
	}
	only, err := h.Names.outside(ask.place)
	if err != nil {
		return err
	}
	if h.Guard != nil && !fromMember(resp.r) {
		r := h.guarded(resp, access.Pull)
		if resp.identity, err = h.Guard.Identify(r.Request, r.Own); err != nil {
			return accessError(err)
		}
	}
	names, hidden, err := p.visible(resp, only, resp.parsed.last.text, oneMore(n))
	if err != nil {
		return err
	}
	if hidden && len(names) == 0 && resp.parsed.last.text == "" { // clients would not send their login after an empty list
		return accessError(h.Guard.WantLogin(h.guarded(resp, access.Pull), "this list is empty for anonymous clients", "registry:catalog:*"))
	}
	page, more := paged(names, n, resp.parsed.last.text)
	if more {
		resp.set("Link", resp.parsed.next(n, page[len(page)-1]))
	}
	body, err := json.Marshal(map[string][]string{"repositories": slices.Clip(page)})
	if err != nil {
		return err
	}
	resp.w.Header()["Content-Type"] = jsonType
	return resp.send(http.StatusOK, body)
}

// visible returns up to n repositories that the client may pull after last, by the names that it uses. only is the registry that
// the request is about; "": all of tidepool's own. hidden means that a login might show more.
func (p *pushHandler) visible(resp *response, only, last string, n int) (names []string, hidden bool, err error) {
	names = []string{}
	registries := p.Hosted
	if p.handler.hasNoUpstream(only) {
		registries = []string{only}
	}
	for _, registry := range registries {
		if only != "" && only != registry {
			continue
		}
		prefix := ""
		if only == "" && registry != p.handler.Names.Default {
			prefix = registry + "/"
		}
		more, less, err := p.visibleIn(resp, registry, prefix, last, n)
		if err != nil {
			return nil, false, err
		}
		names, hidden = append(names, more...), hidden || less
	}
	return names, hidden, nil
}

func (p *pushHandler) visibleIn(resp *response, registry, prefix, last string, n int) (names []string, hidden bool, err error) {
	after, inside := strings.CutPrefix(last, prefix)
	if !inside && last > prefix {
		return nil, false, nil // all names with this prefix were on earlier pages
	} else if !inside {
		after = ""
	}
	for resp.r.Context().Err() == nil {
		page, err := p.repositoriesAfter(resp.r, registry, after, n)
		if err != nil {
			return nil, false, err
		}
		for _, repo := range page {
			if p.handler.mayPull(resp, content.Ref{Registry: registry, Repo: repo}) {
				names = append(names, prefix+repo)
			} else {
				hidden = hidden || resp.identity.Anonymous() && p.handler.Guard.AllowsLogins(access.Pull, registry, repo)
			}
		}
		if n < 0 || len(page) < n || len(names) >= n {
			break
		}
		after = page[len(page)-1]
	}
	return names, hidden, nil
}
