package transfer

import (
	"crypto/ed25519"
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/spf13/cobra"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/airgap/bundle"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/cli"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/backup"
)

func verifyCmd() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "verify FILE",
		Short: "Verify a bundle or a receipt, and show its signer and contents",
		Long: `Verify a bundle from tidepool export, and show who signed it, when, and what it contains. Every byte is read and checked against its
digest. The command needs no server or network. With --verify-key, the bundle must be signed by that key.

The command also verifies receipts from tidepool import.`,
		Example: "  tidepool verify site.tar --verify-key site.pub",
		Args:    cli.OneArgument("specify a bundle or a receipt, as in tidepool verify site.tar"),
	}
	keys := keysFlag(cmd, "PEM `FILE` of a public ed25519 key; the bundle must be signed by one of these keys")
	asJSON := cli.OutputFlags(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		trusted, err := keys()
		if err != nil {
			return err
		}
		if text := receiptIn(args[0]); text != nil {
			return verifyReceipt(cmd.OutOrStdout(), args[0], text, trusted, *asJSON)
		}
		b, err := bundle.Open(args[0], trusted)
		if err != nil {
			return err
		}
		defer func() { _ = b.Close() }()
		r := newRecord(args[0], b, len(trusted) > 0)
		for _, err := range readAll(cmd, b, args[0]) {
			r.Damaged = append(r.Damaged, err.Error())
		}
		if n := missingFromBackup(*b.List); n > 0 {
			cli.Warn(cmd, []string{"this backup is incomplete: it lacks " + cli.Count(n, "pushed manifest") + " that the server had"})
		}
		if *asJSON {
			err = cli.PrintJSON(cmd.OutOrStdout(), r)
		} else {
			err = r.say(cmd.OutOrStdout())
		}
		if err == nil && len(r.Damaged) > 0 {
			err = fmt.Errorf("%s is corrupt", args[0])
		}
		return err
	}
	return cmd
}

// missingFromBackup counts the manifests that a backup's catalog lists, but that its export could not read.
func missingFromBackup(l bundle.List) (n int) {
	var catalog backup.Catalog
	if json.Unmarshal(l.Backup, &catalog) != nil {
		return 0 // it is not a backup
	}
	has := map[content.Digest]bool{}
	for _, o := range l.Contents {
		has[o.Digest] = true
	}
	for _, m := range catalog.Manifests {
		if !has[m.Digest] {
			n++
		}
	}
	return n
}

// keysFlag adds the flag --verify-key, and returns a function that reads the keys.
func keysFlag(cmd *cobra.Command, usage string) func() ([]ed25519.PublicKey, error) {
	files := cmd.Flags().StringSlice("verify-key", nil, usage)
	return func() (keys []ed25519.PublicKey, err error) {
		for _, f := range *files {
			k, err := bundle.ReadPublicKey(f)
			if err != nil {
				return nil, cli.Misuse(fmt.Errorf("--verify-key: %w", err))
			}
			keys = append(keys, k)
		}
		return keys, nil
	}
}

// readAll reads a bundle and shows the progress.
func readAll(cmd *cobra.Command, b *bundle.Bundle, name string) []error {
	bars := cli.NewBars(cmd.ErrOrStderr())
	bar := bars.Add(name, b.Size)
	faults := b.Verify(bar.IncrBy)
	cli.RemoveBar(bar)
	bars.All.Wait()
	return faults
}

// record says what a bundle is, as a document for the border.
type record struct {
	Schema  int             `json:"schema"`
	File    string          `json:"file"`
	Created time.Time       `json:"created"`
	Signer  string          `json:"signer,omitempty"` // the fingerprint of the key
	Trusted bool            `json:"trusted"`          // it is one of --verify-key
	List    string          `json:"list,omitempty"`   // that the images are
	Number  int64           `json:"number,omitempty"` // of the list
	Images  []string        `json:"images"`
	Recalls []bundle.Recall `json:"recalls,omitempty"`
	Objects int             `json:"objects"`
	Deltas  int             `json:"deltas,omitempty"` // objects that stand for a layer
	Bytes   int64           `json:"bytes"`
	Damaged []string        `json:"damaged"`
}

func newRecord(file string, b *bundle.Bundle, trusted bool) record {
	r := record{Schema: feature.Schema, File: file, Created: b.Created, Trusted: trusted, Images: []string{}, Objects: len(b.Contents),
		Deltas: len(b.Deltas), Bytes: b.Size, Damaged: []string{}, Recalls: recallsIn(b)}
	if k := b.PublicKey(); k != nil {
		r.Signer = bundle.Fingerprint(k)
	}
	if b.Site != nil {
		r.List, r.Number = b.Site.Name, b.Site.Number
	}
	for _, i := range b.Images {
		line := i.Name
		if ref, err := i.Ref(); err == nil && ref.Tag != "" {
			line += "@" + i.Digest.String()
		}
		r.Images = append(r.Images, line)
	}
	return r
}

func (r record) say(out io.Writer) error {
	var text strings.Builder
	line := func(format string, args ...any) { fmt.Fprintf(&text, format+"\n", args...) }
	line("file:      %s, %s", r.File, humanize.IBytes(cli.Positive(r.Bytes)))
	line("written:   %s", r.Created.Format(time.RFC3339))
	line("signed by: %s", signedBy(r.Signer, r.Trusted))
	if r.List != "" {
		line("list:      %s, number %d", cli.Printable(r.List), r.Number)
	}
	line("images:    %d", len(r.Images))
	for _, i := range r.Images {
		line("  %s", cli.Printable(i))
	}
	for _, x := range r.Recalls {
		line("recalled:  %s: %s", cli.Printable(x.Image), cli.Printable(x.Because))
	}
	if len(r.Damaged) == 0 {
		line("contents:  %d objects, all digests match", r.Objects)
	}
	if r.Deltas > 0 {
		line("deltas:    %d, for which import needs the old layers at the site", r.Deltas)
	}
	for _, d := range r.Damaged {
		line("corrupt:   %s", cli.Printable(d))
	}
	return writeRecord(out, text.String())
}

// writeRecord writes labeled lines. On a terminal, long values continue below their start, and digests move to a line of their own.
func writeRecord(out io.Writer, text string) error {
	width := cli.ColumnsOf(out)
	var wrapped strings.Builder
	for line := range strings.Lines(text) {
		name, digest, hasDigest := strings.Cut(line, "@sha")
		if isTooWide := width > 0 && len(line) > width+1; hasDigest && isTooWide {
			line = name + "\n    @sha" + digest
		}
		wrapped.WriteString(cli.WrapLines(line, width, "\n           "))
	}
	_, err := io.WriteString(out, wrapped.String())
	return err
}

// signedBy says who signed a file, by the fingerprint of the key.
func signedBy(signer string, isTrusted bool) string {
	switch {
	case isTrusted:
		return signer + ", which matches --verify-key"
	case signer != "":
		return signer + " (not checked against a trusted key: use --verify-key)"
	}
	return "nobody"
}
