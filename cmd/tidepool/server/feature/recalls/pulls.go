package recalls

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/node"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/shared"
	"github.com/tidepool-oci/tidepool/proxy/admin"
)

// Who has pulled a recalled image is only in the audit logs. Each member has its own.

// Pulls is the answer of POST /api/v1/pulls.
type Pulls struct {
	Schema  int           `json:"schema"`
	Members []MemberPulls `json:"members"`
}

// MemberPulls says who has pulled recalled images from one member.
type MemberPulls struct {
	Member  string    `json:"member,omitempty"`
	Unknown string    `json:"unknown,omitempty"` // why nothing is known
	HasLeft bool      `json:"left,omitempty"`    // it is no longer a member
	Since   time.Time `json:"since,omitzero"`    // when its audit log begins
	Missing []string  `json:"missing,omitempty"` // what is not in the log, or cannot be read
	Pulls   []Pull    `json:"pulls"`
}

// Pull is a client that has pulled a recalled image, or has asked what its tag stands for.
type Pull struct {
	Image    string    `json:"image"`  // as the client named it, without the tag
	Digest   string    `json:"digest"` // of the recalled image, a platform of it or an index with it
	Client   string    `json:"client"`
	User     string    `json:"user,omitempty"`
	Requests int       `json:"requests"`
	First    time.Time `json:"first"`
	Last     time.Time `json:"last"`
}

// pullsTimeout is enough to read some ten gigabytes of logs.
const pullsTimeout = time.Minute

// pulls returns who has pulled recalled images, from any member.
func (s *service) pulls(ctx context.Context, o admin.PullsOrder) (Pulls, error) {
	var digests []string
	for _, image := range o.Images {
		text := image[strings.LastIndexByte(image, '@')+1:]
		if _, err := content.ParseDigest(text); err != nil {
			return Pulls{}, fmt.Errorf("%q: %w", content.OneLine(image), err)
		}
		digests = append(digests, text)
	}
	if len(digests) == 0 {
		for _, x := range s.document().Images {
			digests = append(digests, x.Digest)
		}
	}
	own, err := s.ownPulls(ctx, digests)
	if err != nil {
		return Pulls{}, err
	}
	byMember := map[string]MemberPulls{}
	for _, x := range s.seen.All() {
		if s.Now().Sub(x.At) <= goneFor && s.Cluster != nil {
			why := "it has left the cluster, and was last seen on " + x.At.Format(time.DateOnly) + ": search its audit log for the digests"
			byMember[x.Of] = MemberPulls{Member: x.Of, Unknown: why, HasLeft: true, Pulls: []Pull{}}
		}
	}
	byMember[own.Member] = own
	others, silent := shared.AskAll[MemberPulls](node.WithPatienceFor(ctx, pullsTimeout), s.Cluster, s.Timing.MemberTimeout, pullsPath, digests)
	maps.Copy(byMember, others)
	for _, member := range silent {
		byMember[member] = MemberPulls{Member: member, Unknown: "it is not responding", Pulls: []Pull{}}
	}
	doc := Pulls{Schema: feature.Schema, Members: slices.Collect(maps.Values(byMember))}
	slices.SortStableFunc(doc.Members, func(a, b MemberPulls) int { return strings.Compare(a.Member, b.Member) })
	return doc, nil
}

// ownPulls returns who has pulled recalled images from this member.
func (s *service) ownPulls(ctx context.Context, digests []string) (MemberPulls, error) {
	a := MemberPulls{Member: s.Cluster.Self(), Pulls: []Pull{}}
	log, inProgramsLog := s.Config.Audit()
	switch {
	case inProgramsLog:
		a.Unknown = "the audit events are in the main log: search it for the digests"
		return a, nil
	case log == "":
		a.Unknown = "the audit log is off (access.audit)"
		return a, nil
	}
	files, err := logFiles(log)
	if err != nil {
		a.Unknown = "the audit log cannot be read: " + err.Error()
		return a, nil
	}
	search := pullSearch{wanted: s.digestsWith(digests), found: map[Pull]*Pull{}}
	search.withInspections = slices.ContainsFunc(digests, func(digest string) bool {
		x, ok := s.list.Get(digest)
		return ok && !x.Undone
	})
	for _, path := range files {
		if err := search.read(ctx, path); err != nil {
			a.Missing = append(a.Missing, err.Error())
		}
	}
	if search.lost > 0 {
		a.Missing = append(a.Missing, fmt.Sprintf("%d events that could not be written", search.lost))
	}
	a.Since = cmp.Or(search.since, s.Started.UTC())
	for _, pull := range search.found {
		a.Pulls = append(a.Pulls, *pull)
	}
	slices.SortStableFunc(a.Pulls, func(a, b Pull) int { return b.Last.Compare(a.Last) })
	return a, ctx.Err()
}

// digestsWith returns the digests by which clients may have pulled recalled images: their own, and those of their platforms and of
// indexes with them.
func (s *service) digestsWith(digests []string) map[string]bool {
	all := map[string]bool{}
	for _, text := range digests {
		all[text] = true
		if d, err := content.ParseDigest(text); err == nil {
			for _, index := range s.Store.ParentsOf(d) {
				all[index.String()] = true
			}
		}
	}
	named := maps.Clone(all)
	for _, x := range s.Store.Recalls() {
		if named[x.Digest] {
			for _, d := range x.Platforms() {
				all[d] = true
			}
		}
	}
	return all
}
