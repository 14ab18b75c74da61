package proxy

import (
	"encoding/json"
	"net/http"
	"slices"

	"github.com/tidepool-oci/tidepool/proxy/access"
)

// catalogPath is the address of the list of repositories.
const catalogPath = "/v2/_catalog"

// catalog sends a page of the repositories in the registries of tidepool's own, by the names that clients use. It has only
// those that the client may pull.
func (h *Handler) catalog(a *response) error {
	ask, _, err := h.Names.begin(a.r)
	if err != nil {
		return err
	}
	a.parsed = ask
	n, err := a.parsed.count()
	if err != nil {
		return err
	}
	only, err := h.Names.outside(ask.place)
	if err != nil {
		return err
	}
	if h.Guard != nil && !fromMember(a.r) {
		r := h.guarded(a, access.Pull)
		if a.identity, err = h.Guard.Identify(r.Request, r.Own); err != nil {
			return accessError(err)
		}
	}
	names, hidden, err := h.visible(a, only, a.parsed.last.text, oneMore(n))
	if err != nil {
		return err
	}
	if hidden && len(names) == 0 && a.parsed.last.text == "" { // clients would not send their login after an empty list
		return accessError(h.Guard.WantLogin(h.guarded(a, access.Pull), "this list is empty for anonymous clients", "registry:catalog:*"))
	}
	page, more := paged(names, n, a.parsed.last.text)
	if more {
		a.set("Link", a.parsed.next(n, page[len(page)-1]))
	}
	body, err := json.Marshal(map[string][]string{"repositories": slices.Clip(page)})
	if err != nil {
		return err
	}
	a.w.Header()["Content-Type"] = jsonType
	return a.send(http.StatusOK, body)
}
