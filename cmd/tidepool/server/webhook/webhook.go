// Package webhook sends events to URLs, as CloudEvents 1.0 in JSON (https://cloudevents.io).
package webhook

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache/base/retry"
	"github.com/tidepool-oci/tidepool/cache/base/textfile"
)

// Event is something that has happened.
type Event struct {
	Type    string // as image.pushed
	Subject string // what it is about, as docker.io/library/alpine:3
	Data    map[string]any
	Time    time.Time
}

// Target is a URL that gets events.
type Target struct {
	URL       string
	TokenFile string   // has a bearer token; it is read again for each event
	Types     []string // of the events; none: all
}

// typePrefix makes the types unique among those of all programs, as the specification asks.
const typePrefix = "com.github.tidepool-oci."

const (
	// maxQueue limits the events that wait for a target. Further ones are dropped.
	maxQueue = 1000
	// timeout limits one attempt.
	timeout = 10 * time.Second
)

// pauses are the times between attempts. After the last one, the event is dropped.
var pauses = []time.Duration{time.Second, 5 * time.Second, 30 * time.Second, 2 * time.Minute, 10 * time.Minute}

// Sender sends events. Create it with New. A nil Sender sends none.
type Sender struct {
	source string
	client *http.Client
	log    *zap.Logger
	queues []queue
}

type queue struct {
	Target
	events  chan Event
	full    *sync.Once             // so that the log has one line for it
	failure *atomic.Pointer[error] // of the last attempt; nil: it has succeeded
}

// New returns a sender; source is the name of this server. With no targets it returns nil.
func New(source string, targets []Target, transport http.RoundTripper, log *zap.Logger) *Sender {
	if len(targets) == 0 {
		return nil
	}
	s := &Sender{source: "/tidepool/" + source, log: log, client: NewClient(transport)}
	for _, t := range targets {
		s.queues = append(s.queues, queue{t, make(chan Event, maxQueue), new(sync.Once), new(atomic.Pointer[error])})
	}
	return s
}

// NewClient returns a client for Post. It follows no redirects, because the token is for one host.
func NewClient(transport http.RoundTripper) *http.Client {
	return &http.Client{Transport: transport, Timeout: timeout,
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
}

// Send queues an event. It never waits.
func (s *Sender) Send(e Event) {
	if s == nil {
		return
	}
	for _, q := range s.queues {
		if len(q.Types) > 0 && !slices.Contains(q.Types, e.Type) {
			continue
		}
		select {
		case q.events <- e:
		default:
			q.full.Do(func() {
				s.log.Warn("a webhook does not keep up: events are dropped", q.logField(), zap.Int("queued", maxQueue))
			})
		}
	}
}

// Run sends the queued events until ctx ends.
func (s *Sender) Run(ctx context.Context) {
	if s == nil {
		return
	}
	var all sync.WaitGroup
	for _, q := range s.queues {
		all.Go(func() {
			for {
				select {
				case <-ctx.Done():
					return
				case e := <-q.events:
					s.deliver(ctx, q, e)
				}
			}
		})
	}
	all.Wait()
}

// Failures returns why the last attempt failed for each target, in their order; nil for one that works. The errors leave out the URL, which
// may contain a secret.
func (s *Sender) Failures() []error {
	if s == nil {
		return nil
	}
	all := make([]error, len(s.queues))
	for i, q := range s.queues {
		if failure := q.failure.Load(); failure != nil {
			all[i] = *failure
		}
	}
	return all
}

// logField identifies the target by its scheme and host, because the rest of a webhook's URL often is its secret.
func (q queue) logField() zap.Field {
	u, err := url.Parse(q.URL)
	if err != nil {
		return zap.Skip()
	}
	return zap.String("url", u.Scheme+"://"+u.Host)
}

// deliver sends an event, again if that fails.
func (s *Sender) deliver(ctx context.Context, t queue, e Event) {
	body, err := json.Marshal(map[string]any{
		"specversion": "1.0", "id": rand.Text(), "source": s.source, "type": typePrefix + e.Type, "subject": e.Subject,
		"time": e.Time.UTC().Format(time.RFC3339Nano), "datacontenttype": "application/json", "data": e.Data,
	})
	if err == nil {
		for range retry.After(ctx, slices.Values(pauses)) {
			if err = post(ctx, s.client, t.URL, t.TokenFile, "application/cloudevents+json; charset=utf-8", body); err == nil {
				t.failure.Store(nil)
				return
			}
			if failure := err; ctx.Err() == nil && t.failure.Swap(&failure) == nil {
				s.log.Warn("cannot deliver events to a webhook: retrying", t.logField(), zap.Error(err))
			}
		}
	}
	if ctx.Err() != nil {
		return
	}
	s.log.Warn("an event was not delivered", t.logField(), zap.String("type", e.Type), zap.String("subject", e.Subject), zap.Error(err))
}

// withoutURL removes the URL from the error of a request, because its path is often the receiver's secret.
func withoutURL(err error) error {
	if withURL, ok := errors.AsType[*url.Error](err); ok {
		return withURL.Err
	}
	return err
}

// post is Post for a sender that only needs to know whether it has succeeded.
func post(ctx context.Context, client *http.Client, url, tokenFile, contentType string, body []byte) error {
	res, err := Post(ctx, client, url, tokenFile, contentType, body)
	if err != nil {
		return err
	}
	if err := res.Body.Close(); err != nil {
		return err
	}
	if res.StatusCode >= http.StatusMultipleChoices {
		return fmt.Errorf("it answered %s", res.Status)
	}
	return nil
}

// Post sends a document to a URL, with the bearer token in tokenFile if that is not empty. Its errors do not contain the URL.
func Post(ctx context.Context, client *http.Client, url, tokenFile, contentType string, body []byte) (*http.Response, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, url, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	req.Header.Set("Content-Type", contentType)
	if tokenFile != "" {
		token, err := textfile.ReadSecret(tokenFile)
		if err != nil {
			return nil, err
		}
		req.Header.Set("Authorization", "Bearer "+strings.TrimSpace(string(token)))
	}
	res, err := client.Do(req)
	return res, withoutURL(err)
}
