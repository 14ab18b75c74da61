package manage

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/vbauerster/mpb/v8"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/cli"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/cli/imagelist"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/config"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/pins"
	"github.com/tidepool-oci/tidepool/proxy/admin"
)

func warmCmd() *cobra.Command {
	return warmLike(&cobra.Command{
		Use:        "warm IMAGE… | -f FILE",
		SuggestFor: []string{"pull", "fetch", "prefetch", "preload"},
		Short:      "Prefetch images into the cache",
		Long: `Prefetch images into a running server. Cached content is not fetched again: an unchanged image costs one HEAD request, and a second
run resumes an interrupted one. Client pulls take priority, and the reserve of a pull rate limit is left to them. For a registry with such a
limit, the command first shows how many pulls it will spend: one for each platform of an image.

Instead of a tag, you can specify a version range (app:~1.4, "app:>=1.2 <2", or app:^2-alpine for tags with that suffix) or a pattern
(app:v1.*). --newest limits how many of the matching tags are fetched.

With --list, the images replace a named list of images in use, such as those that a cluster runs. They are fetched in the background, evicted
last and exempt from retention rules, until a week after they have left the list. An empty or incomplete listing removes nothing.

The exit code is 3 if some images failed or the registry lacks part of one, and 1 if all failed.`,
		Example: "  tidepool warm alpine:3 ghcr.io/org/app:~1.4\n" +
			"  tidepool warm -f images.txt --platform linux/amd64 --platform linux/arm64 --pin\n" +
			"  tidepool warm --newest 3 'nginx:*-alpine'\n" +
			"  kubectl get pods,deployments,statefulsets,daemonsets,cronjobs,nodes -A -o json | tidepool warm -f - --list prod",
	}, false)
}

func pinCmd() *cobra.Command {
	return warmLike(&cobra.Command{
		Use:   "pin [IMAGE… | -f FILE]",
		Short: "Fetch images and protect them from eviction, or list pinned images",
		Long: `Fetch images and protect them from eviction. Pinned images are served under these names while their registry is down, and even after
all other metadata is lost. When a tag moves, the next warm or pin command pins the new image, and so do the rules under warm in the
configuration.

Without an image, the command lists the pinned images.

In a cluster, the member that owns the tag pins the image, and the list includes the pins of all members.`,
		Example: "  tidepool pin alpine:3\n  tidepool pin\n  tidepool unpin alpine:3",
	}, true)
}

// warmLike builds the common part of the commands warm and pin.
func warmLike(cmd *cobra.Command, isPin bool) *cobra.Command {
	find, asJSON := cli.AdminFlags(cmd), cli.OutputFlags(cmd)
	var o admin.WarmOrder
	flags := cmd.Flags()
	files := imagelist.FileFlag(flags)
	flags.StringSliceVar(&o.Platforms, "platform", nil, "`OS/ARCH` to fetch (default: all platforms)")
	flags.StringVar(&o.Referrers, "referrers", "once", "`WHEN` to look up signatures, attestations and SBOMs: once (per image), always or never")
	flags.Lookup("referrers").NoOptDefVal = "always"
	flags.IntVar(&o.Newest, "newest", 0, "only the `N` newest tags that match a range or a pattern; 0 means all")
	flags.BoolVar(&o.DryRun, "dry-run", false, "only show how many pulls this would cost at registries with a pull rate limit")
	o.Pin = isPin
	var list listFlags
	if !isPin {
		list.add(flags)
		flags.BoolVar(&o.Pin, "pin", false, "protect the images from eviction until tidepool unpin")
	}
	here := cli.HereFlag(cmd, "pin or list images only on this cluster member")
	cmd.RunE = cli.WithShortDigests(find, func(cmd *cobra.Command, args []string) (err error) {
		o.Here = *here
		if err := whenApart(cmd, args); err != nil {
			return err
		}
		for i, p := range o.Platforms {
			o.Platforms[i] = strings.ToLower(strings.TrimSpace(p))
		}
		if list.isGiven(flags) {
			return list.replace(cmd, find, *files, args, o.Platforms, *asJSON)
		}
		listed, err := imagelist.ReadLenient(cmd, *files, args)
		if err != nil {
			return cli.Misuse(err)
		}
		o.Images = append(args, listed.NamesAndDigests()...)
		o.Platforms = listed.ChoosePlatforms(cmd, o.Platforms)
		t, err := find()
		switch {
		case err != nil:
			return err
		case len(o.Images) == 0 && isPin && *files == nil:
			list, err := cli.Shown(cmd, find, cli.PathFor("/api/v1/pins", *here), nil, *asJSON, showPins)
			return errors.Join(err, cli.Incomplete(list.Silent))
		case len(o.Images) == 0 && *files != nil:
			return cli.Misuse(fmt.Errorf("--file: %s lists no image: write one per line, such as alpine:3", strings.Join(*files, ", ")))
		case len(o.Images) == 0:
			return cli.Misuse(errors.New("specify images, as in tidepool warm alpine:3, or use -f FILE with one image per line"))
		}
		return cmp.Or(warmBy(cmd, t, o, *asJSON), listed.Incomplete())
	})
	return cmd
}

