package main

import (
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/dustin/go-humanize"
	"github.com/spf13/cobra"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/bundle"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server"
)

// imported is what import prints as JSON.
type imported struct {
	Schema  int           `json:"schema"`
	Images  int           `json:"images"`
	Failed  int           `json:"failed"`
	Bytes   int64         `json:"bytes"`                 // that were sent
	Saved   int64         `json:"saved_bytes,omitempty"` // of these, what deltas have kept out of the files
	Results []importEvent `json:"results"`

	DryRun   bool          `json:"dry_run"` // nothing was imported or deleted
	Lists    []listEvent   `json:"lists"`
	Unlisted *deletions    `json:"unlisted,omitempty"` // images that are on no list any more
	Recalls  []recallEvent `json:"recalls,omitempty"`
	done     []bundle.Result
}

// importEvent is how the import of an image ended.
type importEvent struct {
	Image  string   `json:"image"`
	Digest string   `json:"digest"`
	Bytes  int64    `json:"bytes"`
	Error  string   `json:"error,omitempty"`
	Lacks  []string `json:"lacks,omitempty"`

	Recalled bool `json:"recalled,omitempty"` // the registry refuses it as harmful; images that are on no list any more are deleted all the same
}

func newImported() *imported {
	return &imported{Schema: server.Schema, Results: []importEvent{}, Lists: []listEvent{}}
}

func (r *imported) add(i bundle.Result) {
	e := importEvent{Image: i.Name, Digest: i.Digest.String(), Bytes: i.Sent, Recalled: i.Recalled}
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

// line says how the import of an image ended, or would end.
func (r *imported) line(n int) string {
	e := r.Results[n]
	switch {
	case r.DryRun && e.Error != "":
		return e.Image + ": cannot be imported: " + e.Error
	case r.DryRun && e.Bytes == 0:
		return e.Image + ": all of it is there"
	case r.DryRun:
		return e.Image + ": to be imported, " + humanize.Bytes(positive(e.Bytes)) + " to send"
	case e.Error != "":
		return e.Image + ": not imported: " + e.Error
	case e.Bytes == 0:
		return e.Image + ": all of it was there"
	}
	return e.Image + ": imported, " + humanize.Bytes(positive(e.Bytes)) + " sent"
}

// end prints the result, and returns the error for images that failed.
func (r *imported) end(cmd *cobra.Command, asJSON bool) (err error) {
	if asJSON {
		err = printJSON(cmd.OutOrStdout(), r)
	} else {
		form := "%s: %d imported (%s sent), %d failed\n"
		if r.DryRun {
			form = "%s: %d can be imported (%s to send), %d cannot\n"
		}
		_, err = fmt.Fprintf(cmd.OutOrStdout(), form, counting(r.Images, "image"), r.Images-r.Failed,
			humanize.Bytes(positive(r.Bytes)), r.Failed)
		if r.Saved > 0 {
			fmt.Fprintf(cmd.OutOrStdout(), "deltas saved %s on the medium\n", humanize.Bytes(positive(r.Saved)))
		}
		err = errors.Join(err, r.sayLists(cmd.OutOrStdout()))
	}
	if err != nil {
		return err
	}
	return someFailed(r.Failed, r.Images, "imported")
}

// sayLists prints the lists of the files, and what is on none any more.
func (r *imported) sayLists(out io.Writer) error {
	for _, l := range r.Lists {
		l.say(out)
	}
	isDone := func(x deletion) bool { return x.Error == "" }
	switch {
	case r.Unlisted == nil || !slices.ContainsFunc(r.Unlisted.Images, isDone):
		return nil
	case r.Unlisted.DryRun:
		fmt.Fprintln(out, "on no list any more, and deleted with --remove:")
	default:
		fmt.Fprintln(out, "deleted, because they are on no list any more:")
	}
	return r.Unlisted.show(out)
}
