package manage

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/cli"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/cli/imagelist"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/inuse"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/workloads"
)

// listFlags are those of warm --list.
type listFlags struct {
	name       string
	clear      bool
	kubernetes string // the directory of a service account
}

func (f *listFlags) add(flags *pflag.FlagSet) {
	flags.StringVar(&f.name, "list", "", "replace the list of images in use that has this `NAME`")
	flags.BoolVar(&f.clear, "clear", false, "with --list, empty the list")
	flags.StringVar(&f.kubernetes, "kubernetes", "", "with --list in a pod, read the images and platforms from its cluster; `DIR` contains the "+
		"pod's token")
	flags.Lookup("kubernetes").NoOptDefVal = workloads.ServiceAccountDir
}

// isGiven reports whether the command is about a list.
func (f *listFlags) isGiven(flags *pflag.FlagSet) bool {
	return flags.Changed("list") || f.clear || f.kubernetes != ""
}

func (f *listFlags) check(flags *pflag.FlagSet, hasImages bool) error {
	for _, other := range []string{"pin", "newest", "referrers", "here", "dry-run"} {
		if flags.Changed(other) {
			return fmt.Errorf("--%s does not apply to a list of images in use: remove either it or --list", other)
		}
	}
	switch {
	case !flags.Changed("list"):
		return errors.New("specify the list, as in --list prod")
	case f.clear && (hasImages || f.kubernetes != ""):
		return errors.New("--clear empties the list: remove the images from the command")
	case !f.clear && !hasImages && f.kubernetes == "":
		return errors.New("specify images, as in kubectl get pods,nodes -A -o json | tidepool warm -f - --list " + f.name)
	}
	return inuse.CheckListName(f.name)
}

// replace sends the images of the command line, of files and of the cluster as a list.
func (f *listFlags) replace(cmd *cobra.Command, find cli.AdminFinder, files, args, platforms []string, asJSON bool) error {
	if err := f.check(cmd.Flags(), len(files)+len(args) > 0); err != nil {
		return cli.Misuse(err)
	}
	t, err := find()
	if err != nil {
		return err
	}
	var o inuse.ListOrder
	var nodes workloads.Cluster
	listed, err := imagelist.Read(files, cmd.InOrStdin())
	if err == nil {
		o, nodes, err = f.order(cmd, listed, args, platforms)
	}
	var job *chartJob
	if err == nil {
		job, err = readChartJob(cmd.Context(), f.kubernetes)
	}
	if err != nil {
		return fmt.Errorf("%w; the list is unchanged", err)
	}
	ctx, cancel := context.WithTimeout(cmd.Context(), cli.ListTimeout)
	defer cancel()
	defer t.StayConnected()() // during a rollout, the nodes could otherwise go to a member that does not accept this list yet
	path := inuse.ListsPath + "/" + f.name
	status, body, err := t.AskFor(ctx, http.MethodPut, path, o, cli.MaxInventory)
	if job != nil {
		nodes.Addresses = job.addresses
		if job.trustNodesName(t, err) {
			status, body, err = t.AskFor(ctx, http.MethodPut, path, o, cli.MaxInventory)
		}
		err = explainCertificate(t, err)
	}
	var doc inuse.ListReplaced
	if err == nil {
		_, err = t.Read(path, status, body, &doc)
	}
	if err == nil {
		err = sayListed(cmd, doc, asJSON)
	}
	if err == nil && (len(nodes.Nodes) > 0 || f.clear) {
		err = sendNodes(ctx, t, path, nodes, doc)
	}
	switch {
	case err != nil:
		return err
	case len(doc.Failed) > 0:
		return cli.Partial(fmt.Errorf("%s could not be looked up, so no image was removed from the list", cli.Count(len(doc.Failed), "image")))
	case o.Partial:
		return cli.Partial(fmt.Errorf("%w, so no image was removed from the list", listed.Incomplete()))
	}
	return nil
}

// order returns the request that replaces the list, and the nodes that belong to it.
func (f *listFlags) order(cmd *cobra.Command, listed *imagelist.List, args, platforms []string,
) (o inuse.ListOrder, nodes workloads.Cluster, err error) {
	if empty := listed.EmptyFiles(); len(empty) > 0 {
		return o, nodes, fmt.Errorf("--file: %s is empty, so the command that wrote it may have failed", empty[0])
	}
	listed.Warn(cmd)
	o = inuse.ListOrder{Images: append(args, listed.InUse()...), Platforms: listed.Platforms(), Partial: listed.Err() != nil, Clear: f.clear}
	nodes = listed.Cluster(args)
	var cluster workloads.Inventory
	if f.kubernetes != "" {
		if err := cluster.ReadCluster(cmd.Context(), f.kubernetes); err != nil {
			return o, nodes, err
		}
		for _, image := range cluster.Images() {
			o.Images = append(o.Images, imagelist.FullyQualified(image))
		}
		o.Platforms = append(o.Platforms, cluster.Platforms()...)
		nodes = cluster.Cluster(args)
	}
	addBootImages(&o, &nodes)
	addDetails(&o, platforms, listed.Uses(), cluster.Uses())
	switch {
	case len(o.Images) == 0 && !f.clear:
		err = errors.New("there are no images")
	case len(o.Images) > inuse.MaxListed:
		err = fmt.Errorf("a list is limited to %d images, and this one has %d: split it into several lists", inuse.MaxListed, len(o.Images))
	}
	return o, nodes, err
}

func sayListed(cmd *cobra.Command, doc inuse.ListReplaced, asJSON bool) error {
	if asJSON {
		return cli.PrintJSON(cmd.OutOrStdout(), doc)
	}
	for _, x := range slices.Concat(doc.Skipped, doc.Failed) {
		cli.Warn(cmd, []string{cli.Printable(x.Image + " is not kept: " + x.Error)})
	}
	if len(doc.Silent) > 0 {
		cli.Warn(cmd, []string{cli.Printable(strings.Join(doc.Silent, ", ") + " did not respond, and will get the list later")})
	}
	_, err := fmt.Fprintf(cmd.OutOrStdout(), "list %s: %s in use, %d removed, %d not kept; tidepool status shows which are complete\n", doc.List,
		cli.Count(doc.Listed, "image"), doc.Left, len(doc.Skipped)+len(doc.Failed))
	return err
}
