package monitor

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/tidepool-oci/tidepool/cache/base/retry"
	"github.com/tidepool-oci/tidepool/cache/base/system"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/cli"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/cli/remote"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/config"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/activity"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/names"
)

// PullTiming is where the time of an image's last pull went. Layers download in parallel, so the sum can exceed the time on the clock.
type PullTiming struct {
	Unknown  string    `json:"unknown,omitempty"` // why the server's measurements are not available
	Requests int       `json:"requests"`          // that missed the cache or were slow
	Last     time.Time `json:"last,omitzero"`
	Bytes    int64     `json:"bytes"`
	Sampled  bool      `json:"sampled,omitempty"` // no client has downloaded a layer recently, so the command downloaded a part of one
	activity.Phases
}

// A sample is enough to show the bandwidth, and does not occupy a slow link for long.
const (
	sampleSize = 8 << 20
	sampleTime = 5 * time.Second
)

// timePull asks the server what it has measured for the parts of an image. By the time somebody wonders about a slow pull the image is
// cached, so repeating the pull would show nothing.
func timePull(ctx context.Context, cfg config.Loaded, find cli.AdminFinder, clientURL, image string) (PullTiming, error) {
	name, err := names.New(cfg.Config, nil).Resolve(image)
	if err != nil {
		return PullTiming{}, err
	}
	ref := name.Ref
	t, err := find()
	if err != nil {
		return PullTiming{}, err
	}
	src, err := (&remote.Flags{Flag: "doctor", Address: clientURL, Inspects: true}).Open(cfg, []string{ref.Registry}, false)
	if err != nil {
		return PullTiming{}, err
	}
	defer func() { _ = src.Close() }()
	parts := partsOfImage(ctx, src, ref)
	requests, err := lastRequests(ctx, t, ref, parts)
	layer, isNeeded := layerToSample(requests, parts)
	if err != nil || !isNeeded {
		return sumOf(requests), err
	}
	patience := sampleTime // the server records a request after it has ended, and a busy server may take a while
	if received := sample(ctx, src, ref.Blob(layer.Digest), min(layer.Size, sampleSize)); received <= 1 {
		patience = 300 * time.Millisecond // its record will look like that of a probe, so nothing would end the wait
	}
	for range (retry.Backoff{First: 20 * time.Millisecond, Longest: time.Second}).TriesFor(ctx, patience) {
		requests, err = lastRequests(ctx, t, ref, parts)
		if _, isMissing := layerToSample(requests, parts); !isMissing {
			break
		}
	}
	sum := sumOf(requests)
	sum.Sampled = true
	return sum, err
}

// partsOfImage returns the manifests and blobs of an image by digest, as far as that costs no upstream pull.
func partsOfImage(ctx context.Context, src content.Source, image content.Ref) map[string]content.Descriptor {
	ctx, cancel := context.WithTimeout(content.WithRequester(ctx, &content.Requester{Purpose: content.ToInspect}), 2*sampleTime)
	defer cancel()
	parts := map[string]content.Descriptor{}
	_, text, _ := content.ReadAll(ctx, src, image, content.MaxManifest) // the findings report a manifest that cannot be read
	top, _ := content.ReadManifest(text)
	manifests := []content.Manifest{top}
	for _, platform := range top.Manifests {
		parts[platform.DigestText] = platform
		if _, err := src.Resolve(ctx, image.At(platform.Digest), content.Whole); err == nil {
			_, text, _ := content.ReadAll(ctx, src, image.At(platform.Digest), content.MaxManifest)
			m, _ := content.ReadManifest(text)
			manifests = append(manifests, m)
		}
	}
	for _, m := range manifests {
		for _, blob := range m.AllBlobs() {
			parts[blob.DigestText] = blob
		}
	}
	return parts
}

// lastRequests returns the newest download and the newest probe (a HEAD, or a single byte) of each part. If the parts are unknown, it takes
// all that the repository has.
func lastRequests(ctx context.Context, t *cli.AdminClient, image content.Ref, parts map[string]content.Descriptor) ([]activity.TimedRequest, error) {
	var doc activity.Timings
	if _, err := t.Call(ctx, http.MethodGet, activity.TimingsPath+"?image="+url.QueryEscape(image.String()), nil, &doc); err != nil {
		return nil, err
	}
	own := map[string]bool{cmp.Or(image.Tag, image.Digest.String()): true}
	for _, r := range doc.Requests {
		if r.Tag != "" && r.Tag == image.Tag && r.Digest != "" { // containerd resolves the tag, and then requests the digest
			own[r.Digest] = true
			break
		}
	}
	seen := map[string]bool{}
	return slices.DeleteFunc(doc.Requests, func(r activity.TimedRequest) bool {
		name := cmp.Or(r.Tag, r.Digest)
		_, isPart := parts[name]
		key := fmt.Sprint(name, r.Bytes > 1)
		isOlder := seen[key]
		seen[key] = true
		return isOlder || len(parts) > 0 && !isPart && !own[name]
	}), nil
}

