package images

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"net/http"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/guard"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/shared"
)

const memberListPath = "/list" // POST: listQuery → listAnswer

// paging is what all paged lists report.
type paging struct {
	Schema int      `json:"schema"`
	Total  *int     `json:"total,omitempty"` // unknown in a cluster and with a bucket, whose lists overlap
	More   bool     `json:"more"`
	Silent []string `json:"silent,omitempty"` // members that did not respond
}

// RepositoryList is the document GET /api/v1/repositories.
type RepositoryList struct {
	paging
	Repositories []Repository `json:"repositories"`

	Sizes map[string]int64 `json:"sizes,omitempty"` // of the repository in the query, by retention
	Disk  *DiskTotal       `json:"disk,omitempty"`  // of all repositories, whatever the query
}

// Repository is a row of a RepositoryList.
type Repository struct {
	Name     string    `json:"repository"`
	Tags     int       `json:"tags"` // that match the query, with untagged images if it has them
	Pinned   bool      `json:"pinned"`
	Pushed   bool      `json:"pushed"`
	Pulled   time.Time `json:"last_pull,omitzero"`
	Size     int64     `json:"size_bytes"` // of all its content, on the disks of all members
	*Sharing           // of Size

	Retention cache.Retention `json:"retention,omitempty"` // the greatest among its images
}

// tagList is the document GET /api/v1/tags.
type tagList struct {
	paging
	Tags []StoredImage `json:"tags"`
}

func (s *service) repositories(r *http.Request) (RepositoryList, error) {
	q, offset, err := s.parseListQuery(r, true)
	if err != nil {
		return RepositoryList{}, err
	}
	q.isHere = s.Cluster != nil && !s.IsAboutAll(r.Context(), feature.AllMembers)
	if q.Sort == bySize {
		return s.largestRepositories(r.Context(), q, offset), nil
	}
	doc, _ := s.repositoriesBy(r.Context(), q, offset)
	if q.Repository != "" && !guard.IsReader(r.Context()) {
		doc.Sizes, doc.Silent = s.sizesByRetention(r.Context(), q, doc.Silent)
	}
	return doc, nil
}

// repositoriesBy returns a page of the repositories that have tags, and the sizes of all repositories.
func (s *service) repositoriesBy(ctx context.Context, q listQuery, offset int) (doc RepositoryList, sizes map[string]Sharing) {
	rows, p := s.page(ctx, q, offset)
	var usage diskUsage
	usage, p.Silent = s.usage(ctx, q, p.Silent)
	doc = RepositoryList{paging: p, Repositories: []Repository{}}
	for _, x := range rows {
		r := Repository{Name: x.Repository, Tags: x.Stored, Pinned: x.Pinned, Pushed: x.Pushed, Pulled: x.Pulled, Retention: x.Retention}
		doc.Repositories = append(doc.Repositories, r.withSize(ctx, usage.Repositories[r.Name]))
	}
	if !guard.IsReader(ctx) {
		doc.Disk = &usage.Total
	}
	return doc, usage.Repositories
}

func (s *service) tags(r *http.Request) (tagList, error) {
	q, offset, err := s.parseListQuery(r, false)
	if err != nil {
		return tagList{}, err
	}
	rows, p := s.page(r.Context(), q, offset)
	v := s.newViewer(p.Silent)
	doc := tagList{p, []StoredImage{}}
	for _, i := range v.survey(r.Context(), rows) {
		doc.Tags = append(doc.Tags, i.StoredImage)
	}
	doc.Silent = v.silent
	return doc, nil
}

// page returns the rows that a query selects, from all members and the bucket.
func (s *service) page(ctx context.Context, q listQuery, offset int) (rows []*row, p paging) {
	p.Schema = feature.Schema
	if s.Cluster == nil && s.Bucket == nil {
		a := s.ask(ctx, s.local, q)
		p.Total, p.More = &a.Total, a.Total > q.Limit
		return a.Rows[min(offset, len(a.Rows)):], p
	}
	for wider := q; ; wider.Limit *= 2 { // other members do not know which rows the client may see
		rows, p.More, p.Silent = s.gather(ctx, wider, p.Silent)
		if len(rows) >= q.Limit || !p.More || ctx.Err() != nil {
			break
		}
	}
	p.More = p.More || len(rows) > q.Limit
	for _, x := range rows[min(offset, len(rows)):min(q.Limit, len(rows))] {
		q.Only = append(q.Only, x.name())
	}
	if q.Only == nil {
		return nil, p
	}
	// One member stores a tag and another one has served it, and each of these rows may have been cut off.
	rows, _, p.Silent = s.gather(ctx, q, p.Silent)
	return slices.DeleteFunc(rows, func(x *row) bool { return x.Stored == 0 && !x.HasBytes }), p
}

