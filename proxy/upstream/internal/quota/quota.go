// Package quota tracks pull rate limits such as Docker Hub's. They count the manifests that an account or an address fetches in a window of
// several hours, and the registry reports how many are left.
//
// A request that counts as a pull needs a reservation, so that concurrent requests can spend neither the reserve nor other clients'
// shares. The response then updates what is known about the limit, and shows whether the reservation was spent.
package quota

import (
	"cmp"
	"errors"
	"strings"
	"sync"
	"time"

	"github.com/tidepool-oci/tidepool/cache/base/merge"
	"github.com/tidepool-oci/tidepool/cache/base/system"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/proxy/internal/fair"
	"github.com/tidepool-oci/tidepool/proxy/upstream/internal/share"
	"github.com/tidepool-oci/tidepool/proxy/upstream/internal/timing"
)

// Quota has the pull rate limits of one endpoint, by account. An account is a username, or "" for anonymous requests.
type Quota struct {
	endpoint   string // its URL
	policy     *share.Policy
	onSpending func()

	mu       sync.Mutex
	accounts map[string]*account
	ledgers  map[string]*fair.Ledger // who has spent the pulls in the whole cluster, by the Hash of the account
	reports  map[reportKey]Record    // from other members
	answered uint64                  // how many pulls have had a response
}

const (
	// CallerPrefix marks the accounts that clients bring themselves. Their limits are neither divided, shown, saved nor shared. No username
	// begins with it, because usernames are printable.
	CallerPrefix = "\x00"

	// MaxRecords limits the accounts in a file, and those that other members can report. The configured accounts seldom change.
	MaxRecords = 64

	maxAccounts = 1024 // including those of callers
)

// New returns the quota of the endpoint at a URL. onSpending is called when a ledger has changed, and must not call the Quota.
func New(endpoint string, policy *share.Policy, onSpending func()) *Quota {
	return &Quota{endpoint: endpoint, policy: policy, onSpending: onSpending}
}

func isCaller(name string) bool { return strings.HasPrefix(name, CallerPrefix) }

// Pull describes a request that counts against the limit.
type Pull struct {
	Account string
	Label   string // the account's name in errors
	Repo    string

	Client       fair.Client // who has caused it
	IsOptional   bool        // the cache has another answer, or no client is waiting
	IsRoutine    bool        // it is a revalidation or the like, so a refusal at the reserve is no client's fault
	IsInspection bool        // the client wants the manifest only if it costs no pull
	IsUnmetered  bool        // it will probably cost this account nothing, so it is never refused
}

// ErrWouldCost refuses an inspection.
var ErrWouldCost = errors.New("it is not stored here, and fetching it would cost a pull")

// Ticket connects a request to the quota, from before it is sent until Release.
type Ticket struct {
	quota          *Quota
	account        string
	answeredBefore uint64 // Quota.answered when it was issued

	// The remaining fields are set only for a reservation.
	sequence  uint64
	client    fair.Client
	ledger    *fair.Ledger
	isCharged bool // the registry has counted the pull
}

// Track returns the ticket for a request that is not a pull. Its response may still report the limit.
func (q *Quota) Track(account string) *Ticket {
	q.mu.Lock()
	defer q.mu.Unlock()
	return &Ticket{quota: q, account: account, answeredBefore: q.answered}
}

// Reserve sets one pull aside. The error is ErrWouldCost or a *content.LimitedError.
func (q *Quota) Reserve(pull Pull) (*Ticket, error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	a := q.account(pull.Account)
	if err := q.check(a, pull, time.Now()); err != nil {
		return nil, err
	}
	a.lastSent++
	a.inFlight[a.lastSent] = true
	t := &Ticket{quota: q, account: pull.Account, sequence: a.lastSent, client: pull.Client, ledger: q.ledgerOf(a)}
	t.ledger.Hold(t.client)
	return t, nil
}

// check returns why a pull may not be sent.
func (q *Quota) check(a *account, pull Pull, now time.Time) error {
	sharedBlock, sharedSource := q.applyReports(a, now)
	blocked := func(source string, until time.Time) error {
		return &content.LimitedError{Registry: q.policy.Registry, Of: content.LimitOnPulls, Whose: cmp.Or(source, pull.Label), Until: until}
	}
	switch {
	case pull.IsUnmetered, a.exemptions.byRepo[pull.Repo]:
		return nil
	case pull.IsInspection && a.isKnown(now):
		return ErrWouldCost
	case sharedBlock.After(a.Blocked):
		return blocked(sharedSource, sharedBlock)
	case now.Before(a.Blocked):
		return blocked(a.Source, a.Blocked)
	case !a.isCurrent(now):
		return nil
	case a.Remaining == 0 && len(a.inFlight) == 0 && !pull.IsOptional: // Only the registry's own refusal says when its window ends.
		return nil
	}
	return q.checkShare(a, pull, now)
}

