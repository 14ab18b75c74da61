package manage

import (
	"cmp"
	"context"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/imagename"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/cli"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/images"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/recalls"
)

// pullsOf asks the admin listener who has pulled an image. For a tag that covers its earlier images, which nodes may still be running.
func pullsOf(ctx context.Context, find cli.AdminFinder, image content.Ref) (doc recalls.Pulls, err error) {
	t, err := find()
	if err != nil {
		return doc, err
	}
	versions := []string{image.String()}
	if image.Digest.IsZero() {
		if versions, err = versionsOf(ctx, t, image); err != nil {
			return doc, err
		}
	}
	doc, err = cli.AskPulls(ctx, find, versions)
	hasLog := func(m recalls.MemberPulls) bool { return m.Unknown == "" }
	if err != nil || len(doc.Members) == 0 || slices.ContainsFunc(doc.Members, hasLog) {
		return doc, err
	}
	if recent := recentPulls(ctx, t, versions); len(recent) > 0 {
		doc.Members = []recalls.MemberPulls{{Pulls: recent, Since: recent[len(recent)-1].Last,
			Missing: []string{"earlier pulls, because " + doc.Members[0].Unknown}}}
	}
	return doc, nil
}

// versionsOf returns the images that a tag has pointed to, as REPOSITORY@DIGEST.
func versionsOf(ctx context.Context, t *cli.AdminClient, tag content.Ref) (versions []string, err error) {
	var past images.History
	if _, err := t.Call(ctx, http.MethodGet, "/api/v1/history?image="+url.QueryEscape(tag.String()), nil, &past); err != nil {
		return nil, err
	}
	for _, place := range past.Places {
		for _, was := range place.Was {
			versions = append(versions, imagename.TagOf(place.Image).Repository().String()+"@"+was.Digest)
		}
	}
	if len(versions) == 0 {
		return nil, cmp.Or(cli.UnrecordedHistory(past.Places), errNoHistory)
	}
	return slices.Compact(slices.Sorted(slices.Values(versions))), nil
}

// recentPulls returns the clients that the server remembers without an audit log, the latest first.
func recentPulls(ctx context.Context, t *cli.AdminClient, versions []string) (pulls []recalls.Pull) {
	for _, version := range versions {
		var doc struct {
			Pullers []struct {
				Client, User string
				Requests     int
				Last         time.Time `json:"last_pull"`
			}
		}
		_, _ = t.Call(ctx, http.MethodGet, "/api/v1/image?image="+url.QueryEscape(version), nil, &doc) // the result says that it is incomplete
		repository, digest, _ := strings.Cut(version, "@")
		for _, p := range doc.Pullers {
			pulls = append(pulls, recalls.Pull{Image: repository, Digest: digest, Client: p.Client, User: p.User, Requests: p.Requests, Last: p.Last})
		}
	}
	slices.SortStableFunc(pulls, func(a, b recalls.Pull) int { return b.Last.Compare(a.Last) })
	return pulls
}
