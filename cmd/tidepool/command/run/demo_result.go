package run

import (
	"encoding/json"
	"fmt"
	"io"

	"github.com/dustin/go-humanize"
)

// demoResult has two rows for each of demoActs.
type demoResult struct {
	Schema    int       `json:"schema"`
	LinkMbits int       `json:"link_mbit_s"`
	Acts      []demoRow `json:"acts"`     // with the cache
	Controls  []demoRow `json:"controls"` // without it
}

// demoRow is one measurement.
type demoRow struct {
	Act       string  `json:"act"`
	Clients   int     `json:"clients"`
	Upstream  int64   `json:"upstream_bytes"`    // that the registry sent
	Requests  int     `json:"upstream_requests"` // that it was asked
	Pulls     int     `json:"counted_pulls"`     // GET requests for an image manifest, which is what Docker Hub counts
	Failures  int     `json:"failures"`          // clients that did not get the image
	Served    int64   `json:"served_bytes"`      // that the clients received and verified
	FirstByte float64 `json:"first_byte_s"`      // of the first blob, the slowest client's
	Took      float64 `json:"took_s"`            // until the last client had finished
}

const demoColumns = "%-21s  %-8s  %7s  %13s  %13v  %8s\n"

// print writes the result. As text, it must be complete, and fits a terminal of 80 columns and 24 lines.
func (r demoResult) print(w io.Writer, inJSON bool) error {
	if inJSON {
		return json.NewEncoder(w).Encode(r)
	}
	table := fmt.Sprintf(demoColumns, "", "TIDEPOOL", "TIME", "FROM REGISTRY", "COUNTED PULLS", "FAILED")
	for i, act := range demoActs {
		table += r.Controls[i].line(act.title, "without") + r.Acts[i].line("", "with") + "\n"
	}
	_, err := fmt.Fprintf(w, `Each client pulls a %s image from a local registry. All connections to
that registry share one simulated %d Mbit/s link.

%sAll figures were measured in this run. Counted pulls are those that Docker Hub
would charge to your rate limit.

Next, explore the web UI with sample data: tidepool demo --serve
`, humanize.IBytes(uint64(r.Acts[0].Served)), r.LinkMbits, table)
	return err
}

func (r demoRow) line(title, how string) string {
	took := fmt.Sprintf("%.2f s", r.Took)
	if r.Failures == r.Clients {
		took = "-"
	}
	return fmt.Sprintf(demoColumns, title, how, took, humanize.IBytes(uint64(r.Upstream)), r.Pulls, fmt.Sprintf("%d of %d", r.Failures, r.Clients))
}
