package cluster

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cluster/internal/roster"
)

// This file keeps the roster equal at all members, and finds out who is missing. Gossip only says whom to ask.

// rosterDoc is what two members tell each other.
type rosterDoc struct {
	From     roster.Record   `json:"from"`
	Sum      uint64          `json:"sum"`
	Records  []roster.Record `json:"records,omitempty"` // all, if the sums differ
	Draining bool            `json:"draining,omitempty"`
}

func (c *Claims) rosterDoc(all bool) rosterDoc {
	doc := rosterDoc{From: c.roster.Self(), Sum: c.roster.Sum(), Draining: c.isDraining()}
	if all {
		doc.Records = c.roster.Records()
	}
	return doc
}

func (c *Claims) serveRoster(body []byte, from string) (any, error) {
	var doc rosterDoc
	if err := json.Unmarshal(body, &doc); err != nil {
		return nil, errInvalidRequest
	}
	if err := c.mergeRoster(doc, from); err != nil {
		return nil, err
	}
	return c.rosterDoc(doc.Records == nil && doc.Sum != c.roster.Sum()), nil
}

// mergeRoster merges what a member knows, durably.
func (c *Claims) mergeRoster(doc rosterDoc, from string) error {
	records := append(doc.Records, doc.From)
	if doc.From.Name != from || slices.ContainsFunc(records, func(r roster.Record) bool { return !isValidRecord(r) }) {
		return errInvalidRequest
	}
	before := c.roster.Sum()
	c.roster.Answered(doc.From.ID)
	c.roster.Merge(records...)
	if c.roster.Sum() != before {
		signal(c.wake)
	}
	c.saveRoster()
	return nil
}

// isValidRecord reports whether a record can stand in an address and in a message.
func isValidRecord(r roster.Record) bool {
	return CheckName(r.Name) == nil && (r.Addr == "" || CheckSeed(r.Addr) == nil) && r.Copies > 0
}

func (c *Claims) saveRoster() {
	if err := c.roster.Save(); err != nil {
		c.log.Warn("after a restart this member may not know all others", zap.Error(err))
	}
}

// greet exchanges rosters with a member, and reports whether that one drains.
func (c *Claims) greet(ctx context.Context, m Member) (draining bool, err error) {
	c.saveRoster() // what others know of this member must outlast its process
	var doc rosterDoc
	for _, all := range []bool{false, true} {
		doc = rosterDoc{}
		if err := c.call(ctx, m, rosterPath, c.rosterDoc(all), &doc); err != nil {
			return false, err
		}
		if err := c.mergeRoster(doc, m.Name); err != nil || doc.Sum == c.roster.Sum() {
			return doc.Draining, err
		}
	}
	return doc.Draining, nil
}

// greetAll tells all members that can be reached what this one knows. It reports whether one of them stays.
func (c *Claims) greetAll(ctx context.Context) (oneStays bool) {
	members := c.reachable()
	stays := make([]bool, len(members))
	each(members, func(i int, m Member) error {
		draining, err := c.greet(ctx, m)
		stays[i] = err == nil && !draining
		return err
	})
	return slices.Contains(stays, true)
}

// Refresh asks all members whether they are there.
func (c *Claims) Refresh(ctx context.Context) {
	<-c.opened
	if c.active.Load() {
		c.greetAll(ctx)
	}
}

// known returns the other members that gossip or the roster has. Gossip has the newer address.
func (c *Claims) known() map[string]Member {
	all := map[string]Member{}
	records, _ := c.roster.Others()
	for _, r := range records {
		all[r.Name] = Member{Name: r.Name, Addr: r.Addr, Claims: true}
	}
	maps.Copy(all, c.router.View().Members)
	maps.DeleteFunc(all, func(name string, m Member) bool { return name == c.Self() || !m.Claims })
	return all
}

// reachable returns the other members that are neither missing nor gone.
func (c *Claims) reachable() []Member {
	return slices.DeleteFunc(slices.Collect(maps.Values(c.known())), func(m Member) bool { return c.roster.IsAbsent(m.Name) })
}