// ask runs a query on an index. After an error the total is negative.
func (s *service) ask(ctx context.Context, index *tagIndex, q listQuery) listAnswer {
	tags, err := index.rows(ctx)
	isOpened := func(r *row) bool { return r.Repository == q.Repository && r.Tag != "" }
	if err == nil && index.isRemote && q.Untagged && slices.ContainsFunc(tags, isOpened) {
		var untagged []*row
		if err = s.checkBucket(ctx); err == nil { // the index may be older than an outage
			untagged, err = s.untaggedInBucket(ctx, q.Repository)
		}
		tags = slices.Concat(tags, untagged)
	}
	if err != nil {
		s.Log.Warn("cannot list the tags in the bucket", zap.Error(err))
		return listAnswer{Total: -1}
	}
	if q.ByRepository && q.Untagged && q.Filter == "" && !index.isRemote {
		tags = s.withBareRepositories(tags)
	}
	return q.run(tags, matcher(q.Search, s.Store.ParentsOf), func(ref content.Ref) bool { return guard.MayRead(ctx, ref) })
}

// withBareRepositories adds a row for each repository that takes space without having an image, such as one with only layers left.
func (s *service) withBareRepositories(tags []*row) []*row {
	var bare []*row
	for name := range s.sizes.get(s.Store).Repositories {
		i, _ := slices.BinarySearchFunc(tags, name, func(r *row, name string) int { return cmp.Compare(r.Repository, name) })
		if i == len(tags) || tags[i].Repository != name {
			bare = append(bare, &row{Repository: name, HasBytes: true})
		}
	}
	if bare == nil {
		return tags
	}
	return append(slices.Clip(tags), bare...)
}

func (s *service) answerList(ctx context.Context, q listQuery) (listAnswer, error) {
	if orders[q.Sort] == nil || filters[q.Filter] == nil || q.Limit < 0 {
		return listAnswer{}, errors.New("this member does not support the query")
	}
	return s.ask(ctx, s.local, q), nil
}

// gather merges the first rows of all members and of the bucket. It skips those that were silent before, and returns them with the new ones.
func (s *service) gather(ctx context.Context, q listQuery, wereSilent []string) (rows []*row, more bool, silent []string) {
	own := make(chan listAnswer, 1)
	go func() { own <- s.ask(ctx, s.local, q) }()
	answers, silent := s.askUnlessHere[listAnswer](ctx, q, wereSilent, memberListPath, q)
	answers[s.Cluster.Self()] = <-own
	if s.Bucket != nil && !slices.Contains(silent, shared.TheBucket) {
		answers[shared.TheBucket] = s.ask(ctx, s.inBucket, q)
		if answers[shared.TheBucket].Total < 0 {
			silent = append(silent, shared.TheBucket)
		}
	}
	merged := map[string]*row{}
	for _, a := range answers {
		more = more || a.Total > len(a.Rows)
		for _, x := range a.Rows {
			if !guard.MayRead(ctx, x.ref()) {
				continue
			}
			if known := merged[x.name()]; known != nil {
				known.Stored = max(known.Stored, x.Stored) // the owner of a repository has all its tags
				known.include(x)
			} else {
				merged[x.name()] = new(*x)
			}
		}
	}
	rows = slices.Collect(maps.Values(merged))
	q.sort(rows)
	return rows, more, silent
}

// askUnlessHere is askOthers, unless q is only about this member.
func (s *service) askUnlessHere[A any](ctx context.Context, q listQuery, wereSilent []string, path string, question any) (map[string]A, []string) {
	if q.isHere {
		return map[string]A{}, wereSilent
	}
	return s.askOthers[A](ctx, wereSilent, path, question)
}

// askOthers is shared.AskAll that does not wait for a silent member twice.
func (s *service) askOthers[A any](ctx context.Context, wereSilent []string, path string, question any) (map[string]A, []string) {
	answers, silent := shared.Gather(ctx, s.Cluster, s.Timing.MemberTimeout, func(ctx context.Context, member string, a *A) error {
		if slices.Contains(wereSilent, member) {
			return shared.ErrSilent
		}
		return s.Cluster.Ask(ctx, member, path, question, a)
	})
	return answers, shared.Union(wereSilent, silent)
}