func (q *Quota) checkShare(a *account, pull Pull, now time.Time) error {
	demand := q.policy.Demand(pull.Client, now)
	if isCaller(a.Account) {
		demand = fair.Demand{Class: fair.Background}
	}
	demand.IsOptional = pull.IsOptional
	verdict := q.ledgerOf(a).Judge(demand, q.divisible(a), now)
	isBlameless := pull.IsOptional && (demand.Class == fair.Ordinary || pull.IsRoutine)
	switch {
	case verdict.Rule == fair.Granted:
		return nil
	case verdict.Rule == fair.AtReserve && isBlameless:
		return &content.LimitedError{Registry: q.policy.Registry, Of: content.LimitOnPulls, Whose: cmp.Or(a.Source, pull.Label),
			Detail: "the rest of the pull rate limit is kept for clients' pulls of images that are not stored here (reserve)"}
	}
	return q.policy.Refuse(demand.Client, verdict, content.LimitOnPulls, int(a.Limit))
}

// Release ends a request. mayHaveCounted says that it had no response, or a server error, so that the registry may have counted it unseen.
func (t *Ticket) Release(mayHaveCounted bool) {
	if !t.isReservation() {
		return
	}
	q := t.quota
	q.mu.Lock()
	defer q.mu.Unlock()
	t.ledger.Release(t.client)
	a := q.account(t.account)
	if a.inFlight[t.sequence] && mayHaveCounted {
		a.Remaining = max(0, a.Remaining-1)
	}
	delete(a.inFlight, t.sequence)
	if t.isCharged {
		t.ledger.Record(t.client, a.Observed, a.window())
		q.onSpending()
	}
}

func (t *Ticket) isReservation() bool { return t.sequence > 0 }

// Block records that the registry has refused an account's pull. It returns when pulls may resume, which is retryAfter unless that is zero,
// and whether the previous pull was granted.
func (q *Quota) Block(account string, retryAfter time.Time) (until time.Time, isFirst bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	a := q.account(account)
	now := time.Now()
	if !a.isCurrent(now) { // A registry that reports no figures omits them for every repository, so that shows no exemption.
		a.exemptions = exemptions{headsOmitLimit: true}
	}
	a.Refusals++
	a.resumesAt = retryAfter
	if retryAfter.IsZero() {
		retryAfter = now.Add(timing.Long.After(a.Refusals))
	}
	a.Blocked = system.Later(a.Blocked, retryAfter)
	a.Refused = now
	return a.Blocked, a.Refusals == 1
}

// MayBeExempt reports whether a HEAD request could show that the limit does not apply to a repository.
func (q *Quota) MayBeExempt(account, repo string) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.account(account).exemptions.isUndecided(repo)
}

// Forget drops what is known about an account that is no longer used.
func (q *Quota) Forget(account string) {
	q.mu.Lock()
	defer q.mu.Unlock()
	delete(q.accounts, account)
}

// account returns the state of an account, which it creates if necessary. q.mu must be held, as for the methods below.
func (q *Quota) account(name string) *account {
	if q.accounts[name] == nil {
		q.accounts = merge.Keep(q.accounts, maxAccounts, name, &account{Account: name, inFlight: map[uint64]bool{}})
	}
	return q.accounts[name]
}

// ledgerOf returns who has spent an account's pulls. A caller's own limit is not divided, so its ledger is always empty.
func (q *Quota) ledgerOf(a *account) *fair.Ledger {
	if isCaller(a.Account) {
		return new(fair.Ledger)
	}
	return q.ledger(q.Hash(a.Account))
}

func (q *Quota) ledger(hash string) *fair.Ledger {
	if q.ledgers[hash] == nil {
		q.ledgers = merge.Keep(q.ledgers, MaxRecords, hash, new(fair.Ledger))
	}
	return q.ledgers[hash]
}

// divisible returns an account's limit as package fair takes it.
func (q *Quota) divisible(a *account) fair.Limit {
	limit := fair.Limit{
		Size: int(a.Limit), Used: int(max(0, a.Limit-a.Remaining)), AsOf: a.Observed, Window: a.window(), Reserve: q.policy.Reserve, Lends: true,
	}
	if !isCaller(a.Account) {
		limit.Shares = q.policy.Shares
	}
	return limit
}
