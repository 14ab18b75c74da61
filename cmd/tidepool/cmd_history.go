package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"net/url"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/server"
)

func historyCmd() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "history IMAGE",
		Short: "Show the digests that a tag had",
		Long: `Show the digests that a tag had, as far as a running tidepool has seen them, the newest first, and whether each is
stored. If aliases or a virtual upstream lead to several names, it shows all of them and which one answered last. The
exit code is 1 if nothing is known of the tag.`,
		Example: "  tidepool history alpine:3\n  tidepool history ghcr.io/org/app:latest --output json",
		Args:    single("say which image: tidepool history alpine:3"),
	}
	find, asJSON, here := adminClientFlag(cmd), output(cmd), hereFlag(cmd, onlyHere)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		path := pathFor("/api/v1/history?image="+url.QueryEscape(args[0]), *here)
		doc, err := shown(cmd, find, path, nil, *asJSON, func(out io.Writer, doc server.History) error {
			return errors.Join(showHistory(out, doc), sayLacking(cmd.ErrOrStderr(), doc.Silent))
		})
		return cmp.Or(err, known(doc))
	}
	return cmd
}

var errNoHistory = errors.New("it was never requested here")

// known returns an error if nothing is known of an image.
func known(d server.History) error {
	if slices.ContainsFunc(d.Places, func(p server.HistoryPlace) bool { return len(p.Was) > 0 }) {
		return nil
	}
	return fmt.Errorf("%s: %w", printable(cmp.Or(d.Asked, "the image")), errNoHistory)
}

func showHistory(out io.Writer, doc server.History) error {
	table := newTable(out, "IMAGE", "SINCE", "DIGEST", "STORED")
	for _, p := range doc.Places {
		name := p.Image
		if p.Answered && len(doc.Places) > 1 {
			name += " (answered)"
		}
		for _, was := range p.Was {
			stored := map[bool]string{true: "yes", false: "no"}[was.Held]
			if was.Served {
				stored += "; clients get it"
			}
			if !was.From.IsZero() {
				stored += "; served from " + was.From.UTC().Format(time.RFC3339)
			}
			if was.Admitted != "" {
				stored += "; admitted: " + was.Admitted
			}
			table.row(name, was.Since.UTC().Format(time.RFC3339), was.Digest, stored)
		}
	}
	return table.Flush()
}
