package twinsim

import (
	"flag"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/crypto/bcrypt"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/test/deployed"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/test/sim/habits"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

const (
	userName, userPassword = "ann", "the password of ann"

	requestsUntilBan = 100 // in a minute
	requestLimit     = "90/m"

	pullLimit, pullWindow = 1000, 6 * time.Hour // No history needs as many pulls.
	sourceAddress         = "192.0.2.7"
)

// The private repositories. The account may pull both.
var privateRepos = []string{habits.User + "/secret", "partner/secret"}

func (m image) isPrivate() bool { return slices.Contains(privateRepos, m.repo) }

// accountWorld is a world whose only upstream is a public registry, under its real host names. Its servers have the default access rules.
type accountWorld struct {
	*world
	accountSetup
	isTwin      bool
	began       time.Time // the times of events count from it
	clients     sync.WaitGroup
	endIncident func()
	deleted     sync.Map // the names of repositories
}

// accountRecord is what has happened in one run.
type accountRecord struct {
	outcomes []outcome // of each event; nil unless it is a step
	requests requestCounts
}

// requestCounts are the requests that the registry has received, apart from its CDN.
type requestCounts struct{ all, tokens, pulls, anonymousPulls int }

func (c requestCounts) String() string {
	return fmt.Sprintf("%d requests (%d for tokens, %d manifest downloads, %d of them anonymous)", c.all, c.tokens, c.pulls, c.anonymousPulls)
}

// play starts each event at its time, however long the earlier ones take.
func (h *accountHistory) play(t *testing.T, isTwin bool) *accountRecord {
	w := newAccountWorld(t, h.setup, isTwin)
	for _, m := range h.images {
		w.publish(m)
	}
	r := &accountRecord{outcomes: make([]outcome, len(h.events))}
	w.began = time.Now()
	for i, e := range h.events {
		time.Sleep(time.Until(w.began.Add(e.at)))
		if e.change != nil {
			e.change(w)
			continue
		}
		w.clients.Go(func() { r.outcomes[i] = w.perform(e.step) })
	}
	w.clients.Wait()
	r.requests = w.countRequests()
	if *logsRequests {
		w.logRequests()
	}
	return r
}

// awaitClients puts the later events off until no step is waiting any more for something that has hung.
func (w *accountWorld) awaitClients() {
	before := time.Now()
	w.clients.Wait()
	w.began = w.began.Add(time.Since(before))
}

func newAccountWorld(t *testing.T, s accountSetup, isTwin bool) *accountWorld {
	w := &accountWorld{world: newEmptyWorld(t, &history{setup: s.setup}), accountSetup: s, isTwin: isTwin}
	w.Timing = deployed.RareChores
	w.FixMembership()
	w.startRegistries()
	w.deploy()
	return w
}

func (w *accountWorld) startRegistries() {
	start := func(k habits.WellKnown) *registry {
		r := newRegistry(w.internet.AddWellKnown(k, origintest.New(), habits.All[0]), k.TokenHost, k.CDNHost)
		r.Private(privateRepos...)
		w.endpoints[k.Name] = append(w.endpoints[k.Name], r)
		return r
	}
	own := start(w.wellKnown)
	w.setAccount(habits.Password)
	if w.wellKnown == habits.GHCR { // It denies the token, where Docker Hub issues one without the permission.
		own.When(origintest.Token, origintest.Anonymous, origintest.Where(w.isForHiddenRepo)).Status(http.StatusForbidden)
	} else {
		own.RateLimit(pullLimit, pullWindow, sourceAddress)
	}
	if w.bans {
		own.Ban(requestsUntilBan, time.Minute, time.Minute)
	}
	if w.mirror != noMirror {
		start(habits.GoogleMirror).Behave(origintest.Manners{Hides: true})
	}
}

func (w *accountWorld) isForHiddenRepo(token *origintest.Request) bool {
	query, _ := url.ParseQuery(token.Query) // A malformed query has no scope.
	repo := strings.TrimSuffix(strings.TrimPrefix(query.Get("scope"), "repository:"), ":pull")
	_, isDeleted := w.deleted.Load(repo)
	return isDeleted || slices.Contains(privateRepos, repo)
}

// ownRegistry returns the registry itself, as opposed to its mirror.
func (w *world) ownRegistry() *registry { return w.endpoints[w.upstream()][0] }

func (w *world) setAccount(password string) {
	w.ownRegistry().Account(habits.User, password, privateRepos...)
}

// deleteRepository makes Docker Hub deny a repository to everyone. GHCR tells the account that it is missing. A mirror keeps its copy.
func (w *accountWorld) deleteRepository(repo string) {
	w.deleted.Store(repo, true)
	w.ownRegistry().Private(repo)
	if w.wellKnown == habits.GHCR {
		w.ownRegistry().When(origintest.Repo(repo), usesAccount).Status(http.StatusNotFound)
	}
}

var usesAccount = origintest.Where(func(r *origintest.Request) bool { return !origintest.Anonymous(r) })

func (w *accountWorld) deploy() {
	size := 1
	if w.topology == cluster {
		size = clusterSize
	}
	for number := range size {
		w.exits = append(w.exits, w.newExit(number+1))
	}
	if w.losesDisk {
		w.exits[0].Environment.FS = &w.volume
	}
	w.entries = w.exits
	w.servers = w.exits
	switch w.topology {
	case cluster:
		w.Cluster(w.exits...)
	case site:
		w.entries = []*instance{w.newServer(2, settings{"endpoints": w.exits[0].URL() + "/v2/" + w.upstream()})}
		w.entries[0].Environment.Dial = w.dialFrom("10.2.0.1")
		w.servers = slices.Concat(w.exits, w.entries)
	}
	if !w.getsAccountLater {
		w.configureAccount()
	}
	w.Start(w.servers...)
	w.t.Cleanup(func() { w.Stop(w.servers...) })
}

// newServer configures a server that other hosts can reach, because one on loopback trusts its clients.
func (w *accountWorld) newServer(number int, upstream settings) *instance {
	s := w.NewInstance(number)
	s.Settings["listen"] = fmt.Sprint("10.0.0.", number, ":5000")
	s.Settings["default_upstream"] = w.upstream()
	s.Settings["upstreams"] = settings{w.upstream(): upstream}
	s.Settings["tags"] = []settings{{"match": w.upstream() + "/" + keptRepo + ":*", "on_delete": "keep"}}
	return s
}

func (w *accountWorld) newExit(number int) *instance {
	upstream := settings{"ca_file": w.internet.CAFile}
	own, mirror := "https://"+w.wellKnown.Host, "https://"+habits.GoogleMirror.Host
	switch w.mirror {
	case mirrorLast:
		upstream["endpoints"] = []string{own, mirror}
	case mirrorFirst:
		upstream["endpoints"] = []string{mirror, own}
	}
	if w.limitsRequests {
		upstream["requests"] = requestLimit
	}
	s := w.newServer(number, upstream)
	if w.hasBucket {
		s.Settings["bucket"] = w.bucketSettings()
	}
	if w.hasUsers {
		hash, err := bcrypt.GenerateFromPassword([]byte(userPassword), bcrypt.MinCost)
		w.Must(err)
		s.Settings.In("access")["htpasswd"] = w.SecretFile("users", fmt.Sprintf("%s:%s\n", userName, hash))
	}
	return s
}

// configureAccount makes the only difference between the two runs.
func (w *accountWorld) configureAccount() {
	if !w.isTwin {
		return
	}
	account := settings{"username": habits.User, "password_file": w.SecretFile("password", habits.Password)}
	if w.mirror != noMirror {
		account["endpoint"] = w.wellKnown.Host
	}
	for _, s := range w.exits {
		s.Settings.In("upstreams", w.upstream())["credentials"] = []settings{account}
	}
}

// perform sends users to the servers with the account, because a site has no users of its own.
func (w *accountWorld) perform(s step) outcome {
	client := w.newSession(s)
	defer client.close()
	if s.isUser || s.operation == warm {
		client.server = w.exits[s.entry%len(w.exits)]
	}
	return client.attemptAndRetry()
}

var logsRequests = flag.Bool("account.requests", false, "log the registry's requests in the runs with and without an account")

// logRequests gives the times as the events have them, which holds from the last wait for clients on.
func (w *accountWorld) logRequests() {
	for _, r := range w.ownRegistry().Requests() {
		w.t.Logf("%v twin=%t account=%t %s %.70s %.70s: %d", r.Time.Sub(w.began).Round(time.Millisecond), w.isTwin, usesAccount(&r), r.Method, r.Path,
			r.Query, r.Status)
	}
}

func (w *accountWorld) countRequests() requestCounts {
	own := w.ownRegistry()
	isServed := origintest.Where(func(r *origintest.Request) bool { return r.Status == http.StatusOK })
	return requestCounts{
		all:            own.Count() - own.Count(origintest.CDN),
		tokens:         own.Count(origintest.Token),
		pulls:          own.Count(origintest.Manifest, origintest.GET, isServed),
		anonymousPulls: own.Count(origintest.Manifest, origintest.GET, isServed, origintest.Anonymous),
	}
}
