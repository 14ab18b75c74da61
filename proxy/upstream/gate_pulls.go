package upstream

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"net/http"
	"strings"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/merge"
)

// accountLimit is what an endpoint reported about the pulls left for one account, or for this address. It is saved and
// told to other members.
type accountLimit struct {
	Account   string    `json:"account,omitempty"` // as in credential.account; for other members as in gate.opaque
	Limit     int64     `json:"limit,omitempty"`   // pulls, as last reported; both 0 where it said nothing. See left
	Remaining int64     `json:"remaining,omitempty"`
	Window    int64     `json:"window,omitempty"`   // seconds
	Source    string    `json:"source,omitempty"`   // whom it counts: an address or an account, in its own words
	Said      time.Time `json:"said,omitzero"`      // when; zero: never
	Blocked   time.Time `json:"blocked,omitzero"`   // until then it grants none
	Refused   time.Time `json:"refused,omitzero"`   // when it said so
	Refusals  int       `json:"refusals,omitempty"` // in a row
}

// pullLimit is an accountLimit in use.
type pullLimit struct {
	accountLimit
	last     uint64          // number of the last pull that was sent
	heard    uint64          // last, when Remaining was reported
	flying   map[uint64]bool // pulls that are not answered yet, by number
	reported bool            // what was said was said to another process
	isLow    bool            // the reserve is reached, and that was logged
	spending spending
	bill     bill
	exempt   exemptions
}

const (
	// defaultWindow is Docker Hub's, for registries that report a limit without a window. No window is longer than longestWindow.
	defaultWindow, longestWindow = 6 * time.Hour, 31 * 24 * time.Hour

	mostLimits  = 1024 // clients' own logins included
	maxAccounts = 64   // in a file: logins change with theirs, seldom
)

// pulls are the pull limits of one endpoint. The gate's mutex guards them.
type pulls struct {
	all      map[string]*pullLimit            // by account
	reported map[reportedAccount]accountLimit // what other members told
}

// reportedAccount is an account, as in gate.opaque, and whom its limit counts.
type reportedAccount struct{ account, source string }

// account returns the account that pulls with l are counted for; "" is an anonymous one.
func (l credential) account() string {
	switch {
	case l.anonymous():
		return ""
	case l.caller != "":
		return clientAccount + string(l.caller)
	case l.username == "":
		return "(a token)"
	}
	return clean(l.username)
}

// called returns the account as it is shown to its owner.
func (l credential) called() string {
	if l.caller != "" {
		return clean(l.username)
	}
	return l.account()
}

// of returns the pull limit of an account.
func (b *pulls) of(account string) *pullLimit {
	if b.all[account] == nil {
		b.all = merge.Keep(b.all, mostLimits, account, &pullLimit{accountLimit: accountLimit{Account: account}, flying: map[uint64]bool{}})
	}
	return b.all[account]
}

// reservePull reserves a pull for p, if there is one: not before the time that a refusal named, and only within the requester's share.
func (g *gate) reservePull(ctx context.Context, p *visit) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	account := p.login.account()
	l, now := g.pulls.of(account), time.Now()
	limit := &content.LimitedError{Registry: g.client.name, Of: content.LimitOnPulls}
	others, whose := g.withOthers(account, l, now)
	p.spender, p.ledger = printable(spenderOf(ctx)), g.pullLedger(account)
	switch {
	case g.learned.tidepool, l.exempt.byRepo[p.repo], g.wasRejected(p.login): // the request may cost this account nothing
		limit = nil
	case content.RequesterOf(ctx).Purpose == content.ToInspect && l.isRecent(now):
		return &upstreamError{kind: content.ErrNotHeld, unasked: true, text: "it is not stored here, and fetching it would cost a pull"}
	case others.After(l.Blocked):
		limit.Whose, limit.Until = cmp.Or(whose, p.login.called()), others
	case now.Before(l.Blocked):
		limit.Whose, limit.Until = cmp.Or(l.Source, p.login.called()), l.Blocked
	default:
		limit = g.judgePull(ctx, p, l, now)
	}
	if limit != nil {
		refusal := g.refusal(limit)
		refusal.mayBeExempt = l.exempt.isOpen(p.repo)
		return refusal
	}
	l.last++
	p.number, l.flying[l.last] = l.last, true
	p.ledger.Hold(p.spender)
	return nil
}

// endPull settles what reservePull has reserved. mu must be held.
func (g *gate) endPull(p *visit) {
	if p.number == 0 {
		return
	}
	p.ledger.Release(p.spender)
	l := g.pulls.of(p.login.account())
	if l.flying[p.number] && p.isDoubtful {
		l.Remaining = max(0, l.Remaining-1)
	}
	delete(l.flying, p.number)
	if p.isCounted {
		p.ledger.Record(p.spender, l.Said, l.window())
		g.client.shared.signalSpending()
	}
}

