package cli

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tidepool-oci/tidepool/cache/imagename"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/images"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/recalls"
)

var (
	// abbreviated matches an image with the beginning of its digest, as in alpine@sha256:4b7ce07002c6 or alpine@4b7ce0.
	abbreviated = regexp.MustCompile(`^([^@]+)@(?:sha256:)?([0-9a-f]{6,63})$`)
	// bareDigest matches what people copy from the DIGEST column of tidepool ls, or use as docker's image ID.
	bareDigest = regexp.MustCompile(`^(?:sha256:)?([0-9a-f]{12,64})$`)
)

type runFunc = func(cmd *cobra.Command, args []string) error

// WithShortDigests returns run for arguments that may have abbreviated digests. The server is asked only if one does.
func WithShortDigests(find AdminFinder, run runFunc) runFunc {
	return func(cmd *cobra.Command, args []string) (err error) {
		args = slices.Clone(args)
		for i := range args {
			if args[i], err = ExpandDigest(cmd.Context(), find, args[i]); err != nil {
				return err
			}
		}
		return run(cmd, args)
	}
}

// ExpandDigest completes an abbreviated digest in a name, by asking the server.
func ExpandDigest(ctx context.Context, find AdminFinder, text string) (string, error) {
	if m := bareDigest.FindStringSubmatch(text); m != nil {
		return expandBareDigest(ctx, find, text, "sha256:"+m[1])
	}
	m := abbreviated.FindStringSubmatch(text)
	if m == nil {
		return text, nil
	}
	t, err := find()
	var known map[string]bool
	if err == nil {
		known, err = t.digestsOfRepository(ctx, m[1])
	}
	if err != nil {
		return "", Misuse(fmt.Errorf("cannot look up the short digest in %q, so write it in full: %w", text, err))
	}
	maps.DeleteFunc(known, func(digest string, _ bool) bool { return !strings.HasPrefix(digest, "sha256:"+m[2]) })
	switch matches := slices.Sorted(maps.Keys(known)); len(matches) {
	case 0:
		return "", Misuse(fmt.Errorf("no known digest matches %q: write it in full, or look it up with tidepool history IMAGE:TAG", text))
	case 1:
		return m[1] + "@" + matches[0], nil
	default:
		return "", Misuse(fmt.Errorf("%q is ambiguous: it matches %s", text, Printable(strings.Join(matches, " and "))))
	}
}

// expandBareDigest returns the cached image with a digest. The text is also a valid repository name, so it keeps that meaning unless
// exactly one image matches it and none is named like that.
func expandBareDigest(ctx context.Context, find AdminFinder, text, prefix string) (string, error) {
	var list images.Images
	t, err := find()
	if err == nil {
		_, err = t.Call(ctx, http.MethodGet, PathFor("/api/v1/images", false), nil, &list)
	}
	if err != nil {
		return text, nil // the command itself reports a server that it needs and cannot reach
	}
	images := map[string]bool{}
	for _, i := range list.Images {
		if strings.HasSuffix(i.Image, "/"+text) || strings.HasSuffix(withoutTag(i.Image), "/"+text) {
			return text, nil
		}
		if strings.HasPrefix(i.Digest, prefix) {
			images[withoutTag(i.Image)+"@"+i.Digest] = true
		}
	}
	switch matches := slices.Sorted(maps.Keys(images)); {
	case len(matches) == 0:
		return text, nil
	case len(matches) == 1 && !list.More:
		return matches[0], nil
	default:
		return "", Misuse(fmt.Errorf("%s may be in several repositories, so specify one: %s", text, Printable(strings.Join(matches, " or "))))
	}
}

// withoutTag returns the repository of an image that the server has listed with its tag.
func withoutTag(image string) string { return image[:max(0, strings.LastIndexByte(image, ':'))] }

// maxHistories is how many tags of a repository are searched for earlier digests, with one request each.
const maxHistories = 50

