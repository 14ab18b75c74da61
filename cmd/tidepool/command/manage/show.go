package manage

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"runtime"

	"github.com/spf13/cobra"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/inspect"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/cli"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/cli/remote"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/recalls"
)

func showCmd() *cobra.Command {
	cmd := &cobra.Command{
		Use:        "show IMAGE",
		SuggestFor: []string{"manifest", "describe"},
		Aliases:    []string{"inspect"},
		Short:      "Show an image's platforms, size, signatures and who pulled it",
		Long: `Show the platforms, sizes and layers of an image, its signatures, SBOMs and attestations, and who has pulled it or an earlier image
of its tag. Inspecting an image is not recorded as a pull.

tidepool fetches manifests that it has not cached, but no layers. At a registry with a pull rate limit, such as Docker Hub, each manifest would
cost a pull. For those registries the command shows only the cached manifests, unless you pass --fetch or --sbom. If the image is not cached at
all, it fetches the top-level manifest.

Who has pulled an image comes from the audit log (access.audit), or else from the recent clients that the server remembers. Both require
access to the admin API.`,
		Example: "  tidepool show alpine:3\n  tidepool show ghcr.io/org/app:1.2 --sbom --platform linux/arm64 >sbom.json",
		Args:    cli.OneArgument("specify an image, as in tidepool show alpine:3"),
	}
	asJSON := cli.OutputFlags(cmd)
	registry := remote.AddFlags(cmd, "from", "`URL` of the registry that serves the image under its full name (default: the registry of --server)",
		"admin")
	registry.AddAdminFlags(cmd)
	registry.Inspects = true
	fetch := cmd.Flags().Bool("fetch", false, "also fetch manifests that cost an upstream pull")
	sbom := cmd.Flags().Bool("sbom", false, "print the image's SBOM")
	platform := cmd.Flags().String("platform", "linux/"+runtime.GOARCH, "`OS/ARCH` of the SBOM")
	cmd.RunE = cli.WithShortDigests(registry.Admin, func(cmd *cobra.Command, args []string) error {
		cfg, err := registry.Locate(cmd.Context(), true)
		if err != nil {
			return err
		}
		src, refs, err := registry.Find(cmd.Context(), cfg, args, 1, false)
		if err != nil {
			return err
		}
		defer func() { _ = src.Close() }()
		var pulls recalls.Pulls
		var unknown error
		if !*sbom { // before the requests of this command are in the log too
			pulls, unknown = pullsOf(cmd.Context(), registry.Admin, refs[0])
		}
		image, err := readImage(content.WithAsking(cmd.Context()), src, refs[0], *fetch || *sbom)
		if err != nil {
			return err
		}
		if *sbom {
			text, err := image.ReadSBOM(cmd.Context(), src, refs[0], *platform)
			if err == nil {
				_, err = cmd.OutOrStdout().Write(text)
			}
			return err
		}
		if *asJSON {
			doc := ShownImage{Schema: feature.Schema, Image: image, Pulls: pulls.Members}
			if unknown != nil && !errors.Is(unknown, errNoHistory) {
				doc.Unknown = unknown.Error()
			}
			return cli.PrintJSON(cmd.OutOrStdout(), doc)
		}
		if err := showImage(cmd.OutOrStdout(), image); err != nil {
			return err
		}
		if errors.Is(unknown, errNoHistory) {
			_, err = fmt.Fprintln(cmd.OutOrStdout(), "\nNobody has pulled it here.")
			return err
		}
		if unknown != nil {
			_, err = fmt.Fprintf(cmd.OutOrStdout(), "\nCannot determine who has pulled it: %s\n", cli.Printable(unknown.Error()))
			return err
		}
		return cli.ShowPulls(cmd.OutOrStdout(), pulls)
	})
	return cmd
}

// readImage reads an image. Unless it may spend pulls, it spends one only if there is nothing to show without it.
func readImage(ctx context.Context, src content.Source, ref content.Ref, maySpend bool) (inspect.Image, error) {
	if maySpend {
		return inspect.Read(ctx, src, ref)
	}
	free := content.WithRequester(ctx, &content.Requester{Purpose: content.ToInspect})
	image, err := inspect.Read(free, src, ref)
	if !errors.Is(err, content.ErrNotHeld) {
		return image, err
	}
	if _, _, err := content.ReadAll(ctx, src, ref, content.MaxManifest); err != nil {
		return image, err
	}
	return inspect.Read(free, src, ref)
}

// ShownImage is what show prints as JSON.
type ShownImage struct {
	Schema int `json:"schema"`
	inspect.Image
	Pulls   []recalls.MemberPulls `json:"pulls,omitempty"`
	Unknown string                `json:"pulls_unknown,omitempty"` // why it is not known who has pulled it
}

func showImage(out io.Writer, i inspect.Image) error {
	separator := "  "
	if _, ok := cli.TerminalOf(out); ok {
		separator = "\n" // this digest stays whole, for copying, and fills a line
	}
	fmt.Fprintf(out, "%s\n%s%s%s\n\n", cli.Printable(i.Image), i.Digest, separator, cli.Printable(i.MediaType))
	table := cli.NewTable(out, "PLATFORM", "LAYERS", "SIZE", "DIGEST")
	for _, p := range i.Platforms {
		table.Row(cmp.Or(p.Platform, "-"), len(p.Layers), cli.Size(p.Size), p.Digest)
		if p.NotStored {
			table.Row("", "", "", "not cached; --fetch spends a pull on it")
		} else if p.Missing {
			table.Row("", "", "", "its manifest is missing")
		}
		for _, l := range p.Layers {
			table.Row("", "", cli.Size(l.Size), l.Digest)
		}
	}
	err := table.Flush()
	if len(i.Attached) == 0 {
		_, failed := fmt.Fprintln(out, "\nIt has no signature, SBOM or attestation.")
		return errors.Join(err, failed)
	}
	fmt.Fprintln(out)
	table = cli.NewTable(out, "ATTACHMENT", "PLATFORM", "TYPE", "DIGEST")
	for _, a := range i.Attached {
		table.Row(a.Kind, cmp.Or(a.Platform, "all"), cmp.Or(a.Type, "-"), a.Digest)
	}
	return errors.Join(err, table.Flush())
}