// withOthers updates l, an account's limit, by other members' messages. It returns until when pulls are refused, and whose
// limit that is; zero: pulls are allowed. It is computed each time, because the account that a limit counts may become
// known later. mu must be held.
func (g *gate) withOthers(account string, l *pullLimit, now time.Time) (until time.Time, source string) {
	if len(g.pulls.reported) == 0 || isClientAccount(account) {
		return until, ""
	}
	own := l.Source
	if l.reported {
		own = ""
	}
	name, block := g.opaque(account), accountLimit{}
	for _, w := range g.pulls.reported {
		if w.Account != name || own != "" && w.Source != "" && own != w.Source {
			continue
		}
		if w.Said.After(l.Said) {
			l.Limit, l.Remaining, l.Window = w.Limit, w.Remaining, w.Window
			l.Said, l.reported, l.Source = w.Said, true, cmp.Or(w.Source, own)
		}
		if now.Before(w.Blocked) && w.Blocked.After(block.Blocked) {
			block = w
		}
	}
	if l.reported && l.hasPullsAfter(l.Refused) {
		l.Blocked = time.Time{}
	}
	if l.hasPullsAfter(cmp.Or(block.Refused, block.Said)) { // earlier versions do not say when they were refused
		return until, ""
	}
	until, source = block.Blocked, cmp.Or(block.Source, own)
	return until, source
}

// opaque returns a hash in place of an account's name. All members with the account compute the same.
func (g *gate) opaque(account string) string {
	sum := sha256.Sum256([]byte("tidepool limit\x00" + g.client.name + "\x00" + g.at.base.String() + "\x00" + account))
	return hex.EncodeToString(sum[:16])
}

// left returns how many pulls are left if the endpoint counts all that are not answered yet.
func (l *pullLimit) left() int64 { return max(0, l.Remaining-int64(len(l.flying))) }

// counts reports whether the limit may still be valid.
func (l *pullLimit) counts(now time.Time) bool {
	return !l.Said.IsZero() && now.Sub(l.Said) < l.window()
}

func (l *accountLimit) window() time.Duration { return time.Duration(l.Window) * time.Second }

// hasPullsAfter reports whether the registry has reported pulls left after a refusal, which ends that refusal.
func (l *pullLimit) hasPullsAfter(refused time.Time) bool {
	return !refused.IsZero() && l.Remaining > 0 && l.Said.After(refused)
}

// isRecent reports whether the registry is known to limit this account, even if the numbers are out of date.
func (l *accountLimit) isRecent(now time.Time) bool {
	return now.Sub(later(l.Said, l.Blocked)) < longestWindow
}

// isLimited reports whether the endpoint limits any account.
func (b *pulls) isLimited(now time.Time) bool {
	for _, l := range b.all {
		if l.isRecent(now) {
			return true
		}
	}
	for _, l := range b.reported {
		if l.isRecent(now) {
			return true
		}
	}
	return false
}

// overtaken stands in place of a pull's number for another request, such as a HEAD, during which a pull was answered.
const overtaken = ^uint64(0)

// note reads Docker Hub's headers: "ratelimit-limit: 100;w=21600", "ratelimit-remaining: 76", "docker-ratelimit-source:
// 192.0.2.7". number is the pull that was answered; 0: none. granted: it was successful. It reports whether the headers are there.
func (b *pulls) note(account string, number uint64, header http.Header, granted bool) (isLimited bool) {
	if l := b.all[account]; l != nil && granted {
		l.Refusals = 0
	}
	limit, window, ok := quantity(header.Get("Ratelimit-Limit"))
	if !ok {
		return false
	}
	remaining, _, ok := quantity(header.Get("Ratelimit-Remaining"))
	if !ok {
		return false
	}
	if window == 0 {
		window = defaultWindow
	}
	l, now := b.of(account), time.Now()
	delete(l.flying, number)
	// Answers overtake each other. One to a pull that was sent before the last report came may be older than that report:
	// then the lower number is right.
	old := number > 0 && number <= l.heard || number == 0 && len(l.flying) > 0 || number == overtaken
	l.bill.read(reading{now, remaining}, old && l.counts(now))
	if l.counts(now) && limit == l.Limit && old && remaining >= l.Remaining {
		remaining = l.Remaining
	} else {
		l.heard = l.last
	}
	l.Limit, l.Remaining, l.Window, l.Said, l.reported = limit, remaining, int64(window/time.Second), now, false
	l.Source = clean(header.Get("Docker-Ratelimit-Source"))
	l.spending.note(now, remaining)
	if remaining > 0 { // if this response is a refusal all the same, block follows
		l.Blocked = time.Time{}
	}
	return true
}

// quantity reads "100;w=21600".
func quantity(s string) (n int64, window time.Duration, ok bool) {
	first, more, _ := strings.Cut(s, ";")
	n, ok = number(strings.TrimSpace(first))
	for param := range strings.SplitSeq(more, ";") {
		if v, found := strings.CutPrefix(strings.TrimSpace(param), "w="); found {
			seconds, _ := number(v)
			window = min(time.Duration(min(seconds, 1e9))*time.Second, longestWindow)
		}
	}
	return n, window, ok && n < 1e9 // more is no limit, and would overflow
}

// block records that no pull is allowed until a time; zero: the endpoint did not say.
func (b *pulls) block(account string, until time.Time) time.Time {
	l := b.of(account)
	l.Refusals++
	if until.IsZero() {
		until = time.Now().Add(doubled(firstBlock, longBlock, l.Refusals))
	}
	l.Blocked, l.Refused = later(l.Blocked, until), time.Now()
	return l.Blocked
}
