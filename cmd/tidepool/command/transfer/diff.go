package transfer

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"runtime"
	"slices"

	"github.com/spf13/cobra"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/inspect"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/airgap/bundle"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/cli"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature"
)

func diffCmd() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "diff OLD NEW",
		Short: "Compare the images, packages and signatures of two bundles",
		Long: `Show which images were added, removed, changed or recalled between two bundles from tidepool export, including the packages in their
SBOMs and their signatures. The command also reads the archives of other tools, and needs no server or network.

Content that a bundle omits because the site already has it (--have, --since) is shown as "not in this file".`,
		Example: "  tidepool diff site-march.tar site-april.tar",
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) != 2 {
				return errors.New("specify two bundles, as in tidepool diff OLD.tar NEW.tar")
			}
			return nil
		},
	}
	asJSON := cli.OutputFlags(cmd)
	platform := cmd.Flags().String("platform", "linux/"+runtime.GOARCH, "`OS/ARCH` of the SBOMs")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		var files [2]map[string]inspected
		var recalls [2][]bundle.Recall
		for i, name := range args {
			a, faults, err := bundle.OpenArchive(cmd.Context(), name, bundle.Names{}, nil)
			if err != nil {
				return err
			}
			defer func() { _ = a.Close() }()
			for _, f := range faults {
				cli.Warn(cmd, []string{cli.Printable(f.Error())})
			}
			files[i], recalls[i] = inspectAll(cmd.Context(), a, *platform), recallsIn(a)
		}
		doc := compare(files[0], files[1])
		doc.addRecalls(files[0], recalls[0], recalls[1])
		if *asJSON {
			return cli.PrintJSON(cmd.OutOrStdout(), doc)
		}
		return doc.show(cmd.OutOrStdout())
	}
	return cmd
}

// NotInFile says that an update leaves something out.
const NotInFile = "not in this file"

// inspected is what an archive says of an image.
type inspected struct {
	digest     string
	signatures []string // their digests
	packages   map[string]string
	unknown    string // why the packages are not known
}

func inspectAll(ctx context.Context, a bundle.Archive, platform string) map[string]inspected {
	all, src := map[string]inspected{}, bundle.SourceOf(a)
	for _, i := range a.Held() {
		x := inspected{digest: i.Digest.String()}
		ref, err := i.Ref()
		var image inspect.Image
		if err == nil {
			image, err = inspect.Read(ctx, src, ref)
		}
		for _, attached := range image.Attached {
			if attached.Kind == inspect.Signature {
				x.signatures = append(x.signatures, attached.Digest)
			}
		}
		slices.Sort(x.signatures)
		var sbom []byte
		if err == nil {
			sbom, err = image.ReadSBOM(ctx, src, ref, platform)
		}
		if err == nil {
			x.packages, err = inspect.Packages(sbom)
		}
		if errors.Is(err, content.ErrNotFound) {
			x.unknown = NotInFile
		} else if err != nil {
			x.unknown = err.Error()
		}
		all[i.Name] = x
	}
	return all
}

// Differences is what diff prints as JSON.
type Differences struct {
	Schema  int          `json:"schema"`
	New     []string     `json:"new"`
	Gone    []string     `json:"gone"`
	Changed []difference `json:"changed"`

	Recalled []bundle.Recall `json:"recalled,omitempty"` // since the old file
}

type difference struct {
	Image      string          `json:"image"`
	From       string          `json:"from"` // digest
	To         string          `json:"to"`
	Packages   []PackageChange `json:"packages"`
	Unknown    string          `json:"packages_unknown,omitempty"` // why
	Signatures string          `json:"signatures"`                 // same, new, gone, changed or none
}

// PackageChange is a package whose version differs between two images.
type PackageChange struct {
	Name string `json:"name"`
	From string `json:"from,omitempty"` // version; empty: it is new
	To   string `json:"to,omitempty"`   // empty: it is gone
}

