package sim

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// HostedRegistry is the registry to which Clients push. The tags of its repositories below releases/ must be immutable.
const HostedRegistry = "apps.corp"

// Target is a member that clients ask.
type Target interface {
	Name() string
	// Answer serves a request. It returns false if the answer is not whole, or the member has ended.
	Answer(w http.ResponseWriter, r *http.Request) bool
}

// Clients push, pull and delete images at the members of a cluster, simulated or real, and check that all answers are those of one registry.
type Clients struct {
	targets func() []Target
	repos   []*repository
	began   time.Time
	resting atomic.Bool // Run sends nothing

	mu     sync.Mutex // guards the next fields, and the last ones of repos
	result PushResult
	event  time.Duration // when Event was called
	log    strings.Builder
}

// NewClients returns clients for some repositories with immutable tags, and some with others. Their names end with suffix. targets returns
// the members that take requests at the moment.
func NewClients(immutable, mutable int, suffix string, targets func() []Target) *Clients {
	c := &Clients{targets: targets, began: time.Now()}
	for i := range immutable + mutable {
		r := &repository{name: fmt.Sprintf("app%d-%s", i, suffix), immutable: i < immutable}
		if r.immutable {
			r.name = "releases/" + r.name
		}
		c.repos = append(c.repos, r)
	}
	return c
}

// PushResult is how it went.
type PushResult struct {
	Faults      []string // wrong answers; none: all is well
	Log         string   // what happened, and when
	Requests    int
	Refused     int           // requests that got 429 or 503
	LastRefusal time.Duration // from the event to the last request that was refused
	Longest     time.Duration // that a client has waited for an answer
}

// Event notes that something begins to happen to the cluster.
func (c *Clients) Event() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.event = time.Since(c.began)
}

// Result checks all answers so far. No request may be under way.
func (c *Clients) Result() PushResult {
	result := c.result
	result.Faults, result.Log = slices.Clone(result.Faults), c.log.String()
	for _, r := range c.repos {
		if requests := explain(r.history); requests != "" {
			result.Faults = append(result.Faults, fmt.Sprintf("no order of requests explains the answers in %s; the last one is the first "+
				"that is wrong:%s", r.name, requests))
		}
	}
	return result
}

func (c *Clients) fail(format string, args ...any) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.result.Faults = append(c.result.Faults, fmt.Sprintf("after %v: ", time.Since(c.began).Round(time.Millisecond))+fmt.Sprintf(format, args...))
}

// repository is what clients know of one. Clients.mu guards its last fields.
type repository struct {
	name      string
	immutable bool

	images   int    // how many were made
	uploaded uint64 // the images whose layer was acknowledged, a bit for each
	history  []porcupine.Operation
}

func (r *repository) layer(image int) []byte {
	return bytes.Repeat(fmt.Appendf(nil, "layer %d of %s\n", image, r.name), 50)
}

func (r *repository) manifest(image int) []byte {
	layer := r.layer(image)
	return fmt.Appendf(nil, `{"schemaVersion":2,"mediaType":%q,"layers":[{"mediaType":"text/plain","digest":%q,"size":%d}]}`, manifestType,
		content.Sum(layer), len(layer))
}

// request returns q as a client sends it.
func (q question) request(ctx context.Context) *http.Request {
	manifest, layer := q.repo.manifest(q.image), q.repo.layer(q.image)
	method, path, body := http.MethodGet, fmt.Sprintf("manifests/t%d", q.tag), []byte(nil)
	switch q.action {
	case pushTag, pushIfAbsent, pushIfMatch:
		method, body = http.MethodPut, manifest
	case deleteTag:
		method = http.MethodDelete
	case deleteDigest:
		method, path = http.MethodDelete, "manifests/"+content.Sum(manifest).String()
	case pullDigest:
		path = "manifests/" + content.Sum(manifest).String()
	case listTags:
		path = "tags/list"
	case pushLayer:
		method, path, body = http.MethodPost, "blobs/uploads/?digest="+content.Sum(layer).String(), layer
	case pullLayer:
		path = "blobs/" + content.Sum(layer).String()
	}
	r := httptest.NewRequestWithContext(ctx, method, "http://tidepool/v2/"+HostedRegistry+"/"+q.repo.name+"/"+path, bytes.NewReader(body))
	r.Header.Set("Content-Type", manifestType)
	switch q.action {
	case pushIfAbsent:
		r.Header.Set("If-None-Match", "*")
	case pushIfMatch:
		r.Header.Set("If-Match", `"`+content.Sum(q.repo.manifest(q.over)).String()+`"`)
	}
	return r
}

