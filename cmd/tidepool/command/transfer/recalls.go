package transfer

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/airgap"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/airgap/bundle"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/cli"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/cli/remote"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/recalls"
)

// recallsAt returns what the registry's server has recalled, and the client that has asked it.
func recallsAt(ctx context.Context, r *remote.Flags) (t *cli.AdminClient, doc recalls.Document, err error) {
	if t, err = r.Admin(); err == nil {
		_, err = t.Call(ctx, http.MethodGet, "/api/v1/recalls", nil, &doc)
	}
	return t, doc, err
}

// addRecalls puts what is recalled here into a signed file.
func (x *exporting) addRecalls(cmd *cobra.Command) {
	if x.out.Key == nil || x.backup { // those of a backup are restored only on request
		return
	}
	_, doc, err := recallsAt(cmd.Context(), x.registry)
	if err != nil {
		cli.Warn(cmd, []string{cli.Printable("the bundle does not include the list of recalled images: " + err.Error())})
	}
	for n, r := range append(doc.Images, doc.Undone...) {
		if len(r.Platforms) > 0 {
			continue // the site recalls such an index with its platform; named alone, it would take its other platforms along
		}
		if one := (bundle.Recall{Image: r.Image, Because: r.Because, At: r.At, Undone: n >= len(doc.Images)}); !one.Digest().IsZero() {
			x.out.Recalls = append(x.out.Recalls, one)
		}
	}
}

// recallEvent is a recall of a file that changes something at the site, or would.
type recallEvent struct {
	bundle.Recall
	Error string `json:"error,omitempty"`
}

func (e recallEvent) say(out io.Writer, dryRun bool) {
	state := "recalled: " + e.Because
	if e.Undone {
		state = "served again: its recall was undone"
	}
	if dryRun {
		state = "to be " + state
	}
	if e.Error == "" {
		fmt.Fprintln(out, cli.Printable(e.Image+": "+state))
	}
}

// applyRecalls recalls at the site what the signed files say, and takes back what earlier files have recalled and these do not any more.
// It is an error if the site still serves a recalled image.
func (x *importing) applyRecalls(cmd *cobra.Command) (events []recallEvent, err error) {
	served := 0
	for _, a := range x.archives {
		b, ok := a.(*bundle.Bundle)
		if !ok || b.Signer == "" || len(b.Recalls) == 0 {
			continue
		}
		for _, e := range x.recallsOf(cmd.Context(), b) {
			events = append(events, e)
			switch {
			case e.Error == "":
			case e.Undone:
				cli.Warn(cmd, []string{cli.Printable(fmt.Sprintf("the recall of %s could not be undone: %s", e.Image, e.Error))})
			case x.serves(cmd.Context(), e.Image):
				served++
				cli.Warn(cmd, []string{cli.Printable(fmt.Sprintf("%s is recalled (%s), but is still served here: %s", e.Image, e.Because, e.Error))})
			default:
				cli.Warn(cmd, []string{cli.Printable(fmt.Sprintf("%s could not be recalled here, but is not currently served: %s", e.Image, e.Error))})
			}
		}
	}
	if served > 0 {
		err = cli.Partial(fmt.Errorf("%s still served: import again with --server and --token-file, or use tidepool delete",
			cli.Count(served, "recalled image")))
	}
	return events, err
}

// recallsOf applies the recalls of one file.
func (x *importing) recallsOf(ctx context.Context, b *bundle.Bundle) (events []recallEvent) {
	all, err := airgap.Recalls(ctx, x.to, b, x.dryRun)
	if err != nil { // without the record nothing is taken back: the file may be an old one
		all = recallsIn(b)
	}
	t, now, unknown := recallsAt(ctx, x.registry)
	reasons := map[string]string{} // of what is recalled at the site, by digests
	for _, r := range now.Images {
		reasons[r.Digest] = shortReason(r.Because)
	}
	for _, r := range all {
		r.Because = shortReason(r.Because)
		reason, isRecalled := reasons[r.Digest().String()]
		if r.Undone && (!isRecalled || reason != r.Because) || !r.Undone && isRecalled {
			continue
		}
		e, err := recallEvent{Recall: r}, unknown
		if err == nil && !x.dryRun {
			err = sendRecall(ctx, t, r)
		}
		if err != nil {
			e.Error = err.Error()
		}
		events = append(events, e)
	}
	return events
}

// shortReason cuts a reason to what a server accepts. A bundle may have a longer one, whose recall must still apply.
func shortReason(text string) string {
	return strings.TrimSpace(strings.ToValidUTF8(feature.Shorten(text), ""))
}

func sendRecall(ctx context.Context, t *cli.AdminClient, r bundle.Recall) error {
	var answer recalls.Recalled
	order := recalls.Order{Images: []string{r.Image}, Because: r.Because, Undo: r.Undone}
	if _, err := t.Call(ctx, http.MethodPost, "/api/v1/recall", order, &answer); err != nil {
		return err
	}
	if len(answer.Images) > 0 && answer.Images[0].Error != "" {
		return errors.New(answer.Images[0].Error)
	}
	return nil // members that did not answer are told when they do
}

// serves reports whether the site may give an image to clients.
func (x *importing) serves(ctx context.Context, image string) bool {
	ref, err := bundle.Image{Name: image}.Ref()
	if err == nil {
		_, err = x.to.Resolve(ctx, ref, content.Whole)
	}
	return !content.IsFinal(err)
}

// recalledIn returns the registries of the images that files recall.
func recalledIn(archives []bundle.Archive) (registries []string) {
	for _, a := range archives {
		for _, r := range recallsIn(a) {
			name, _, _ := strings.Cut(r.Image, "/")
			registries = append(registries, name)
		}
	}
	return registries
}

// recallsIn returns what a file recalls, without what was taken back.
func recallsIn(a bundle.Archive) []bundle.Recall {
	b, ok := a.(*bundle.Bundle)
	if !ok {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(b.Recalls), func(r bundle.Recall) bool { return r.Undone })
}