// layerToSample returns the largest blob that was only probed, unless the server has timed the download of one.
func layerToSample(requests []activity.TimedRequest, parts map[string]content.Descriptor) (largest content.Descriptor, ok bool) {
	for _, r := range requests {
		if r.Kind != content.KindBlob.String() {
			continue
		}
		if r.Bytes > 1 {
			return largest, false
		}
		if isCached := r.From == "disk" || r.From == "memory"; !isCached && parts[r.Digest].Size > largest.Size {
			largest = parts[r.Digest]
		}
	}
	return largest, largest.Size > 1
}

// sample downloads the beginning of a blob, and returns how many bytes arrived. The server times it whether or not it completes.
func sample(ctx context.Context, src content.Source, blob content.Ref, size int64) (received int64) {
	ctx, cancel := context.WithTimeout(ctx, sampleTime)
	defer cancel()
	if a, err := src.Open(ctx, blob, content.Want{N: size}); err == nil {
		received, _ = io.CopyN(io.Discard, a.Body, size)
		_ = a.Body.Close()
	}
	return received
}

func sumOf(requests []activity.TimedRequest) (sum PullTiming) {
	for _, r := range requests {
		sum.Requests, sum.Bytes = sum.Requests+1, sum.Bytes+r.Bytes
		sum.Authentication, sum.Limit, sum.FirstByte = sum.Authentication+r.Authentication, sum.Limit+r.Limit, sum.FirstByte+r.FirstByte
		sum.Member, sum.Transfer, sum.Local = sum.Member+r.Member, sum.Transfer+r.Transfer, sum.Local+r.Local
		sum.Client += r.Client
		sum.Last = system.Later(sum.Last, r.Time)
	}
	return sum
}

// phaseRow is one line of the timing table, with what to do if it dominates.
type phaseRow struct {
	name    string
	seconds float64
	advice  string
}

func (p PullTiming) rows() []phaseRow {
	return []phaseRow{
		{"authentication", p.Authentication, "The upstream's token server or a credential helper is slow. Later pulls reuse the token until it expires."},
		{"waiting for a limit", p.Limit, "A rate limit (requests) or the limit on concurrent downloads (fetches) delays requests. " +
			"tidepool status shows the limits."},
		{"first byte", p.FirstByte, "The upstream is slow to respond, or far away. tidepool warm fetches images before clients need them."},
		{"transfer from upstream", p.Transfer - p.Client, "The download is the bottleneck: the upstream, or the link to it (see uplink in the " +
			"configuration). tidepool warm fetches images before clients need them."},
		{"transfer to client", p.Client, "The client's side is the bottleneck: its network, or the speed at which it stores layers. The server " +
			"had the data ready."},
		{"another member", p.Member, "The member that owns this content is slow, or was waiting for the upstream. tidepool ring shows the members."},
		{"inside tidepool", p.Local, "The time went to authenticating the client, signature checks or disk access on the server."},
	}
}

// In seconds: nobody calls a phase slow that takes less than slowPhase in all, nor a response that begins within slowResponse.
const slowPhase, slowResponse = 0.5, 0.25

// advice returns what to do about the longest phase that was slow.
func (p PullTiming) advice() string {
	for _, latency := range []*float64{&p.FirstByte, &p.Member, &p.Local} { // these add up over requests that ran in parallel
		if *latency < slowResponse*float64(p.Requests) {
			*latency = 0
		}
	}
	longest := slices.MaxFunc(p.rows(), func(a, b phaseRow) int { return cmp.Compare(a.seconds, b.seconds) })
	if longest.seconds < slowPhase {
		return "None of this is slow."
	}
	return longest.advice
}

func (p PullTiming) show(out io.Writer) error {
	switch {
	case p.Unknown != "":
		_, err := fmt.Fprintln(out, "\nThe timing of the pull is not available:", cli.Printable(p.Unknown))
		return err
	case p.Requests == 0:
		_, err := fmt.Fprintln(out, "\nThe server has recorded no cache miss and no slow request for this image. If its pulls are slow, check that the\n"+
			"client uses tidepool (tidepool setup CLIENT --check), and how long it takes to unpack the layers.")
		return err
	}
	title := "\nWhere the time went, summed over " + cli.Count(p.Requests, "request") + " that missed the cache or were slow"
	if terminal, ok := cli.TerminalOf(out); ok {
		fmt.Fprintf(out, "\n%s\n", cli.Reflow(title+" (the last one "+terminal.Relative(p.Last)+"):", terminal.Width))
	} else {
		fmt.Fprintf(out, "%s (the last one at %s UTC):\n", title, cli.Minute(p.Last))
	}
	table, rows := cli.NewTable(out, "  PHASE", "TIME", "SHARE"), p.rows()
	for _, row := range rows {
		share := percent(row.seconds, p.Total())
		if strings.HasPrefix(row.name, "transfer") && row.seconds >= max(0.01, p.Transfer/2) {
			share += fmt.Sprintf("  (%s at %s/s per request)", cli.Size(p.Bytes), cli.Size(int64(float64(p.Bytes)/p.Transfer)))
		}
		table.Row("  "+row.name, fmt.Sprintf("%.3f s", row.seconds), share)
	}
	if p.Sampled {
		table.Row("No client has downloaded this image recently, so the transfer is a sample of its largest layer.")
	}
	table.Row(p.advice())
	return table.Flush()
}