// Run is one client that sends random requests with random pauses up to a length, until stop is closed.
func (c *Clients) Run(random *rand.Rand, pause time.Duration, stop <-chan struct{}) {
	for {
		select {
		case <-stop:
			return
		case <-time.After(time.Duration(random.Int64N(int64(pause)))):
			if c.resting.Load() {
				continue
			}
			c.askAnything(random, action(random.IntN(int(actions))))
		}
	}
}

// askAnything sends a request of one kind about a random tag and a recent image.
func (c *Clients) askAnything(random *rand.Rand, what action) {
	q := question{action: what, repo: c.repos[random.IntN(len(c.repos))], tag: random.IntN(tagsPerRepo)}
	images := c.images(q.repo, what == pushLayer)
	q.image, q.over = max(1, images-random.IntN(3)), max(1, images-random.IntN(3))
	c.ask(random, q)
}

// images returns how many images a repository has, after one more is made if that is wanted.
func (c *Clients) images(r *repository, more bool) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	if more || r.images == 0 {
		r.images = min(r.images+1, maxImages-1) // the last one is for withManyTags
	}
	return r.images
}

func (c *Clients) isUploaded(q question) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return q.repo.uploaded&(1<<q.image) != 0
}

// ask sends a request to a random member, after the layer that it needs. It returns the status; 0: there was no answer.
func (c *Clients) ask(random *rand.Rand, q question) (status int) {
	members := c.targets()
	if len(members) == 0 {
		return 0
	}
	to := members[random.IntN(len(members))]
	if q.action <= pushIfMatch && !c.isUploaded(q) {
		if status := c.send(to, question{action: pushLayer, repo: q.repo, image: q.image}); status != http.StatusCreated {
			return status
		}
	}
	return c.send(to, q)
}

// PushAll pushes a new image to each tag. It returns the number of requests that were refused or not answered.
func (c *Clients) PushAll(random *rand.Rand) (unanswered int) {
	for _, repo := range c.repos {
		for tag := range tagsPerRepo {
			if !isAnswer(c.ask(random, question{action: pushTag, repo: repo, tag: tag, image: c.images(repo, true)})) {
				unanswered++
			}
		}
	}
	return unanswered
}

// PullAll asks for each list, tag, image and layer. It returns the number of requests that were refused or not answered.
func (c *Clients) PullAll(random *rand.Rand) (unanswered int) {
	for _, repo := range c.repos {
		questions := []question{{action: listTags, repo: repo}}
		for tag := range tagsPerRepo {
			questions = append(questions, question{action: pullTag, repo: repo, tag: tag})
		}
		for image := range c.images(repo, false) {
			questions = append(questions, question{action: pullDigest, repo: repo, image: image + 1},
				question{action: pullLayer, repo: repo, image: image + 1})
		}
		for _, q := range questions {
			if !isAnswer(c.ask(random, q)) {
				unanswered++
			}
		}
	}
	return unanswered
}

func isAnswer(status int) bool {
	return status != 0 && status != http.StatusTooManyRequests && status != http.StatusServiceUnavailable
}

// clientTimeout is how long clients wait for an answer.
const clientTimeout = 30 * time.Second

