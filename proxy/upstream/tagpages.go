package upstream

import (
	"bufio"
	"context"
	"encoding/json/jsontext"
	"errors"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"
	"github.com/hashicorp/golang-lru/v2/simplelru"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/inflight"
)

// A list of tags that is too long to be fetched whole is read page by page (content.Want.Page), in the registry's own order.
//
// Registries continue a list in different ways: most by the specification's last=TAG, some by an opaque token in their Link header. Callers
// always name the last tag, and the link that came with it is remembered here. So no client's text but a tag reaches the registry's query.

const (
	// tooLongFor is how long a list that exceeded the limits is not fetched whole again, because each attempt costs up to maxPages requests.
	tooLongFor = 24 * time.Hour
	// tooSlowFor is the same for a list that exceeded wholeListTime. That may have been a bad moment.
	tooSlowFor = time.Hour
	// wholeListTime ends a list before the cache gives up on the request, after which nothing would be learned from it.
	wholeListTime = 90 * time.Second

	// maxPageTags splits the response of a registry that does not paginate. So many of the longest tags fit into maxList.
	maxPageTags = 100_000
	// maxEmptyPages is how many pages without a tag are skipped in a row.
	maxEmptyPages = 20
)

// longLists is what a registry client remembers about long lists.
type longLists struct {
	until simplelru.LRUCache[string, time.Time] // by repository
	links simplelru.LRUCache[pageKey, pageLink] // to the page after a tag
}

type pageLink struct {
	query   string
	isGuess bool // the registry has sent a full page without a link
}

type pageKey struct {
	at          *endpoint
	repo, after string
	size        int
}

func newLongLists() (l longLists) {
	l.until, _ = lru.New[string, time.Time](1000) // fails only for a size below 1
	l.links, _ = lru.New[pageKey, pageLink](1000)
	return l
}

// errSlowList ends a list after wholeListTime.
var errSlowList = refused(content.ErrUnsupported, "the list of tags takes more than %v", wholeListTime)

// wholeTags returns all tags of a repository, or content.ErrUnsupported if they must be read in pages.
func (c *registryClient) wholeTags(ctx context.Context, e *endpoint, ref content.Ref) (content.Answer, error) {
	a, err := c.tags(ctx, e, ref)
	switch {
	case err == errSlowList:
		c.long.until.Add(ref.Repo, time.Now().Add(tooSlowFor))
	case errors.Is(err, content.ErrUnsupported):
		c.long.until.Add(ref.Repo, time.Now().Add(tooLongFor))
	}
	return a, err
}

// isKnownLong reports whether a repository's tags were recently too many to be fetched whole.
func (l longLists) isKnownLong(repo string) bool {
	until, _ := l.until.Get(repo)
	return time.Now().Before(until)
}

// tagPage fetches the page of tags that want describes.
func (c *registryClient) tagPage(ctx context.Context, e *endpoint, ref content.Ref, want content.Want) (content.Answer, error) {
	key := pageKey{e, ref.Repo, want.After, want.Page}
	page, err := c.pageAfter(ctx, key)
	for empty := 0; err == nil && len(page.tags) == 0 && page.next != ""; empty++ {
		if empty == maxEmptyPages {
			return content.Answer{}, invalidList("%s sends pages without tags", e.origin)
		}
		page, err = c.fetchPage(ctx, key, page.next)
	}
	if err != nil {
		return content.Answer{}, err
	}
	if len(page.tags) > want.Page && page.listed <= largestPage { // a longer response is not cut, because each part would fetch it again
		page.tags, page.isCut = page.tags[:want.Page], true
	}
	list := content.TagList{Name: ref.Repo, Tags: page.tags}
	if page.isCut {
		page.next = page.params
	}
	if page.isCut || page.next != "" {
		list.Next = page.tags[len(page.tags)-1]
		key.after = list.Next
		c.long.links.Add(key, pageLink{page.next, page.isNextGuessed && !page.isCut})
	}
	return listAnswer("application/json", list)
}