func compare(old, now map[string]inspected) Differences {
	doc := Differences{Schema: feature.Schema, New: []string{}, Gone: []string{}, Changed: []difference{}}
	for _, name := range slices.Sorted(maps.Keys(old)) {
		if _, there := now[name]; !there {
			doc.Gone = append(doc.Gone, name)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(now)) {
		a, there := old[name]
		b := now[name]
		switch {
		case !there:
			doc.New = append(doc.New, name)
		case a.digest != b.digest || !slices.Equal(a.signatures, b.signatures):
			doc.Changed = append(doc.Changed, differenceOf(name, a, b))
		}
	}
	return doc
}

// addRecalls adds what only the new file recalls. An image that is left out for this reason is not called gone.
func (d *Differences) addRecalls(old map[string]inspected, before, now []bundle.Recall) {
	for _, r := range now {
		if !slices.ContainsFunc(before, func(b bundle.Recall) bool { return b.Digest() == r.Digest() }) {
			d.Recalled = append(d.Recalled, r)
			d.Gone = slices.DeleteFunc(d.Gone, func(name string) bool { return old[name].digest == r.Digest().String() })
		}
	}
}

func differenceOf(name string, a, b inspected) difference {
	d := difference{Image: name, From: a.digest, To: b.digest, Packages: []PackageChange{}, Signatures: "changed"}
	switch {
	case len(a.signatures)+len(b.signatures) == 0:
		d.Signatures = "none"
	case slices.Equal(a.signatures, b.signatures):
		d.Signatures = "same"
	case len(a.signatures) == 0:
		d.Signatures = "new"
	case len(b.signatures) == 0:
		d.Signatures = "gone"
	}
	switch {
	case a.digest == b.digest:
		return d
	case a.unknown != "":
		d.Unknown = "in the old bundle: " + a.unknown
		return d
	case b.unknown != "":
		d.Unknown = "in the new bundle: " + b.unknown
		return d
	}
	names := maps.Clone(a.packages)
	maps.Copy(names, b.packages)
	for _, p := range slices.Sorted(maps.Keys(names)) {
		if a.packages[p] != b.packages[p] {
			d.Packages = append(d.Packages, PackageChange{p, a.packages[p], b.packages[p]})
		}
	}
	return d
}

func (d Differences) show(out io.Writer) error {
	if len(d.New)+len(d.Gone)+len(d.Changed)+len(d.Recalled) == 0 {
		_, err := fmt.Fprintln(out, "both bundles contain the same images")
		return err
	}
	for _, r := range d.Recalled {
		fmt.Fprintf(out, "recalled %s: %s\n", cli.Printable(r.Image), cli.Printable(r.Because))
	}
	for _, name := range d.New {
		fmt.Fprintf(out, "new      %s\n", cli.Printable(name))
	}
	for _, name := range d.Gone {
		fmt.Fprintf(out, "removed  %s\n", cli.Printable(name))
	}
	for _, c := range d.Changed {
		fmt.Fprintf(out, "changed  %s\n", cli.Printable(c.Image))
		if c.From != c.To {
			fmt.Fprintf(out, "    %s (was %s)\n", cli.Printable(c.To), cli.Printable(c.From))
		}
		fmt.Fprintf(out, "    signatures: %s\n", c.Signatures)
		if c.Unknown != "" {
			fmt.Fprintf(out, "    packages are unknown %s\n", cli.Printable(c.Unknown))
		}
		for _, p := range c.Packages {
			switch {
			case p.From == "":
				fmt.Fprintf(out, "    + %s %s\n", cli.Printable(p.Name), cli.Printable(p.To))
			case p.To == "":
				fmt.Fprintf(out, "    - %s %s\n", cli.Printable(p.Name), cli.Printable(p.From))
			default:
				fmt.Fprintf(out, "    %s %s (was %s)\n", cli.Printable(p.Name), cli.Printable(p.To), cli.Printable(p.From))
			}
		}
	}
	return nil
}
