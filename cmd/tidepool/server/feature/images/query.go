package images

import (
	"cmp"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/imagename"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/guard"
)

// listQuery selects the first rows of a list of tags or repositories. Members send it to each other.
type listQuery struct {
	ByRepository bool   `json:"by_repository,omitempty"`
	Repository   string `json:"repository,omitempty"`
	Search       string `json:"search,omitempty"` // in lower case
	Filter       string `json:"filter,omitempty"`
	Untagged     bool   `json:"untagged,omitempty"` // images without a tag count too
	Sort         string `json:"sort"`
	Limit        int    `json:"limit"`

	Only []string `json:"only,omitempty"` // the names of the rows on a page, about which everything is wanted

	isHere bool // no other member is asked
}

// listAnswer has the first rows that match a listQuery.
type listAnswer struct {
	Rows  []*row `json:"rows"`
	Total int    `json:"total"`
}

// Each order is the one in which the first rows of a cluster are among the first rows of some member.
var orders = map[string]func(a, b *row) int{
	"name":      byName,
	"-name":     func(a, b *row) int { return byName(b, a) },
	"last_pull": func(a, b *row) int { return b.Pulled.Compare(a.Pulled) },
	"tags":      func(a, b *row) int { return cmp.Compare(b.Stored, a.Stored) },
}

var filters = map[string]func(*row) bool{
	"":       func(*row) bool { return true },
	"cached": func(r *row) bool { return !r.Pushed },
	"pushed": func(r *row) bool { return r.Pushed },
	"pinned": func(r *row) bool { return r.Pinned && !r.Pushed && (r.ByHand || r.Retention != cache.RetainedHeld) },
	"held":   func(r *row) bool { return r.Retention == cache.RetainedHeld },
}

const defaultPage, maxPage, maxOffset = 50, 500, 10_000_000

// searchText returns what to look for in names, without what was pasted along with it, such as docker pull and this server's address.
func (s *service) searchText(typed string) string {
	_, text := s.Live().Names.Parser().CutOwnHost(imagename.Clean(typed))
	return text
}

// parseListQuery reads the parameters of a request. The Limit of the query includes the rows before the offset.
func (s *service) parseListQuery(r *http.Request, byRepository bool) (q listQuery, offset int, err error) {
	v := r.URL.Query()
	q = listQuery{Repository: v.Get("repository"), Search: strings.ToLower(s.searchText(v.Get("search"))), Filter: v.Get("filter"),
		Sort: cmp.Or(v.Get("sort"), "name"), ByRepository: byRepository}
	q.Untagged = v.Get("untagged") == "true" && !guard.IsReader(r.Context()) // they would reveal the history of tags
	if orders[q.Sort] == nil && !(byRepository && q.Sort == bySize) {
		return q, 0, fmt.Errorf("sort is %.40q: write name, -name, last_pull or tags, or size for repositories", q.Sort)
	}
	if filters[q.Filter] == nil {
		return q, 0, fmt.Errorf("filter is %.40q: write cached, pushed, pinned or held", q.Filter)
	}
	number := func(key string, byDefault, least, most int) int {
		n, invalid := strconv.Atoi(cmp.Or(v.Get(key), strconv.Itoa(byDefault)))
		if invalid != nil || n < least || n > most {
			err = fmt.Errorf("%s is %.40q: write a number from %d to %d", key, v.Get(key), least, most)
		}
		return n
	}
	offset = number("offset", 0, 0, maxOffset)
	largest := maxPage
	if q.Sort == bySize {
		largest = MaxRepositories
	}
	q.Limit = offset + number("limit", defaultPage, 1, largest)
	return q, offset, err
}

// digestPrefix finds the beginning of a digest: after its algorithm, or six hex digits or more alone.
var digestPrefix = regexp.MustCompile(`sha(?:256|512):([0-9a-f]+)…?$|^([0-9a-f]{6,})$`)

// matcher returns the test for a search text. An image matches by a part of its name or former name, by the beginning of its digest, or
// by the complete digest of a platform, a configuration or a layer, whose manifests parentsOf returns.
func matcher(search string, parentsOf func(content.Digest) []content.Digest) func(*row) bool {
	if search == "" {
		return func(*row) bool { return true }
	}
	hex, containing := "", map[content.Digest]bool{}
	if m := digestPrefix.FindStringSubmatch(search); m != nil {
		hex = m[1] + m[2]
	}
	if part, err := content.ParseDigest("sha256:" + hex); err == nil {
		for _, manifest := range parentsOf(part) {
			containing[manifest] = true
			for _, index := range parentsOf(manifest) {
				containing[index] = true
			}
		}
	}
	spansBoth := strings.Contains(search, ":")
	return func(r *row) bool {
		tag := strings.ToLower(cmp.Or(r.Tag, r.FormerTag))
		return strings.Contains(r.Repository, search) || strings.Contains(tag, search) ||
			spansBoth && strings.Contains(r.Repository+":"+tag, search) ||
			hex != "" && (strings.HasPrefix(r.Digest.Hex(), hex) || containing[r.Digest])
	}
}

// run answers the query from tags that are grouped by repository. It leaves out the repositories for which mayRead is false.
func (q listQuery) run(tags []*row, matches func(*row) bool, mayRead func(content.Ref) bool) listAnswer {
	passes, only := filters[q.Filter], map[string]bool{}
	for _, name := range q.Only {
		only[name] = true
	}
	// Whether a tag passes the filter is known only where it is stored.
	wantsPulls := q.Only != nil || q.Sort == "last_pull" && q.Filter == ""
	var rows []*row
	repository, isWanted := "", false
	for _, t := range tags {
		if t.Repository != repository {
			repository = t.Repository
			isWanted = (q.Repository == "" || q.Repository == repository) && mayRead(t.ref()) && (q.Only == nil || !q.ByRepository || only[repository])
		}
		isOnlyPulled := t.Stored == 0 && !t.HasBytes
		if !isWanted || t.Tag == "" && !q.Untagged || isOnlyPulled && !wantsPulls || t.Stored > 0 && !passes(t) || !matches(t) {
			continue
		}
		switch last := len(rows) - 1; {
		case !q.ByRepository:
			if q.Only == nil || only[t.name()] {
				rows = append(rows, t)
			}
		case last >= 0 && rows[last].Repository == repository:
			rows[last].Stored += t.Stored
			rows[last].include(t)
		default:
			rows = append(rows, &row{Repository: repository, Stored: t.Stored})
			rows[last+1].include(t)
		}
	}
	q.sort(rows)
	return listAnswer{rows[:min(len(rows), q.Limit)], len(rows)}
}

func (q listQuery) sort(rows []*row) {
	order := orders[q.Sort]
	slices.SortFunc(rows, func(a, b *row) int {
		if c := order(a, b); c != 0 {
			return c
		}
		return byName(a, b)
	})
}
