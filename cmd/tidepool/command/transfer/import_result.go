package transfer

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/dustin/go-humanize"
	"github.com/spf13/cobra"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/airgap"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/airgap/bundle"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/cli"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/cli/remote"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/deletion"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature"
)

// Imported is what import prints as JSON.
type Imported struct {
	Schema  int           `json:"schema"`
	Images  int           `json:"images"`
	Failed  int           `json:"failed"`
	Bytes   int64         `json:"bytes"`                 // that were sent
	Saved   int64         `json:"saved_bytes,omitempty"` // of these, what deltas have kept out of the files
	Results []importEvent `json:"results"`

	DryRun   bool           `json:"dry_run"` // nothing was imported or deleted
	Lists    []listEvent    `json:"lists"`
	Unlisted *deletion.Plan `json:"unlisted,omitempty"` // images that are on no list any more
	Recalls  []recallEvent  `json:"recalls,omitempty"`

	Superseded  []airgap.Skipped `json:"superseded,omitempty"`   // images that are not imported because the site has or gets newer ones
	Replaced    *deletion.Plan   `json:"replaced,omitempty"`     // images whose tags imports moved longer ago than push.replaced
	Evicted     []string         `json:"evicted,omitempty"`      // replaced images that a full disk has given up
	NeverListed []string         `json:"never_listed,omitempty"` // what the signer has brought without a list

	done []airgap.Outcome

	unmoved int // tags of a bundle from export --pushed that newer images keep
}

// importEvent is how the import of an image ended.
type importEvent struct {
	Image  string   `json:"image"`
	Digest string   `json:"digest"`
	Bytes  int64    `json:"bytes"`
	Error  string   `json:"error,omitempty"`
	Lacks  []string `json:"lacks,omitempty"`

	DroppedPlatforms []string `json:"dropped_platforms,omitempty"` // that the tag had before, and that its new image comes without

	Recalled bool `json:"recalled,omitempty"` // the registry refuses it as harmful; images that are on no list any more are deleted all the same
}

func newImported() *Imported {
	return &Imported{Schema: feature.Schema, Results: []importEvent{}, Lists: []listEvent{}}
}

func (r *Imported) add(i airgap.Outcome) {
	e := importEvent{Image: i.Name, Digest: i.Digest.String(), Bytes: i.Sent, Recalled: i.Recalled, DroppedPlatforms: i.Dropped}
	if i.Err != nil {
		e.Error = i.Err.Error()
		r.Failed++
	}
	for _, o := range i.Lacks {
		e.Lacks = append(e.Lacks, o.Digest.String())
	}
	r.Saved += i.Saved
	r.Images, r.Bytes, r.Results, r.done = r.Images+1, r.Bytes+i.Sent, append(r.Results, e), append(r.done, i)
}

// isWaiting reports whether an image is missing that another bundle can bring. One that is damaged at its source or recalled may never come.
func (r *Imported) isWaiting() bool {
	return slices.ContainsFunc(r.done, func(o airgap.Outcome) bool { return o.Err != nil && !o.Recalled && !o.Damaged })
}

// want returns what the next bundle must bring, and the date of the oldest bundle that it completes.
func (r *Imported) want() (w *bundle.Want, asOf int64) {
	w = &bundle.Want{}
	for _, o := range r.done {
		o.Lacks = o.Bring
		w.Add(o.Result)
		if o.Incomplete && (asOf == 0 || o.AsOf != 0 && o.AsOf < asOf) {
			asOf = o.AsOf
		}
	}
	return w, asOf
}

// setRemoval adds what --remove has deleted, or would.
func (r *Imported) setRemoval(plan removal, dryRun bool) {
	plan.unlisted.DryRun, plan.replaced.DryRun = dryRun, dryRun
	if len(plan.unlisted.Images) > 0 {
		r.Unlisted = plan.unlisted
	}
	if len(plan.replaced.Images) > 0 {
		r.Replaced = plan.replaced
	}
	for _, i := range plan.found.Extra {
		r.NeverListed = append(r.NeverListed, i.Name)
	}
}

// line says how the import of an image ended, or would end.
func (r *Imported) line(n int) string {
	if dropped := r.Results[n].DroppedPlatforms; len(dropped) > 0 {
		return r.state(n) + "; unlike the image that it replaces, it has no " + strings.Join(dropped, ", ")
	}
	return r.state(n)
}

