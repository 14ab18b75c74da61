package tags

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"slices"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/fetch"
	"github.com/tidepool-oci/tidepool/cache/internal/policy"
	"github.com/tidepool-oci/tidepool/cache/internal/store"
)

// page is one page of a registry's tags.
type page struct {
	content.TagList
	found store.Found
}

// pageKey identifies the request for a page. Requesters do not share one, because it may fail on a limit that applies to only one of them.
type pageKey struct {
	content.RequestKey
	requester content.Requester
	isDirect  bool
	size      int
	after     string
}

// openPage relays one page of a registry's tags without storing it. The last page also has the tags that were pushed here. If the registry
// cannot be asked for the first page, the list is that of the stored tags.
func (t *Tags) openPage(ctx context.Context, req Request, want content.Want) (*fetch.Blob, error) {
	if req.HeldOnly {
		return nil, content.ErrNotHeld
	}
	p, err := t.joinPage(ctx, req, want)
	if p.Next == "" && policy.IsForClient(req) { // another member adds its own
		more := t.pins.Tags(req.Ref, "", -1)
		if content.IsUnreachable(err) && req.Caller == "" {
			more = append(more, t.servableTags(req.Ref)...)
			p.found.Aged = store.Unconfirmed
		}
		p.Tags, p.Closed = append(p.Tags, more...), t.closedTags(req.Ref, more)
	}
	hasOwnPage := want.After == "" && len(p.Tags) > 0
	mayUseOwnPage := content.IsAbsent(err) || content.IsUnreachable(err)
	if err != nil && !(hasOwnPage && mayUseOwnPage) {
		return nil, err
	}
	list, err := encodeList(p.found, req.Ref, p.TagList)
	if err != nil {
		return nil, err
	}
	return t.fetcher.Relay(req, list), nil
}

// joinPage requests a page, or joins the request that an earlier pass has left running.
func (t *Tags) joinPage(ctx context.Context, req Request, want content.Want) (page, error) {
	key := pageKey{req.Key(), content.RequesterOf(ctx), req.Direct(), want.Page, want.After}
	p, _, err := t.pages.Do(ctx, key, 0, func(ctx context.Context) (page, error) { return t.fetchPage(ctx, req, want) })
	p.Tags = slices.Clip(p.Tags) // each waiter appends its own
	return p, err
}

func (t *Tags) fetchPage(ctx context.Context, req Request, want content.Want) (page, error) {
	response, err := t.fetcher.Open(ctx, req, want)
	if err != nil {
		return page{}, err
	}
	data, err := io.ReadAll(io.LimitReader(response.Body, store.MaxList))
	t.fetcher.Fetched.Add(uint64(len(data)))
	var list content.TagList
	if err = cmp.Or(err, response.Body.Close(), json.Unmarshal(data, &list)); err != nil {
		return page{}, fmt.Errorf("%s: %w: %w", req.Ref, err, content.ErrUnavailable)
	}
	return page{list, store.Found{From: fetch.TierOf(response)}}, nil
}
