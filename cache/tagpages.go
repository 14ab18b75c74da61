package cache

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/download"
)

// openTagPage relays one page of a registry's tags, which is not stored. The last page also has the tags that were pushed here. If the registry
// cannot be asked for the first page, the list is that of the stored tags, as in openTags.
func (c *Cache) openTagPage(ctx context.Context, req Request, want Want) (*Blob, error) {
	if req.HeldOnly {
		return nil, ErrNotHeld
	}
	page, found, err := c.fetchTagPage(ctx, req, want)
	if page.Next == "" && isForClient(req) { // another member adds its own
		page.Tags = append(page.Tags, c.hosted.Tags(req.Ref, "", -1)...)
		if content.IsUnreachable(err) && req.Caller == "" {
			page.Tags, found.Aged = append(page.Tags, c.storedTags(req)...), Unconfirmed
		}
	}
	hasFallback := want.After == "" && len(page.Tags) > 0 && (content.IsAbsent(err) || content.IsUnreachable(err))
	if err != nil && !hasFallback {
		return nil, err
	}
	a, err := ownList(found, req.Ref, page)
	if err != nil {
		return nil, err
	}
	return &Blob{a.Found, c, c.downloads.NewBlob(req, a.Size, download.Memory(a.doc.Data))}, nil
}

func (c *Cache) fetchTagPage(ctx context.Context, req Request, want Want) (page content.TagList, found Found, err error) {
	a, err := c.askOpen(ctx, req, want)
	if err != nil {
		return page, found, err
	}
	data, err := io.ReadAll(io.LimitReader(a.Body, maxList))
	c.stats.fetched.Add(uint64(len(data)))
	if err = cmp.Or(err, a.Body.Close(), json.Unmarshal(data, &page)); err != nil {
		return content.TagList{}, found, fmt.Errorf("%s: %w: %w", req.Ref, err, ErrUnavailable)
	}
	return page, Found{From: tierOf(download.OriginOf(a))}, nil
}
