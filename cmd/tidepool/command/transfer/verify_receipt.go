package transfer

import (
	"crypto/ed25519"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/tidepool-oci/tidepool/cache/base/textfile"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/airgap"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/airgap/bundle"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/cli"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature"
)

// receiptIn returns the text of a file if it is a receipt.
func receiptIn(file string) []byte {
	if fi, err := os.Stat(file); err != nil || !fi.Mode().IsRegular() {
		return nil
	}
	f, err := os.Open(file)
	if err != nil {
		return nil
	}
	defer func() { _ = f.Close() }()
	start := make([]byte, 128) // enough for its title, also in UTF-16
	n, err := io.ReadFull(f, start)
	if err != nil && n == 0 || !airgap.IsReceipt(start[:n]) {
		return nil
	}
	text, _ := textfile.ReadFile(file, bundle.MaxInventory) // the caller reports it as an unreadable bundle
	return text
}

// receiptRecord is what verify prints of a receipt as JSON.
type receiptRecord struct {
	Schema   int                 `json:"schema"`
	File     string              `json:"file"`
	Received time.Time           `json:"received"`
	Signer   string              `json:"signer"`            // the fingerprint of the site's key
	Trusted  bool                `json:"trusted"`           // it is one of --verify-key
	Servers  []string            `json:"servers,omitempty"` // the IDs of the server, or of the members of its cluster
	Lists    []airgap.ListNumber `json:"lists"`
	There    []string            `json:"images"`
	Lacks    []string            `json:"lacks"`
	Removed  []string            `json:"removed"`
}

func verifyReceipt(out io.Writer, file string, text []byte, trusted []ed25519.PublicKey, asJSON bool) error {
	r, err := airgap.ReadReceipt(text, trusted)
	if err != nil {
		return fmt.Errorf("%s: %w", file, err)
	}
	doc := receiptRecord{feature.Schema, file, r.Received, bundle.Fingerprint(r.Signer), len(trusted) > 0, r.Have.Servers,
		append([]airgap.ListNumber{}, r.Lists...), append([]string{}, r.There...), append([]string{}, r.Lacks...), append([]string{}, r.Removed...)}
	if asJSON {
		return cli.PrintJSON(out, doc)
	}
	var all strings.Builder
	line := func(format string, args ...any) { fmt.Fprintf(&all, format+"\n", args...) }
	line("receipt:   %s", file)
	line("written:   %s", doc.Received.Format(time.RFC3339))
	line("signed by: %s", signedBy(doc.Signer, doc.Trusted))
	if len(doc.Servers) > 0 {
		line("server:    %s", strings.Join(doc.Servers, ", "))
	}
	for _, l := range doc.Lists {
		line("list:      %s, number %d", cli.Printable(l.Name), l.Number)
	}
	for _, part := range []struct {
		title string
		rows  []string
	}{{"images:   ", doc.There}, {"lacking:  ", doc.Lacks}, {"deleted:  ", doc.Removed}} {
		line("%s %d", part.title, len(part.rows))
		for _, image := range part.rows {
			line("  %s", cli.Printable(image))
		}
	}
	return writeRecord(out, all.String())
}
