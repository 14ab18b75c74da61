package quota

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"maps"
	"slices"
	"time"

	"github.com/tidepool-oci/tidepool/cache/base/merge"
	"github.com/tidepool-oci/tidepool/proxy/internal/fair"
)

// The next process and the other members of a cluster learn the limits too, so that one refusal is enough for all of them.

// maxSharedBlock is how long another member's report can hold pulls back. It is the longest window in common use.
const maxSharedBlock = 6 * time.Hour

// reportKey identifies a limit that another member has reported: the Hash of the account, and what the registry counts for it.
type reportKey struct{ hash, source string }

// Hash replaces an account's name in files and messages. All members compute the same one, so it is part of those formats.
func (q *Quota) Hash(account string) string {
	sum := sha256.Sum256([]byte("tidepool limit\x00" + q.policy.Registry + "\x00" + q.endpoint + "\x00" + account))
	return hex.EncodeToString(sum[:16])
}

// Snapshot returns what this process has learned first-hand, for Restore.
func (q *Quota) Snapshot() (records []Record) {
	q.eachFirstHand(func(r Record, _ *account) { records = append(records, r) })
	return records
}

// Reports returns the same for the Merge of other members.
func (q *Quota) Reports() (reports []Record) {
	q.eachFirstHand(func(r Record, a *account) {
		if a.isRelayed {
			r = Record{Blocked: r.Blocked, Refused: r.Refused}
		}
		r.Account = q.Hash(a.Account)
		r.Refusals = 0
		reports = append(reports, r)
	})
	return reports
}

// eachFirstHand visits the accounts that the registry has blocked or reported on, in order. Their records count the pulls in flight as spent.
func (q *Quota) eachFirstHand(visit func(Record, *account)) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, a := range q.configuredAccounts() {
		hasOwnFigures := !a.isRelayed && !a.Observed.IsZero()
		if !hasOwnFigures && a.Blocked.IsZero() {
			continue
		}
		r := a.Record
		r.Remaining = a.available()
		r.Observed = r.Observed.UTC()
		r.Blocked = r.Blocked.UTC()
		r.Refused = r.Refused.UTC()
		visit(r, a)
	}
}

// configuredAccounts returns the accounts by name, without those of callers. q.mu must be held.
func (q *Quota) configuredAccounts() (accounts []*account) {
	for _, name := range slices.Sorted(maps.Keys(q.accounts)) {
		if !isCaller(name) {
			accounts = append(accounts, q.accounts[name])
		}
	}
	return accounts
}

// Restore continues from one record of a Snapshot, but blocks the account for at most maxBlock.
func (q *Quota) Restore(r Record, maxBlock time.Duration) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.account(r.Account).Record = r.clamped(time.Now(), maxBlock)
}

// Merge records another member's report. If it is about one of the given accounts, Status shows that even before its first request.
func (q *Quota) Merge(report Record, accounts []string) {
	q.mu.Lock()
	defer q.mu.Unlock()
	report = report.clamped(time.Now(), maxSharedBlock)
	key := reportKey{report.Account, report.Source}
	if previous, ok := q.reports[key]; ok {
		report = combine(previous, report)
	}
	q.reports = merge.Keep(q.reports, MaxRecords, key, report)
	for _, name := range accounts {
		if q.Hash(name) == key.hash {
			q.account(name)
		}
	}
}

// combine returns the newer figures of two reports, with the block that lasts longer unless the newer report has a later refusal.
func combine(older, newer Record) Record {
	if older.Observed.After(newer.Observed) {
		return combine(newer, older)
	}
	if older.Blocked.After(newer.Blocked) && !older.Refused.Before(newer.Refused) {
		newer.Blocked = older.Blocked
		newer.Refused = cmp.Or(older.Refused, older.Observed)
	}
	return newer
}

// applyReports updates an account with newer figures from other members, and returns the block that they have met, if any. A limit that
// counts by address applies only to members that may have the same address. This process may learn its own address after a report has
// arrived, which is why reports are applied at each use. q.mu must be held.
func (q *Quota) applyReports(a *account, now time.Time) (blockedUntil time.Time, source string) {
	if len(q.reports) == 0 || isCaller(a.Account) {
		return time.Time{}, ""
	}
	ownSource := a.Source
	if a.isRelayed {
		ownSource = ""
	}
	hash := q.Hash(a.Account)
	var block Record
	for _, report := range q.reports {
		if report.Account != hash || areDifferent(ownSource, report.Source) {
			continue
		}
		if report.Observed.After(a.Observed) {
			a.Limit = report.Limit
			a.Remaining = report.Remaining
			a.Window = report.Window
			a.Observed = report.Observed
			a.Source = cmp.Or(report.Source, ownSource)
			a.isRelayed = true
		}
		if now.Before(report.Blocked) && report.Blocked.After(block.Blocked) {
			block = report
		}
	}
	if a.isRelayed && a.hasPullsAfter(a.Refused) {
		a.Blocked = time.Time{}
	}
	if a.hasPullsAfter(cmp.Or(block.Refused, block.Observed)) { // old saved records have no time of refusal
		return time.Time{}, ""
	}
	return block.Blocked, cmp.Or(block.Source, ownSource)
}

// areDifferent reports whether two sources are both known, and count separately.
func areDifferent(a, b string) bool { return a != "" && b != "" && a != b }

// Ledger says who has spent one account's pulls. Its JSON is part of a stored format, and of the messages between members.
type Ledger struct {
	Account string       `json:"account"`          // its Hash
	Source  string       `json:"source,omitempty"` // members with another address have a limit of their own
	Entries []fair.Entry `json:"entries"`
}

// Ledgers returns what was spent through this process since a time. For the zero time, it includes what other members have reported.
func (q *Quota) Ledgers(since time.Time) (ledgers []Ledger) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, hash := range slices.Sorted(maps.Keys(q.ledgers)) {
		if entries := q.ledgers[hash].News(since); len(entries) > 0 {
			ledgers = append(ledgers, Ledger{hash, q.sourceOf(hash), entries})
		}
	}
	return ledgers
}

// MergeLedger adds the entries of another process. It returns those that it did not have, including those of another source.
func (q *Quota) MergeLedger(other Ledger) (news []fair.Entry) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if areDifferent(q.sourceOf(other.Account), other.Source) {
		return other.Entries
	}
	if news = q.ledger(other.Account).Merge(other.Entries, time.Now()); len(news) > 0 {
		for _, a := range q.accounts {
			a.bill.debtor = nil // The counter's next drop is that member's.
		}
	}
	return news
}

// sourceOf returns what the registry counts for an account, if it has told this process. q.mu must be held.
func (q *Quota) sourceOf(hash string) string {
	for name, a := range q.accounts {
		if !a.isRelayed && !isCaller(name) && q.Hash(name) == hash {
			return a.Source
		}
	}
	return ""
}
