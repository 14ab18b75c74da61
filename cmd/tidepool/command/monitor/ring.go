package monitor

import (
	"errors"
	"fmt"
	"io"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/spf13/cobra"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cluster"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/cli"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/members"
	"github.com/tidepool-oci/tidepool/proxy/admin"
)

func ringCmd() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "ring [DIGEST|IMAGE]",
		Short: "Show the cluster's members, and which of them owns a blob or an image",
		Long: `Show the members of a running server's cluster and their shares of the hash ring. With a digest, show which members own that blob:
the first fetches and stores it, and the next takes over if the first does not respond. Tags, lists and manifests are owned per repository;
specify an image to see their owners.

Pushed images wait for a missing member until it returns, or for ten minutes. --lost NAME tells all members to continue without it immediately.
Images that only this member has are then not found, and their tags can be pushed again. The command also removes a member
that has crashed from the status, the web UI and other reports, which would otherwise list it for a day.`,
		Example: "  tidepool ring\n  tidepool ring alpine:3\n  tidepool ring --lost tidepool-2\n" +
			"  tidepool ring sha256:4bcff63911fcb4448bd4fdacec207030997caf25e9bea4045fa6c8c44de311d1",
		Args: cobra.MaximumNArgs(1),
	}
	find, asJSON := cli.AdminFlags(cmd), cli.OutputFlags(cmd)
	lost := cmd.Flags().String("lost", "", "continue without the missing member `NAME`")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		path, order := "/api/v1/ring", any(nil)
		if cmd.Flags().Changed("lost") {
			if len(args) > 0 || *lost == "" {
				return cli.Misuse(errors.New("specify one member and no other argument: tidepool ring --lost NAME"))
			}
			path, order = "/api/v1/lost", admin.LostOrder{Member: *lost}
		}
		if len(args) > 0 {
			key := "image"
			if members.IsDigest(args[0]) {
				key = "digest"
				if _, err := content.ParseDigest(args[0]); err != nil {
					return cli.Misuse(fmt.Errorf("%q is %w", args[0], err))
				}
			}
			path += "?" + key + "=" + url.QueryEscape(args[0])
		}
		return cli.Show(cmd, find, path, order, *asJSON, showRing)
	}
	return cmd
}

func showRing(out io.Writer, doc members.Ring) error {
	p := newPage(out)
	p.membersOf(doc.Self, doc.Members)
	p.lost(doc.Lost, time.Now())
	p.pushes(doc.Pushes, time.Now())
	if len(doc.Silent) > 0 {
		p.row(fair, "not confirmed by "+strings.Join(doc.Silent, ", ")+": they are notified when they respond again")
	}
	if doc.Digest != "" {
		p.head("BLOB", "OWNER", "STANDBY")
		p.row(plainly, append([]string{doc.Digest}, doc.Owners...)...)
	}
	if doc.Repo != "" {
		p.head("TAGS, MANIFESTS AND LISTS OF", "OWNER", "STANDBY")
		p.row(plainly, append([]string{doc.Repo}, doc.Owners...)...)
	}
	return p.write(out, cli.InColor(out))
}

// members shows the members, and what is wrong with any of them.
func (p page) members(c *members.ClusterStatus, now time.Time) {
	if c == nil {
		return
	}
	p.gap()
	p.membersOf(c.Self, c.Members)
	p.clocks(c)
	p.lost(c.Lost, now)
	p.pushes(c.Pushes, now)
}

// cluster shows the traffic between members.
func (p page) cluster(c *members.ClusterStatus) {
	if c == nil {
		return
	}
	p.rollouts(c.Rollouts)
	p.head("REQUESTS TO MEMBERS", "FAILED", "SERVED BY NON-OWNERS", "REQUESTS TO UPSTREAMS")
	p.row(plainly, comma(c.Asked), comma(c.Silent), comma(c.Held), comma(c.Hub))
	p.head("REPLICAS", "OBJECTS REPLICATED", "BYTES", "REJECTED", "HOT COPIES HERE")
	p.row(plainly, comma(uint64(c.Copies.Replicas)), comma(c.Copies.Given), humanize.IBytes(c.Copies.Bytes), comma(c.Copies.Failed),
		cli.Size(c.Copies.Hot))
	if c.Trouble != "" {
		p.row(bad, c.Trouble)
	}
}

// relative returns a time in the same form as the other times on a terminal, and in words for a pipe.
func (p page) relative(at, now time.Time) string {
	if p.terminal != nil {
		return p.terminal.Relative(at)
	}
	return humanize.RelTime(at, now, "ago", "from now")
}

