package transfer

import (
	"context"
	"fmt"
	"maps"
	"math"
	"net/http"
	"slices"
	"strings"

	"github.com/dustin/go-humanize"
	"github.com/spf13/cobra"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/airgap/bundle"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/cli"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/deletion"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/images"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/health"
)

// An import that runs out of room halfway leaves a site with a mix of old and new images, so it is checked before it starts. The server
// reports each disk's free space, which includes cached and deleted images, and which images use each blob. Only the command knows what
// the archives will replace, so it walks through them in order: each image adds its new blobs, and frees those that only its predecessor used.
//
// For example, a site has 3 GB free, and the archives replace two images of 2 GB by new ones of that size. They need 4 GB in all, but only
// 2 GB at any time, because the first old image can go before the second new one arrives. So the import runs, and warns about that deletion.

// checkRoom returns an error if the site cannot keep so many more bytes. Cached and deleted images give way to an import, and
// replaced ones unless they are kept. It names the replaced images that may go, and returns them.
func (x *importing) checkRoom(cmd *cobra.Command, need int64) (atRisk []string, err error) {
	ctx := cmd.Context()
	replaced := x.replacedImages(ctx, "")
	space, known := x.diskSpace(ctx, replaced)
	if !known || need <= space.leastFree {
		return nil, nil // the server rejects what it has no room for
	}
	if detailed := x.replacedImages(ctx, "?users=true"); detailed.unknown == nil { // only now is it worth its size
		replaced = detailed
		space, _ = x.diskSpace(ctx, replaced)
	}
	free := space.free
	space.withReplaced = max(free, space.withReplaced-x.reusedBytes(replaced.users))
	peak, moving := x.peakNeed(ctx, replaced.users)
	if peak > space.withReplaced {
		return nil, fmt.Errorf("the images need %s, and tidepool has room for %s more, so nothing was imported: %s",
			humanize.IBytes(cli.Positive(peak)), humanize.IBytes(cli.Positive(space.withReplaced)), x.adviseOnRoom(ctx))
	}
	var candidates []sizedImage
	for _, i := range replaced.all {
		if givesWay := !i.InUse && !i.InBucket && !i.Kept; givesWay {
			candidates = append(candidates, sizedImage{i.Image, i.Size})
		}
	}
	candidates = append(candidates, moving...)
	for _, i := range candidates {
		if free < need {
			cli.Warn(cmd, []string{cli.Printable(fmt.Sprintf("the disk is full, so the replaced image %s will be deleted", i))})
		}
		free, atRisk = free+i.bytes, append(atRisk, i.name)
	}
	return atRisk, nil
}

// siteSpace is how many more bytes of images a server or a cluster can store.
type siteSpace struct {
	free         int64
	withReplaced int64 // if all replaced images go
	leastFree    int64 // at the fullest member: so much fits however the images are distributed
}

// diskSpace returns the space of all members, or else that of the one server whose status the admin listener has.
func (x *importing) diskSpace(ctx context.Context, replaced replacedImages) (space siteSpace, known bool) {
	if len(replaced.disks) > 0 {
		var free, withReplaced []int64
		for _, d := range replaced.disks {
			free, withReplaced = append(free, d.Free), append(withReplaced, d.Free+d.Replaced)
		}
		return siteSpace{capacity(free, replaced.replicas), capacity(withReplaced, replaced.replicas), slices.Min(free)}, true
	}
	var s health.Status
	t, err := x.siteAdmin()
	if err == nil {
		_, err = t.Call(ctx, http.MethodGet, "/api/v1/status", nil, &s)
	}
	if err != nil || s.Disk.Pinned == nil || s.Cluster != nil && len(s.Cluster.Members) > 1 || x.registry.Address != "" {
		return siteSpace{}, false // with --to, that may be the status of another server
	}
	free := s.Disk.Budget - *s.Disk.Pinned + s.Disk.Abandoned + s.Disk.Deleted
	return siteSpace{free, free + s.Disk.Replaced, free}, true
}

// capacity returns how many bytes fit on some disks if each byte has its replicas on different ones. A large disk takes only one of them.
func capacity(disks []int64, replicas int) int64 {
	disks = slices.Sorted(slices.Values(disks))
	replicas = min(max(replicas, 1), len(disks))
	most, sum := int64(math.MaxInt64), int64(0)
	for n, free := range disks {
		sum += max(free, 0)
		if left := replicas - (len(disks) - 1 - n); left > 0 { // for the disks up to this one, if each larger one has a replica of all
			most = min(most, sum/int64(left))
		}
	}
	return most
}

// sizedImage is an image with the bytes that its deletion frees.
type sizedImage struct {
	name  string
	bytes int64
}

func (i sizedImage) String() string {
	return fmt.Sprintf("%s (%s)", i.name, humanize.IBytes(cli.Positive(i.bytes)))
}