// send has a member answer a request, records the answer and returns its status; 0: the member has ended before it answered.
func (c *Clients) send(to Target, q question) (status int) {
	ctx, cancel := context.WithTimeout(context.Background(), clientTimeout)
	defer cancel()
	uploaded, w, began := c.isUploaded(q), httptest.NewRecorder(), time.Since(c.began)
	if !to.Answer(w, q.request(ctx)) {
		w.Code = 0
	}
	full := w.Code == http.StatusForbidden && strings.Contains(w.Body.String(), "disk")
	a, refused := reply{status: w.Code, member: to.Name()}, w.Code != 0 && !isAnswer(w.Code) || full
	if waited := time.Since(c.began) - began; waited > longestWait && w.Code != 0 {
		c.fail("%v in %s has waited for %v at %s", q.action, q.repo.name, waited.Round(time.Second), a.member)
	}
	switch {
	case full: // it must have had no effect
	case w.Code == 0 || refused:
		if refused && (w.Header().Get("Retry-After") == "" || !strings.Contains(w.Body.String(), "member")) {
			c.fail("%s refuses %v in %s without the reason or the time: %s", a.member, q.action, q.repo.name, w.Body)
		}
		a.unknown = q.changes() && (w.Code == 0 || c.mayHaveChanged(w))
	case w.Code >= http.StatusInternalServerError || w.Code == http.StatusBadRequest || q.action == pullLayer && uploaded && w.Code != http.StatusOK:
		c.fail("%s answers %v of image %d in %s with %d: %s", a.member, q.action, q.image, q.repo.name, w.Code, w.Body)
		a.unknown, a.status = q.changes(), 0
	case w.Code == http.StatusOK:
		c.readAnswer(q, &a, w.Body.Bytes())
	}
	// A member that cannot ask the others serves the digests on its disk, even if they were deleted since, and says so.
	unconfirmed := q.action == pullDigest && w.Header().Get("Warning") != ""
	c.record(q, a, began, refused, a.unknown || isAnswer(a.status) && !unconfirmed && !full)
	return w.Code
}

// mayHaveChanged reports whether a rejection says that its result is unknown.
func (c *Clients) mayHaveChanged(w *httptest.ResponseRecorder) bool {
	return strings.Contains(w.Body.String(), "not known whether")
}

// readAnswer puts into a what the body of a pull says.
func (c *Clients) readAnswer(q question, a *reply, body []byte) {
	right := false
	switch q.action {
	case listTags:
		var list struct{ Tags []string }
		right = json.Unmarshal(body, &list) == nil
		for _, tag := range list.Tags {
			if tag[0] == 't' { // the model has no others
				a.tags |= 1 << (tag[1] - '0')
			}
		}
	case pullLayer:
		right = bytes.Equal(body, q.repo.layer(q.image))
	case pullDigest:
		right = bytes.Equal(body, q.repo.manifest(q.image))
	case pullTag:
		for a.image < maxImages && !right {
			a.image++
			right = bytes.Equal(body, q.repo.manifest(a.image))
		}
	}
	if !right {
		c.fail("%s answers %v in %s with other bytes: %.200s", a.member, q.action, q.repo.name, body)
	}
}

// record counts a request. If it is to be checked, it becomes a part of its repository's history.
func (c *Clients) record(q question, a reply, began time.Duration, refused, checked bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	now, counts := time.Since(c.began), &c.result
	counts.Requests++
	if refused {
		fmt.Fprintf(&c.log, "%12v  %s refuses %v in %s\n", began.Round(time.Microsecond), a.member, q.action, q.repo.name)
		counts.Refused++
		counts.LastRefusal = began - c.event
	}
	if a.status != 0 {
		counts.Longest = max(counts.Longest, now-began)
	}
	switch {
	case q.action == pushLayer && a.status == http.StatusCreated:
		q.repo.uploaded |= 1 << q.image
	case q.action != pushLayer && q.action != pullLayer && checked:
		o := porcupine.Operation{Input: q, Output: a, Call: int64(began), Return: int64(now)}
		if a.unknown {
			o.Return = never
		}
		q.repo.history = append(q.repo.history, o)
	}
}
