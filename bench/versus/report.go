package main

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/tidepool-oci/tidepool/bench/netns"
)

// report is everything that a run found.
type report struct {
	Schema      int               `json:"schema"`
	Machine     machine           `json:"machine"`
	Reps        int               `json:"reps"`
	MiB         int64             `json:"mib"`
	Contestants []string          `json:"contestants"`
	Results     []*result         `json:"results"`
	LeftOut     map[string]string `json:"left_out"`
	Noisy       int               `json:"noisy"` // measurements that began while others used the machine
}

// result is one metric of one load, for every contestant.
type result struct {
	Load    string               `json:"load"`
	Metric  string               `json:"metric"`
	Unit    string               `json:"unit,omitempty"`
	Samples map[string][]float64 `json:"samples"`
	Failed  map[string]string    `json:"failed,omitempty"`
	metric  metric
}

// deliver prints r and writes it where it is wanted.
func (r report) deliver(o options) error { return netns.Deliver(r, r.table, o.output, o.write) }

// failure says what the contestant could not do.
func (r report) failure(name string) error {
	if why := r.LeftOut[name]; why != "" {
		return fmt.Errorf("%s: %s", name, why)
	}
	for _, s := range r.Results {
		if why := s.Failed[name]; why != "" {
			return fmt.Errorf("%s, %s: %s", name, s.Load, why)
		}
	}
	return nil
}

// table writes r as Markdown: what was measured, how tidepool compares, and where.
func (r report) table(w io.Writer) {
	fmt.Fprintf(w, "# Comparison with other servers\n\nMedians of %d alternating runs (at most 3 with stalled clients); ± is half the range.\n\n",
		r.Reps)
	netns.Row(w, append([]string{"load", ""}, r.Contestants...)...)
	netns.Row(w, slices.Repeat([]string{"---"}, len(r.Contestants)+2)...)
	for _, s := range r.Results {
		cells := []string{s.Load, s.what()}
		for _, c := range r.Contestants {
			cells = append(cells, s.cell(c))
		}
		netns.Row(w, cells...)
	}
	r.ratios(w)
	r.notes(w)
}

// ratios compares the first contestant with each of the others.
func (r report) ratios(w io.Writer) {
	us, others := contestants[0].name, slices.Clone(r.Contestants)
	if others[0] != us {
		return
	}
	fmt.Fprintf(w, "\n## %s relative to the others\n\n", us)
	netns.Row(w, append([]string{"load", ""}, others[1:]...)...)
	netns.Row(w, slices.Repeat([]string{"---"}, len(others)+1)...)
	for _, s := range r.Results {
		cells := []string{s.Load, s.what()}
		for _, c := range others[1:] {
			cells = append(cells, s.ratioCell(us, c))
		}
		netns.Row(w, cells...)
	}
}

func (r report) notes(w io.Writer) {
	fmt.Fprintf(w, "\n## Environment\n\n")
	m := r.Machine
	fmt.Fprintf(w, "- %s, %d cores, %s, %s, %s, commit %s\n", m.CPU, m.Cores, m.Kernel, m.Go, m.Date, m.Commit)
	fmt.Fprintf(w, "- SHA-256 on one core: %.0f MB/s, in one sample after the run\n", m.SHA256)
	fmt.Fprintf(w, "- network: %s\n", m.Network)
	fmt.Fprintf(w, "- `%s`\n", m.Command)
	for _, name := range slices.Sorted(maps.Keys(m.Versions)) {
		if v := m.Versions[name]; v != "" {
			fmt.Fprintf(w, "- %s: %s\n", name, v)
		}
	}
	fmt.Fprint(w, "- Servers, registry and client share the cores, without pinning; the client discards bodies inside the kernel.\n"+
		"- nginx and Varnish verify nothing; Varnish keeps content in memory only; docker-registry revalidates a tag on every request.\n"+
		"- In the loads of real clients, all servers have TLS 1.3, X25519 and one ECDSA certificate, and tidepool and nginx log each request.\n"+
		"- There, nginx issues a fixed token, verifies none and has no access rules; docker-registry asks for no token; both are one server.\n"+
		"- zot asks for no token, and its registry always has TLS, because it streams downloads only then.\n"+
		"- Kernel socket memory covers both ends, including the page cache pages that sendfile attaches to sockets.\n")
	if r.Noisy > 0 {
		fmt.Fprintf(w, "- **%d measurements began while other programs used the machine**\n", r.Noisy)
	}
	for _, name := range slices.Sorted(maps.Keys(r.LeftOut)) {
		fmt.Fprintf(w, "- skipped: %s: %s\n", name, r.LeftOut[name])
	}
	for _, s := range r.Results {
		for _, c := range slices.Sorted(maps.Keys(s.Failed)) {
			fmt.Fprintf(w, "- failed: %s, %s: %s\n", c, s.Load, strings.ReplaceAll(s.Failed[c], "\n", "; "))
		}
	}
}

func (s *result) what() string {
	if s.Unit == "" {
		return s.Metric
	}
	return s.Metric + ", " + s.Unit
}

// cell is a contestant's median and spread.
func (s *result) cell(name string) string {
	if s.Failed[name] != "" {
		return "failed"
	}
	v := s.Samples[name]
	if len(v) == 0 {
		return "–"
	}
	return s.number(netns.Median(v)) + " ± " + s.number((slices.Max(v)-slices.Min(v))/2)
}

func (s *result) number(v float64) string { return strconv.FormatFloat(v, 'f', s.metric.digits, 64) }

// ratio is a's median in times b's.
func (s *result) ratio(a, b string) (float64, bool) {
	if len(s.Samples[a]) == 0 || len(s.Samples[b]) == 0 || netns.Median(s.Samples[b]) == 0 {
		return 0, false
	}
	return netns.Median(s.Samples[a]) / netns.Median(s.Samples[b]), true
}

// ratioCell adds the range over the repetitions, in each of which the two ran one after the other. A range that includes 1 is a tie.
func (s *result) ratioCell(a, b string) string {
	r, ok := s.ratio(a, b)
	if !ok {
		return "–"
	}
	var pairs []float64
	for i := range min(len(s.Samples[a]), len(s.Samples[b])) {
		pairs = append(pairs, s.Samples[a][i]/s.Samples[b][i])
	}
	spread := fmt.Sprintf("(%.2f–%.2f)", slices.Min(pairs), slices.Max(pairs))
	if slices.Min(pairs) <= 1 && slices.Max(pairs) >= 1 {
		return "tie " + spread
	}
	return fmt.Sprintf("%.2f %s", r, spread)
}