// silent records that a member has not answered.
func (c *Claims) silent(name string) {
	if !c.roster.IsAbsent(name) {
		c.roster.Silent(name)
		signal(c.wake)
	}
}

// greetInterval is how often a missing member is asked whether it is back.
const greetInterval = time.Second

// greeting is what was known when a member was greeted.
type greeting struct {
	member  Member
	version uint64 // of this member's record
}

// followMembers greets each member that appears, changes or is missing, until ctx ends.
func (c *Claims) followMembers(ctx context.Context) {
	greeted, tried, announced := map[string]greeting{}, map[string]time.Time{}, false
	for ctx.Err() == nil {
		changed := c.o.Copies.changed()
		if !announced && !c.replica.Empty() {
			c.o.Announce()
			c.activate()
			announced = true
		}
		older := c.look().older
		if c.active.Load() {
			if older {
				_, _ = c.lowerCopies(1) // without claims, nobody knows how many there are
			}
			c.greetChanged(ctx, greeted, tried)
			c.loseOverdue()
			c.forgetIdle()
		}
		select {
		case <-changed:
		case <-c.wake:
		case <-time.After(greetInterval):
		case <-ctx.Done():
		}
	}
}

// greetChanged greets the members that do not know this one as it is now, and those that may have come or gone.
func (c *Claims) greetChanged(ctx context.Context, greeted map[string]greeting, tried map[string]time.Time) {
	known, version := c.known(), c.roster.Self().Version
	maps.DeleteFunc(greeted, func(name string, _ greeting) bool { return known[name].Name == "" })
	maps.DeleteFunc(tried, func(_ string, at time.Time) bool { return time.Since(at) >= greetInterval })
	due := slices.DeleteFunc(slices.Collect(maps.Values(known)), func(m Member) bool {
		return !tried[m.Name].IsZero() || greeted[m.Name] == greeting{m, version} && !c.roster.IsAbsent(m.Name)
	})
	for i, err := range each(due, func(_ int, m Member) error { _, err := c.greet(ctx, m); return err }) {
		if err == nil && !c.roster.IsAbsent(due[i].Name) {
			greeted[due[i].Name] = greeting{due[i], version}
		} else {
			tried[due[i].Name] = time.Now()
		}
	}
	hasMetAll := !slices.ContainsFunc(c.reachable(), func(m Member) bool { return greeted[m.Name].member.Name == "" })
	if !c.roster.Self().Votes && hasMetAll && len(c.roster.Missing()) == 0 && c.seeking() == nil {
		c.roster.Update(func(own *roster.Record) { own.Votes = true })
		signal(c.wake)
	}
	c.saveRoster()
}

// loseOverdue goes on without the members that are missing for too long.
func (c *Claims) loseOverdue() {
	for _, m := range c.roster.Missing() {
		if time.Since(m.Since) >= roster.Patience {
			c.Lose(m.Name, m.Disk, m.Version)
		}
	}
	c.roster.ForgetGone()
}

// Lose goes on without a missing member, as ClaimStatus has described it. It does nothing if that member was back since.
func (c *Claims) Lose(name, disk string, version uint64) {
	<-c.opened
	if c.roster.Lose(roster.ID{Name: name, Disk: disk}, version) {
		c.log.Warn("a member is lost: pushed images that only it has are not found until it is back", zap.String("member", name))
		c.roster.Update(func(*roster.Record) {}) // so that all others are greeted, and hear of it
		signal(c.wake)
	}
}

// lowerCopies records durably that some entries here have only n copies. It reports whether the others have to be told.
func (c *Claims) lowerCopies(n int) (isNew bool, err error) {
	if n >= c.o.Count {
		return false, nil
	}
	c.lowered.Add(1)
	if n < c.roster.Self().Copies {
		c.roster.Update(func(own *roster.Record) { own.Copies = min(own.Copies, n) })
		signal(c.wake)
		isNew = true
	}
	return isNew, c.roster.Save()
}