// digestsOfRepository returns the digests that the tags of an image's repository have or had, and those that are recalled.
func (t *AdminClient) digestsOfRepository(ctx context.Context, image string) (map[string]bool, error) {
	known := map[string]bool{}
	addHistory := func(tag string) (images.History, error) {
		history, err := t.history(ctx, tag)
		for _, place := range history.Places {
			for _, was := range place.Was {
				known[was.Digest] = true
			}
		}
		return history, err
	}
	own, err := addHistory(image) // also reports the repositories behind an alias
	var recalled recalls.Document
	if err == nil {
		_, err = t.Call(ctx, http.MethodGet, "/api/v1/recalls", nil, &recalled)
	}
	for _, place := range own.Places {
		repository := withoutTag(place.Image)
		for _, r := range recalled.Images {
			known[r.Digest] = known[r.Digest] || strings.HasPrefix(r.Image, repository+"@") || strings.HasPrefix(r.Image, repository+":")
		}
		var list images.Images
		if err == nil {
			_, err = t.Call(ctx, http.MethodGet, PathFor("/api/v1/images?search="+url.QueryEscape(repository+":"), false), nil, &list)
		}
		for n, i := range slices.DeleteFunc(list.Images, func(i images.StoredImage) bool { return !strings.HasPrefix(i.Image, repository+":") }) {
			known[i.Digest] = true
			if n < maxHistories && err == nil {
				_, err = addHistory(i.Image)
			}
		}
	}
	maps.DeleteFunc(known, func(_ string, isHere bool) bool { return !isHere })
	return known, err
}

func (t *AdminClient) history(ctx context.Context, tag string) (doc images.History, err error) {
	_, err = t.Call(ctx, http.MethodGet, PathFor("/api/v1/history?image="+url.QueryEscape(tag), false), nil, &doc)
	return doc, err
}

// DigestOfTag returns IMAGE@DIGEST for an image that is written with a tag, and any other text unchanged. The digest is the newest that the
// server has seen. Unless orNewest is set, it is an error if clients get an earlier one, because either may be meant.
func DigestOfTag(cmd *cobra.Command, find AdminFinder, text string, orNewest bool) (string, error) {
	item, err := imagename.Parse(text)
	if err != nil || item.Tag == "" || !strings.HasSuffix(text, ":"+item.Tag) {
		return text, nil
	}
	t, err := find()
	if err != nil {
		return "", err
	}
	history, err := t.history(cmd.Context(), text)
	if err != nil {
		return "", err
	}
	if history.Ambiguous != "" {
		return "", errors.New(Printable(text + ": " + history.Ambiguous))
	}
	n := slices.IndexFunc(history.Places, func(p images.HistoryPlace) bool { return p.Answered && len(p.Was) > 0 })
	tried := history.Places // up to the one that resolved the tag: other clients may have been served by any of them
	if n >= 0 {
		tried = tried[:n+1]
	}
	if err := UnrecordedHistory(tried); err != nil {
		return "", fmt.Errorf("cannot tell which digest clients got for %s: %w; specify IMAGE@DIGEST", Printable(text), err)
	}
	if n < 0 {
		return "", errors.New(Printable(text) + " has not been pulled through this server, so its digest is unknown: specify IMAGE@DIGEST")
	}
	was := history.Places[n].Was
	if served := slices.IndexFunc(was, func(v images.HistoryVersion) bool { return v.Served }); served > 0 && !orNewest {
		return "", fmt.Errorf("%s is ambiguous, so specify a digest: clients get %s@%s, and its upstream has %[2]s@%[4]s", Printable(text),
			Printable(item.Name), Printable(was[served].Digest), Printable(was[0].Digest))
	}
	fmt.Fprintln(cmd.ErrOrStderr(), Printable(text+" resolves to "+was[0].Digest))
	return item.Name + "@" + was[0].Digest, nil
}

// UnrecordedHistory returns why the server cannot know a tag's digests in one of these places, or nil.
func UnrecordedHistory(places []images.HistoryPlace) error {
	for _, p := range places {
		if p.Unknown != "" {
			return errors.New(Printable(p.Unknown))
		}
	}
	return nil
}
