package transfer

import (
	"context"
	"fmt"
	"io"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/airgap"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/airgap/bundle"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/cli"
)

// readLists reads which lists and versions the registry has been offered before.
func (x *importing) readLists(ctx context.Context) (*airgap.Import, error) {
	from, err := x.registry.Open(x.cfg, []string{content.ListsRegistry}, x.asksForPush())
	if err != nil {
		return nil, err
	}
	defer func() { _ = from.Close() }()
	return airgap.Read(ctx, from, x.transfers(), airgap.Options{Now: currentTime(ctx), AsNewest: x.asNewest, RecordAll: len(x.servers) > 0})
}

// listEvent is the list of a file that was imported.
type listEvent struct {
	airgap.ListNumber
	Newest int64 `json:"newest"` // the highest number of this list that the site has

	state airgap.ListState
}

// listsOf returns the lists of files.
func listsOf(archives []bundle.Archive, lists *airgap.Import) []listEvent {
	all := []listEvent{}
	for _, a := range archives {
		if b, ok := a.(*bundle.Bundle); ok && b.Site != nil {
			state := lists.StateOf(b)
			number := airgap.ListNumber{Name: b.Site.Name, Number: max(b.Site.Number, state.Number), Signer: fingerprintOf(b.Signer)}
			all = append(all, listEvent{number, state.Newest, state})
		}
	}
	return all
}

// fingerprintOf returns the fingerprint of a key in the form of bundle.List.Signer; "": there is none.
func fingerprintOf(signer string) string {
	if key := (&bundle.List{Signer: signer}).PublicKey(); key != nil {
		return bundle.Fingerprint(key)
	}
	return ""
}

func (l listEvent) say(out io.Writer) {
	note := ""
	switch {
	case l.Signer == "":
		note = ": it is not signed, so nothing is deleted"
	case l.state.Late:
		note = fmt.Sprintf(": the site has a newer one, %d, so nothing is deleted", l.Newest)
	}
	fmt.Fprintf(out, "list %s, number %d%s\n", cli.Printable(l.Name), l.Number, note)
}