// announceCopies returns when the others know that they cannot go on without this member, if a claim has too few copies.
func (c *Claims) announceCopies(ctx context.Context, h *holding) error {
	isNew, err := c.lowerCopies(h.copies)
	if isNew {
		c.greetAll(ctx)
	}
	return err
}

// missingError says which members keep this one from answering.
type missingError struct {
	text      string
	mayReturn bool // gossip does not take all of them for dead yet
}

func (e *missingError) Error() string { return e.text }
func (e *missingError) Unwrap() error { return content.ErrMembersMissing }

// seeking returns an error if this member has never met another one, and cannot reach those that it is to join.
func (c *Claims) seeking() error {
	left := roster.Patience - time.Since(c.began)
	if c.o.Seeking == nil || left <= 0 || !c.o.Seeking() || len(c.roster.Records()) > 1 {
		return nil
	}
	return &missingError{fmt.Sprintf("no member under --join has answered yet, and they may have pushed images: start one of them, "+
		"or this one without --join; otherwise it goes on alone in %v", left.Round(time.Second)), time.Since(c.began) < compareAlone}
}

// maxNamed is how many missing members an error names.
const maxNamed = 3

// blocked returns an error if this member and the present ones may not claim a repository.
func (c *Claims) blocked(present map[roster.ID]bool) error {
	missing := c.roster.Blocking(present)
	if len(missing) == 0 {
		return c.seeking()
	}
	e, names := &missingError{}, []string(nil)
	for _, m := range missing {
		_, alive := c.router.View().Members[m.Name]
		e.mayReturn, names = e.mayReturn || alive && c.roster.IsAbsent(m.Name), append(names, m.Name)
	}
	names = slices.Compact(names)
	who, first := strings.Join(names[:min(len(names), maxNamed)], ", "), missing[0].Since
	if len(names) > maxNamed {
		who += fmt.Sprintf(" and %d more", len(names)-maxNamed)
	}
	e.text = fmt.Sprintf("members of the cluster are missing that may know more of what was pushed: %s, for %v; this lasts until they are back, "+
		"for %v at most, or until an operator runs tidepool ring --lost %s", who, time.Since(first).Round(time.Second),
		max(0, roster.Patience-time.Since(missing[len(missing)-1].Since)).Round(time.Second), names[0])
	return e
}

// Complete returns an error if too many members are missing to know all that was pushed.
func (c *Claims) Complete() error {
	<-c.opened
	if !c.active.Load() {
		return nil
	}
	_, present := c.roster.Others()
	return c.blocked(present)
}

// ClaimStatus says whether pushed images have their copies, and who is missing.
type ClaimStatus struct {
	Copies    int   // that each pushed image should have
	Least     int   // that those of this member have at least
	Older     bool  // members of an earlier version run, so nothing is claimed
	Blocked   error // why repositories cannot be claimed; nil: they can
	Missing   []MissingMember
	Conflicts []TagConflict // the latest first
}

// MissingMember is a member that does not answer and has not left in good order.
type MissingMember struct {
	Name, Disk   string // a member with another data directory is another one
	Version      uint64 // of what it has said last
	Since, Until time.Time
	Replaced     bool // a member of its name runs, with another data directory
}

// TagConflict is a tag to which members pushed different images while they were apart.
type TagConflict = roster.Conflict

// Status returns the state of the claims. ok is false if nothing can have been pushed to the cluster.
func (c *Claims) Status() (s ClaimStatus, ok bool) {
	err := c.Complete()
	s = ClaimStatus{Copies: c.o.Count, Least: c.roster.Self().Copies, Older: c.look().older, Conflicts: c.roster.Conflicts()}
	if !s.Older {
		s.Blocked = err
	}
	for _, m := range c.roster.Missing() {
		s.Missing = append(s.Missing, MissingMember{m.Name, m.Disk, m.Version, m.Since, m.Since.Add(roster.Patience), !c.roster.IsAbsent(m.Name)})
	}
	return s, c.active.Load()
}
