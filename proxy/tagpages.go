package proxy

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"math"
	"slices"
	"strconv"
	"time"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/content"
)

// A list of tags that is too long to be cached, or is still being fetched, is relayed page by page. Its order is the upstream's, so a client
// must not switch to the sorted, cached list on the way. The parameter part in the Link header keeps it on relayed pages, and says which of a
// name's candidates they come from.

const (
	// pagePatience is how long the first page waits for the whole list, whose download continues for later clients.
	pagePatience = 3 * time.Second
	// listPatience is the same for a client that asks for all tags at once. It may be a script that follows no Link.
	listPatience = 30 * time.Second
)

var errListPending = errors.New("the whole list has not arrived yet")

// cachedTags returns the tags of all candidates, unless they must be relayed.
func (h *Handler) cachedTags(ctx context.Context, a *response, n int) (tags []string, found cache.Found, mustRelay bool, err error) {
	if a.parsed.part.given {
		return nil, found, true, nil
	}
	patience := pagePatience
	if n < 0 {
		patience = listPatience
	}
	isFirst := a.parsed.last.text == "" // a later page continues the sorted list
	if isFirst && slices.ContainsFunc(a.parsed.allRefs(), h.hasUpstreamList) {
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadlineCause(ctx, a.began.Add(patience), errListPending)
		defer cancel()
	}
	tags, found, err = h.allTags(ctx, a, a.parsed.last.text, oneMore(n))
	return tags, found, errors.Is(err, content.ErrUnsupported) || err != nil && context.Cause(ctx) == errListPending, err
}

func (h *Handler) hasUpstreamList(repo content.Ref) bool {
	return !h.pushes().isHosted(repo.Registry) && !h.hasNoUpstream(repo.Registry)
}

// relayTags sends the next page that has tags, from the candidate that the request names or a later one.
func (h *Handler) relayTags(ctx context.Context, a *response, n int) error {
	refs, last := a.parsed.allRefs(), a.parsed.last.text
	part, err := strconv.Atoi(cmp.Or(a.parsed.part.text, "0"))
	if err != nil || part < 0 || part >= len(refs) || last != "" && !content.ValidTag(last) {
		return refuse(paramInvalid, "last and part do not name a page of this list: follow the Link header of the previous page")
	}
	var page content.TagList
	var found cache.Found
	var notFound error
	exists := a.parsed.part.given && last == "" // an earlier candidate had tags
	for ; part < len(refs) && len(page.Tags) == 0; part, last = part+1, "" {
		page, found, err = h.pageAt(ctx, a, refs[part], last, n)
		switch {
		case err == nil:
			exists = true
		case last == "" && h.missing(a, err):
			notFound = cmp.Or(notFound, notFoundIn(err))
		default:
			return err
		}
	}
	switch {
	case !exists:
		return notFound
	case n == 0:
		page.Tags = nil
	case page.Next != "":
		a.set("Link", a.parsed.next(n, page.Next, "&part="+strconv.Itoa(part-1)))
	case part < len(refs):
		a.set("Link", a.parsed.next(n, "", "&part="+strconv.Itoa(part)))
	}
	if repo := a.parsed.ref; h.hasUpstreamList(repo) && h.omitsBlockedTags(a, repo) { // only now, since an empty page may have a Link
		if ctx, err = h.withTarget(ctx, a, repo); err != nil {
			return err
		}
		page.Tags = h.Store.AllowedTags(ctx, repo, page.Tags)
	}
	return a.sendTags(found, content.TagList{Tags: page.Tags})
}

// pageAt returns one candidate's page after a tag.
func (h *Handler) pageAt(ctx context.Context, a *response, repo content.Ref, last string, n int) (page content.TagList, _ cache.Found, _ error) {
	if !h.hasUpstreamList(repo) {
		all, found, err := h.tagsAt(ctx, a, repo, last, oneMore(n))
		var more bool
		if page.Tags, more = paged(all, n, last); more {
			page.Next = page.Tags[len(page.Tags)-1]
		}
		return page, found, err
	}
	ctx, err := h.withTarget(ctx, a, repo)
	if err != nil {
		return page, cache.Found{}, err
	}
	want := content.Want{N: -1, Page: max(1, n), After: last}
	if n < 0 {
		want.Page = math.MaxInt32
	}
	found, err := h.readList(ctx, a, listQuery{ref: repo, want: want, maxResult: math.MaxInt64}, func(list []byte) error {
		if err := json.Unmarshal(list, &page); err != nil {
			return unreadable(err)
		}
		closed, err := h.closedEntries(a, repo, list)
		page.Tags = slices.DeleteFunc(page.Tags, func(tag string) bool { return closed[tag] })
		return err
	})
	return page, found, err
}
