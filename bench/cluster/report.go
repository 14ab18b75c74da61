package main

import (
	"fmt"
	"io"
	"runtime"
	"strconv"
	"strings"
	"time"

	"github.com/tidepool-oci/tidepool/bench/internal/rig"
	"github.com/tidepool-oci/tidepool/bench/netns"
)

// report is everything that a run found.
type report struct {
	Schema  int      `json:"schema"`
	CPU     string   `json:"cpu"`
	Kernel  string   `json:"kernel"`
	Commit  string   `json:"commit"`
	Short   bool     `json:"short"`
	Figures []figure `json:"figures"`
}

// figure is one measurement.
type figure struct {
	What    string  `json:"what"`
	Members int     `json:"members"`
	Value   float64 `json:"value"`
	Unit    string  `json:"unit,omitempty"`
	Digits  int     `json:"-"`
	Note    string  `json:"note,omitempty"`
}

func (r *report) add(f figure) { r.Figures = append(r.Figures, f) }

func (f figure) number() string {
	return strings.TrimSpace(strconv.FormatFloat(f.Value, 'f', f.Digits, 64) + " " + f.Unit)
}

// deliver prints r and writes it where it is wanted.
func (r *report) deliver(o options) error { return netns.Deliver(r, r.table, o.output, o.write) }

// table writes r as Markdown.
func (r *report) table(w io.Writer) {
	fmt.Fprint(w, "# Cluster benchmark\n\nEach member is a separate process on one host, in front of a registry that counts requests.\n\n")
	table := rig.NewTable(w, "measurement", "members", "measured", "")
	for _, f := range r.Figures {
		table.Row(f.What, strconv.Itoa(f.Members), f.number(), f.Note)
	}
	fmt.Fprint(w, "\n## Environment\n\n")
	fmt.Fprintf(w, "- %s, %d cores, %s, %s, %s, commit %s\n", r.CPU, runtime.NumCPU(), r.Kernel, runtime.Version(),
		time.Now().UTC().Format(time.DateOnly), r.Commit)
	if r.Short {
		fmt.Fprint(w, "- short: fewer members and pulls\n")
	}
	fmt.Fprint(w, "- Members, registry and clients share the cores.\n")
}