func (r *Imported) state(n int) string {
	e := r.Results[n]
	switch {
	case r.done[n].Damaged:
		return e.Image + ": incomplete: " + e.Error
	case r.DryRun && e.Error != "":
		return e.Image + ": cannot be imported: " + e.Error
	case r.DryRun && e.Bytes == 0 && !r.done[n].IsNew:
		return e.Image + ": already present"
	case r.DryRun:
		return e.Image + ": to be imported, " + humanize.IBytes(cli.Positive(e.Bytes)) + " to send"
	case e.Error != "":
		return e.Image + ": not imported: " + e.Error
	case e.Bytes == 0 && !r.done[n].Replaced.IsZero():
		return e.Image + ": moved to an image whose layers were already present"
	case e.Bytes == 0 && !r.done[n].IsNew:
		return e.Image + ": was already present"
	}
	return e.Image + ": imported, " + humanize.IBytes(cli.Positive(e.Bytes)) + " sent"
}

// end prints the result, and returns the error for images that failed.
func (r *Imported) end(cmd *cobra.Command, asJSON bool, deleteCommand func(names []string) string) (err error) {
	if asJSON {
		err = cli.PrintJSON(cmd.OutOrStdout(), r)
	} else {
		form := "%s: %d imported (%s sent), %d failed\n"
		if r.DryRun {
			form = "%s: %d can be imported (%s to send), %d cannot\n"
		}
		_, err = fmt.Fprintf(cmd.OutOrStdout(), form, cli.Count(r.Images, "image"), r.Images-r.Failed,
			humanize.IBytes(cli.Positive(r.Bytes)), r.Failed)
		if r.Saved > 0 {
			fmt.Fprintf(cmd.OutOrStdout(), "deltas saved %s on the medium\n", humanize.IBytes(cli.Positive(r.Saved)))
		}
		err = errors.Join(err, r.sayLists(cmd.OutOrStdout()))
		if len(r.NeverListed) > 0 {
			fmt.Fprintf(cmd.OutOrStdout(), "these images were imported without a list, so --remove keeps them; to delete them, run:\n  %s\n",
				cli.Printable(deleteCommand(r.NeverListed)))
		}
	}
	if err != nil {
		return err
	}
	err = cli.SomeFailed(r.Failed, r.Images, "imported")
	if r.Failed == r.Images && slices.ContainsFunc(r.done, func(o airgap.Outcome) bool { return o.Damaged }) {
		err = cli.Partial(fmt.Errorf("%s could not be imported completely", cli.Count(r.Failed, "image")))
	}
	if r.unmoved > 0 && r.Failed == 0 {
		err = cli.Partial(fmt.Errorf("%s not moved, because a newer image was pushed here: pass --as-newest to move them back",
			cli.Count(r.unmoved, "tag")))
	}
	return errors.Join(err, r.misdated())
}

// misdated returns an error if a bundle counts as old only because the site has one that is dated in the future.
func (r *Imported) misdated() error {
	if !slices.ContainsFunc(r.Lists, func(l listEvent) bool { return l.state.Misdated }) &&
		!slices.ContainsFunc(r.Superseded, func(s airgap.Skipped) bool { return s.Misdated }) {
		return nil
	}
	what := cli.Count(len(r.Superseded), "image") + " not imported"
	switch {
	case !slices.ContainsFunc(r.done, func(o airgap.Outcome) bool { return o.Sent > 0 || !o.Replaced.IsZero() }):
		what = "nothing was imported"
	case len(r.Superseded) == 0:
		what = "its list was not recorded"
	}
	return cli.Partial(fmt.Errorf("%s: the site has a bundle that is dated in the future, so this one counts as older. If this one is the newest, "+
		"import it alone with --as-newest, and export the next ones with --have and the receipt of that import", what))
}

// sayLists prints the lists of the files, and what is on none any more.
func (r *Imported) sayLists(out io.Writer) error {
	for _, l := range r.Lists {
		l.say(out)
	}
	return errors.Join(
		sayDeleted(out, r.Unlisted, "no longer on any list; --remove deletes them:", "deleted, because they are no longer on any list:"),
		sayDeleted(out, r.Replaced, "replaced longer ago than push.replaced; --remove deletes them:",
			"deleted, because they were replaced longer ago than push.replaced:"))
}

func sayDeleted(out io.Writer, d *deletion.Plan, planned, done string) error {
	switch {
	case d == nil || d.IsEmpty():
		return nil
	case d.DryRun:
		fmt.Fprintln(out, planned)
	default:
		fmt.Fprintln(out, done)
	}
	return remote.ShowDeletions(out, d)
}