// clocks writes which members' clocks differ from that of the member that reports.
func (p page) clocks(c *members.ClusterStatus) {
	for _, m := range c.Members {
		ahead := time.Duration(m.ClockAhead) * time.Second
		direction := "ahead of"
		if ahead < 0 {
			direction = "behind"
		}
		if ahead != 0 {
			p.row(fair, fmt.Sprintf("The clock of %s is %v %s that of %s, so tags expire at the wrong time: check NTP.",
				m.Name, ahead.Abs(), direction, c.Self))
		}
	}
}

// pushes writes who is missing, what waits for them and what to do, and the tags that were pushed on two sides.
func (p page) pushes(s *members.PushStatus, now time.Time) {
	if s == nil {
		return
	}
	if len(s.Missing) > 0 {
		p.head("MISSING", "SINCE", "COUNTS AS LOST", "IF IT WILL NOT RETURN")
	}
	for _, m := range s.Missing {
		name := m.Name
		if m.Replaced {
			name += " (its previous data directory)"
		}
		p.row(bad, name, p.relative(m.Since, now), p.relative(m.Until, now),
			"tidepool ring --lost "+m.Name)
	}
	switch {
	case s.Refused != "" && len(s.Missing) == 0:
		p.row(bad, s.Err().Error())
	case s.Refused != "":
		p.row(bad, "Until then, pushes, deletions and pulls of tags that may have moved are rejected, except in repositories whose replicas are all "+
			"reachable.")
	case len(s.Missing) > 0:
		p.row(fair, "Pushes and pulls continue with the other members.")
	case s.Least < s.Replicas:
		p.row(fair, fmt.Sprintf("Images pushed to this member may have only %d of %d replicas.", s.Least, s.Replicas))
	}
	if len(s.Conflicts) > 0 {
		p.head("CONFLICTING PUSHES", "DETECTED", "TAG POINTS TO", "KEPT BY DIGEST")
	}
	for _, c := range s.Conflicts {
		p.row(fair, c.Tag, p.relative(c.At, now), c.Kept, c.Other)
	}
}

// mostRollouts is how many blobs are shown, the largest first.
const mostRollouts = 10

// rollouts writes which blobs members are receiving, and how many have them.
func (p page) rollouts(all []members.RolloutStatus) {
	if len(all) == 0 {
		return
	}
	p.head("ROLLING OUT", "BLOB", "SIZE", "COMPLETE", "RECEIVING")
	for _, r := range all[:min(len(all), mostRollouts)] {
		p.row(plainly, r.Repo, cli.ShortDigest(r.Digest), cli.Size(r.Size), strconv.Itoa(r.Complete), strconv.Itoa(r.Receiving))
	}
	if more := len(all) - mostRollouts; more > 0 {
		p.row(plainly, "and "+comma(uint64(more))+" more", "", "", "", "")
	}
}

// mostLost is how many lost members are shown, the last ones first.
const mostLost = 10

func (p page) lost(all []members.LostStatus, now time.Time) {
	all = slices.Clone(all)
	slices.SortStableFunc(all, func(a, b members.LostStatus) int { return b.Since.Compare(a.Since) })
	for _, m := range all[:min(len(all), mostLost)] {
		p.row(bad, m.Name, "", "", "", "", "", "", "", "", "lost "+p.relative(m.Since, now))
	}
	if more := len(all) - mostLost; more > 0 {
		p.row(bad, "and "+comma(uint64(more))+" more", "", "", "", "", "", "", "", "", "lost within the last day")
	}
}

func (p page) membersOf(self string, members []members.MemberStatus) {
	p.row(plainly, "MEMBER", "ADDRESS", "SHARE", "WEIGHT", "BUSY", "DISK USED", "DISK BUDGET", "ZONE", "VERSION", "STATE")
	for _, m := range members {
		name, mood := m.Name, good
		if m.Name == self {
			name += " (this one)"
		}
		if m.State != cluster.Ready.String() || m.DiskError != "" {
			mood = bad
		}
		busy, stored, budget := "not reported", "", ""
		if m.Busy != nil {
			busy, stored, budget = comma(cli.Positive(*m.Busy)), cli.Size(m.Disk), cli.Size(m.Budget)
		}
		state := m.State
		if m.Offline != "" {
			state += ", offline: " + m.Offline
			if mood == good {
				mood = fair
			}
		}
		p.row(mood, name, m.Addr, percent(m.Share, 1), strconv.Itoa(m.Weight), busy, stored, budget, m.Zone, m.Version, state)
	}
	for _, m := range members {
		if m.DiskError != "" {
			p.row(bad, m.Name+" stores nothing new, so repeated pulls may go to the registries: "+m.DiskError)
		}
	}
}