// peakNeed returns the most room that the import needs at one time, and the images that it replaces: each of these can give way to the
// images after it, except for the blobs that still have other users.
func (x *importing) peakNeed(ctx context.Context, users map[content.Digest][]string) (peak int64, replaced []sizedImage) {
	counted := x.sizesInArchives()
	moved := map[string]bool{images.ReplacedUser: true}
	hasUsers := func(blob content.Digest) bool {
		return slices.ContainsFunc(users[blob], func(name string) bool { return !moved[name] })
	}
	var need int64
	im := &bundle.Importer{To: x.to, From: x.lists.Select(x.archives)}
	im.Preview(ctx, func(r bundle.Result) {
		need += r.Sent
		peak = max(peak, need)
		old := x.lists.Current(r.Name)
		if movesTag := r.Err == nil && !old.IsZero() && old != r.Digest; !movesTag {
			return
		}
		ref, _ := r.Ref()
		moved[ref.String()] = true
		if image := x.sized(ctx, ref.At(old), counted, hasUsers); image.bytes > 0 && !x.keepsATag(ctx, ref.At(old)) {
			need, replaced = need-image.bytes, append(replaced, image)
		}
	})
	return peak, replaced
}

// reusedBytes returns the size of the blobs that only replaced images have now, but that the archives' images need again.
func (x *importing) reusedBytes(users map[content.Digest][]string) (n int64) {
	for blob, size := range x.sizesInArchives() {
		if slices.Equal(users[blob], []string{images.ReplacedUser}) {
			n += size
		}
	}
	return n
}

// keepsATag reports whether an image has a tag at the site that the archives do not move.
func (x *importing) keepsATag(ctx context.Context, image content.Ref) bool {
	tags, err := deletion.DigestsOfTags(ctx, x.to, image.Repository())
	if err != nil {
		return true
	}
	for _, a := range x.lists.Select(x.archives) {
		for _, i := range a.Held() {
			if ref, _ := i.Ref(); ref.Repository() == image.Repository() && ref.Tag != "" {
				tags[ref.Tag] = i.Digest
			}
		}
	}
	return slices.Contains(slices.Collect(maps.Values(tags)), image.Digest)
}

// sizesInArchives returns the blobs that the archives' images need, with their sizes.
func (x *importing) sizesInArchives() map[content.Digest]int64 {
	sizes := map[content.Digest]int64{}
	for _, a := range x.lists.Select(x.archives) {
		for _, i := range a.Held() {
			for _, b := range i.Blobs {
				sizes[b.Digest] = b.Size
			}
		}
	}
	return sizes
}

// sized returns an image of the site with the size of its blobs that are not counted yet, and counts them. isKept may be nil.
func (x *importing) sized(ctx context.Context, image content.Ref, counted map[content.Digest]int64, isKept func(content.Digest) bool) sizedImage {
	sized := sizedImage{name: image.String()}
	for _, b := range stored(ctx, x.to, bundle.Image{Name: sized.name, Digest: image.Digest}).Blobs {
		if _, isCounted := counted[b.Digest]; !isCounted && (isKept == nil || !isKept(b.Digest)) {
			counted[b.Digest], sized.bytes = b.Size, sized.bytes+b.Size
		}
	}
	return sized
}

// adviseOnRoom says how to make room. --remove cannot, because it deletes nothing before all new images are there.
func (x *importing) adviseOnRoom(ctx context.Context) string {
	const raise = "increase disk in its configuration"
	plan, err := x.planRemoval(ctx)
	if err != nil {
		return raise
	}
	var table, names []string
	counted := x.sizesInArchives()
	for _, i := range slices.Concat(plan.found.Gone, plan.found.Extra) {
		ref, _ := i.Ref()
		if ref.Tag == "" && x.keepsATag(ctx, ref) {
			continue // tidepool delete would take that tag too
		}
		image := sizedImage{name: i.Name}
		if !x.lists.WantedDigests()[ref.At(i.Digest)] {
			image.bytes = x.sized(ctx, ref.At(i.Digest), counted, nil).bytes
		}
		if !x.lists.Names(ref.At(i.Digest)) {
			table, names = append(table, "  "+cli.Printable(image.String())), append(names, cli.Printable(i.Name))
		}
	}
	if len(names) == 0 {
		return raise + ", or delete or unpin images (tidepool ls shows them)"
	}
	return fmt.Sprintf("%s, or delete the images that are on no list:\n%s\nwith this command, and import again:\n  %s",
		raise, strings.Join(table, "\n"),
		x.deleteCommand(names))
}

// deleteCommand returns the command that deletes images at the registry of this import.
func (x *importing) deleteCommand(names []string) string {
	if x.registry.Address != "" {
		names = append([]string{"--from", x.registry.Address}, names...)
	}
	return "tidepool delete " + strings.Join(names, " ")
}

// sayEvicted names the replaced images that a full disk has given up during the import.
func (x *importing) sayEvicted(cmd *cobra.Command, atRisk []string, r *Imported) {
	if len(atRisk) == 0 || x.dryRun {
		return
	}
	kept := x.replacedImages(context.WithoutCancel(cmd.Context()), "")
	for _, name := range atRisk {
		ref, _ := bundle.Image{Name: name}.Ref()
		if _, isKept := kept.only[ref]; kept.unknown == nil && !isKept && !deletion.Exists(context.WithoutCancel(cmd.Context()), x.to, ref) {
			r.Evicted = append(r.Evicted, name)
			cli.Warn(cmd, []string{cli.Printable("the disk was full, so the replaced image " + name + " was deleted")})
		}
	}
}