// whenApart refuses values that would be taken for images. --referrers alone means always, so another value needs a
// "=".
func whenApart(cmd *cobra.Command, args []string) error {
	for _, when := range []string{"once", "always", "never"} {
		if cmd.Flags().Changed("referrers") && slices.Contains(args, when) {
			return cli.Misuse(fmt.Errorf("write --referrers=%[1]s, with the =; for an image of that name, write %[1]s:latest", when))
		}
	}
	var d config.Duration
	if i := slices.Index(args, "every"); i >= 0 && i+1 < len(args) && d.UnmarshalText([]byte(args[i+1])) == nil {
		return cli.Misuse(fmt.Errorf("this command fetches only once: to repeat it, set every: %s under warm in the server's configuration", args[i+1]))
	}
	return nil
}

// Warmed is what warm prints as JSON.
type Warmed struct {
	pins.WarmSummary
	Results []pins.WarmEvent `json:"results"` // how each image ended
	Costs   []pins.WarmCost  `json:"costs,omitempty"`
}

// warmBy sends an order and shows its progress.
func warmBy(cmd *cobra.Command, t *cli.AdminClient, o admin.WarmOrder, asJSON bool) error {
	all := Warmed{Results: []pins.WarmEvent{}}
	show := progress{cli.NewBars(cmd.ErrOrStderr()), map[string]*mpb.Bar{}}
	err := t.Stream(cmd.Context(), "/api/v1/warm?cost=true", o, func(line []byte) error {
		var e pins.WarmEvent
		if err := json.Unmarshal(line, &e); err != nil {
			return err
		}
		if e.State == pins.StateOver {
			return json.Unmarshal(line, &all.WarmSummary)
		}
		if e.State == pins.StateCost {
			var cost pins.WarmCost
			err := json.Unmarshal(line, &cost)
			all.Costs = append(all.Costs, cost)
			if !o.DryRun {
				show.Say("%s", cli.CostLine(cost))
			}
			return err
		}
		if show.event(e) {
			if e.State == "failed" { // a fetched image can still fail, by being evicted before the order ends
				all.Results = slices.DeleteFunc(all.Results, func(r pins.WarmEvent) bool { return r.Image == e.Image && r.State != e.State })
			}
			all.Results = append(all.Results, e)
		}
		return nil
	})
	show.end()
	if err == nil && all.State != pins.StateOver {
		err = fmt.Errorf("%s stopped before it had finished: run the command again to resume", t.URL)
	}
	if err != nil {
		return err
	}
	if o.DryRun && !asJSON {
		return sayCosts(cmd.OutOrStdout(), all.Costs)
	}
	if err := sayWarmed(cmd.OutOrStdout(), all, asJSON); err != nil {
		return err
	}
	if all.Failed == 0 && all.Partly > 0 {
		return cli.Partial(fmt.Errorf("the registry lacks parts of %d of %d images", all.Partly, all.Images))
	}
	return cli.SomeFailed(all.Failed, all.Images, "fetched")
}

func sayCosts(out io.Writer, costs []pins.WarmCost) error {
	text := ""
	for _, c := range costs {
		text += cli.CostLine(c) + "\n"
	}
	_, err := io.WriteString(out, cmp.Or(text, "None of these images was found at a registry with a pull rate limit.\n"))
	return err
}

func sayWarmed(out io.Writer, w Warmed, asJSON bool) error {
	if asJSON {
		return cli.PrintJSON(out, w)
	}
	cli.ShowEffect(out, w.Effect)
	_, err := fmt.Fprintf(out, "%s: %d fetched (%s), %d unchanged, %d failed\n", cli.Count(w.Images, "image"), w.Fetched,
		cli.Size(w.Bytes), w.Unchanged, w.Failed)
	return err
}