// pageAfter fetches a page by the link that is remembered for it, or else as the specification says.
func (c *registryClient) pageAfter(ctx context.Context, key pageKey) (fetchedPage, error) {
	if link, ok := c.long.links.Get(key); ok {
		page, err := c.fetchPage(ctx, key, link.query)
		if link.isGuess && refutesGuess(err) {
			return fetchedPage{tags: []string{}}, nil
		}
		return page, err
	}
	params := url.Values{"n": {strconv.Itoa(min(key.size, largestPage))}}
	if key.after != "" {
		params.Set("last", key.after)
	}
	page, err := c.fetchPage(ctx, key, params.Encode())
	if refusesPageSize(err) {
		params.Del("n")
		return c.fetchPage(ctx, key, params.Encode())
	}
	return page, err
}

// fetchedPage is what one response has after a tag.
type fetchedPage struct {
	params string   // of its request
	next   string   // of the following page; "": there is none
	tags   []string // never nil
	listed int      // how many tags were read, also before these
	isCut  bool     // the response has more

	isNextGuessed bool
}

func (c *registryClient) fetchPage(ctx context.Context, key pageKey, params string) (fetchedPage, error) {
	e, page := key.at, fetchedPage{params: params, tags: []string{}}
	ctx, cancel := c.withDocumentTimeout(ctx, e)
	defer cancel()
	r, err := c.ask(ctx, e, query{method: http.MethodGet, repo: key.repo, tail: "tags/list", params: params, accept: "application/json"})
	if err != nil {
		return page, err
	}
	body := c.newBody(r, r.ContentLength)
	defer body.Close()
	if page.next, err = nextPage(r.Header); err != nil || len(page.next) > maxLink || page.next != "" && page.next == params {
		return page, invalidList("%s sent an unusable link to the next page of its list", e.origin)
	}
	// From its first bytes on, a page may wait for memory with its response open. A crowd of them must not hold the slots of other lists.
	buffered := bufio.NewReader(body)
	_, _ = buffered.Peek(1) // the body repeats its error
	r.releaseSlot()
	if err := page.read(inflight.Reader(ctx, buffered, true), key.after); err != nil && !errors.Is(err, content.ErrUnavailable) {
		return page, noTagList(e)
	} else if err != nil {
		return page, err
	}
	if size := min(key.size, largestPage); page.next == "" && page.listed == size && len(page.tags) == size {
		page.next, page.isNextGuessed = pageAfterQuery(size, page.tags[len(page.tags)-1]), true
	}
	return page, nil
}

// read takes the tags from a response of any size. If the tag after is among them, the registry has ignored last or the response was cut
// there, so the page begins behind it.
func (p *fetchedPage) read(body io.Reader, after string) error {
	mayRestart := after != ""
	return eachTag(body, func(tag string) (more bool) {
		p.listed++
		switch {
		case tag == after && mayRestart:
			p.tags, p.isCut, mayRestart = p.tags[:0], false, false
		case len(p.tags) == maxPageTags:
			p.isCut = true
		case content.ValidTag(tag):
			p.tags = append(p.tags, tag)
		}
		return !p.isCut || mayRestart
	})
}

// eachTag streams the strings under the key "tags" of a JSON object to yield, until that returns false. Other keys are skipped token by
// token: Google's registries describe every manifest there.
func eachTag(body io.Reader, yield func(tag string) bool) error {
	limited := &io.LimitedReader{R: body}
	tokens := jsontext.NewDecoder(limited, jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true))
	for inTags := false; ; {
		limited.N = 1 << 20 // for one token
		token, err := tokens.ReadToken()
		if err != nil {
			return err
		}
		depth := tokens.StackDepth()
		root, position := tokens.StackIndex(min(depth, 1))
		switch {
		case depth == 0 && token.Kind() == jsontext.KindEndObject:
			return nil
		case root != jsontext.KindBeginObject:
			return errors.New("not an object")
		case depth == 1 && position%2 == 1: // a key
			inTags = token.String() == "tags" || token.String() == "Tags"
		case depth == 2 && inTags && token.Kind() == jsontext.KindString && !yield(token.String()):
			return nil
		}
	}
}
