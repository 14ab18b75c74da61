package twinsim

import (
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/test/sim/habits"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// incident is a failure that both runs have in the same way.
type incident struct {
	name  string
	begin func(*world) (end func())

	stopsTokens bool          // there are no new anonymous tokens, but earlier ones still work
	backoff     time.Duration // how much longer than usual a server may take to notice the end
	fault       fault         // zero unless a component fails
}

// sparesAccount reports whether only anonymous requests fail.
func (i *incident) sparesAccount() bool { return slices.Contains(anonymousIncidents, i) }

const longestBackoff = 15 * time.Minute // after a 429 without Retry-After, or rejected credentials

var (
	// hasAnonymousToken excludes the request for a challenge, which the account needs too.
	hasAnonymousToken = origintest.Where(func(r *origintest.Request) bool { return r.Authorized() && origintest.Anonymous(r) })

	anonymousTokens = []origintest.Match{origintest.Token, origintest.Anonymous}
)

// onRegistry returns the beginning of an incident at the registry's own hosts. A mirror keeps working.
func onRegistry(spoil func(*origintest.Rule), matches ...origintest.Match) func(*world) func() {
	return func(w *world) func() {
		rule := w.ownRegistry().When(matches...)
		spoil(rule)
		return rule.End
	}
}

func respond(status int) func(*origintest.Rule) { return func(r *origintest.Rule) { r.Status(status) } }

func blockPage(r *origintest.Rule) {
	r.Status(http.StatusForbidden).Header("Content-Type", "text/html")
}

func throttle(r *origintest.Rule) { r.Status(http.StatusTooManyRequests).Header("Retry-After", "30") }

var anonymousIncidents = []*incident{
	{name: "anonymous tokens get 401", stopsTokens: true, begin: onRegistry(respond(http.StatusUnauthorized), anonymousTokens...)},
	{name: "anonymous tokens get 503", stopsTokens: true, begin: onRegistry(respond(http.StatusServiceUnavailable), anonymousTokens...)},
	{name: "anonymous tokens get a block page", stopsTokens: true, begin: onRegistry(blockPage, anonymousTokens...)},
	{name: "anonymous tokens get 429", stopsTokens: true, begin: onRegistry(throttle, anonymousTokens...)},
	{name: "anonymous requests get 503", begin: onRegistry(respond(http.StatusServiceUnavailable), hasAnonymousToken)},
	{name: "anonymous requests get 429", backoff: longestBackoff, begin: onRegistry(respond(http.StatusTooManyRequests), hasAnonymousToken)},
	{name: "the address has no anonymous pulls left", backoff: longestBackoff, begin: spendAnonymousPulls},
}

// spendAnonymousPulls does what a neighbor behind the same address may do. Even HEAD requests then get 429.
func spendAnonymousPulls(w *world) (end func()) {
	own := w.ownRegistry()
	own.Meter(origintest.Metering{RejectsHeads: true, PerAccount: true})
	own.RateLimit(pullLimit, pullWindow, sourceAddress)
	own.Spend("", pullLimit)
	return func() { own.RateLimit(pullLimit, pullWindow, sourceAddress) }
}

var generalIncidents = []*incident{
	{name: "all tokens get 401", stopsTokens: true, backoff: longestBackoff, begin: onRegistry(respond(http.StatusUnauthorized), origintest.Token)},
	{name: "all tokens get a block page", stopsTokens: true, backoff: longestBackoff, begin: onRegistry(blockPage, origintest.Token)},
	{name: "everything gets 401", backoff: longestBackoff, begin: onRegistry(func(r *origintest.Rule) { r.Unauthorized() })},
	{name: "everything gets 404", begin: onRegistry(respond(http.StatusNotFound))},
	{name: "everything gets 429", begin: onRegistry(throttle)},
	{name: "responses take six seconds", begin: onRegistry(func(r *origintest.Rule) { r.Delay(6 * time.Second) })},
	{name: "the account's password is revoked", backoff: longestBackoff, begin: revokePassword},
}

func revokePassword(w *world) (end func()) {
	w.setAccount("another")
	return func() { w.setAccount(habits.Password) }
}

// componentIncidents returns each way in which the components can fail or hang.
func componentIncidents(failing []*component) (all []*incident) {
	for _, c := range failing {
		for _, how := range slices.Concat([]manner{failsPromptly}, c.hangs) {
			f := fault{component: c, hang: how}
			all = append(all, &incident{name: fmt.Sprint("the ", c.name, " ", how), fault: f, stopsTokens: c == tokenServer, begin: f.begin})
		}
	}
	return all
}

func (f fault) begin(w *world) (end func()) {
	f.registry = w.upstream()
	w.fault = f
	return f.fail(w, f.hang)
}
