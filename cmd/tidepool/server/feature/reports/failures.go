package reports

import (
	"context"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/config"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/shared"
	"github.com/tidepool-oci/tidepool/metrics"
)

// Failures is the document GET /api/v1/failures: the last requests of clients that failed, the newest first.
type Failures struct {
	Schema   int       `json:"schema"`
	Failures []Failure `json:"failures"`
	Silent   []string  `json:"silent,omitempty"` // members that did not answer
}

// Failure is a request of a client that was refused or failed.
type Failure struct {
	Time      time.Time `json:"time"`
	RequestID string    `json:"request_id"` // the X-Request-Id of the answer
	Method    string    `json:"method"`
	Image     string    `json:"image,omitempty"` // or the path, if no image was understood
	Kind      string    `json:"kind,omitempty"`  // manifest, blob, tags or referrers
	Status    int       `json:"status"`
	Reason    string    `json:"reason"` // what was asked of whom, and what came back
	Network   string    `json:"client_network"`
	Named     string    `json:"client_network_name,omitempty"` // by networks in the configuration
	UserAgent string    `json:"user_agent"`
	Seconds   float64   `json:"duration_s"`
	Member    string    `json:"member,omitempty"` // which has answered, if it is another one
}

const recentErrorsPath = "/recent-errors"

// maxFailures is a few hours of a busy server's failures, or half a megabyte.
const maxFailures = 1000

// failures has the last failed requests.
type failures struct {
	mu   sync.Mutex // guards what follows
	last []Failure
}

// add records a request if it failed. Two answers are a part of each push, and no failures: that a login is needed, and that a blob is
// not there yet.
func (f *failures) add(named config.Networks, x *feature.Use) {
	if x.Method == http.MethodPut && x.Status == http.StatusCreated && x.Ref.Kind == content.KindManifest {
		f.forgetProbes(x)
	}
	missing := x.Status == http.StatusNotFound && x.Method == http.MethodHead && x.Ref.Kind == content.KindBlob
	if x.Err == nil || missing || x.Status == http.StatusUnauthorized && !x.Login {
		return
	}
	one := Failure{
		Time: x.Began.UTC(), RequestID: x.ID, Method: x.Method, Status: x.Status, Reason: feature.Reason(x.Exchange),
		Network: metrics.Network(x.Client), UserAgent: feature.Shorten(x.UserAgent), Seconds: x.Took.Seconds(),
	}
	one.Named, _ = named.Of(x.Client)
	if x.Ref.Registry != "" {
		one.Image, one.Kind = x.Ref.String(), x.Ref.Kind.String()
	} else {
		one.Image = feature.Shorten(x.Request.URL.Path)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.last = append(f.last, one)
	f.last = f.last[max(0, len(f.last)-maxFailures):]
}

// forgetProbes removes the requests by which a client has found out that the manifest it has now pushed was not there yet.
func (f *failures) forgetProbes(push *feature.Use) {
	byTag, byDigest, network := push.Ref.String(), push.Ref.Registry+"/"+push.Ref.Repo+"@"+push.Digest, metrics.Network(push.Client)
	f.mu.Lock()
	defer f.mu.Unlock()
	f.last = slices.DeleteFunc(f.last, func(x Failure) bool {
		isOfPusher := x.Network == network && x.UserAgent == feature.Shorten(push.UserAgent)
		return x.Status == http.StatusNotFound && x.Method == http.MethodHead && isOfPusher && (x.Image == byTag || x.Image == byDigest)
	})
}

// report returns the failures, or only that of one request.
func (f *failures) report(req *http.Request) (Failures, error) {
	id := req.URL.Query().Get("request")
	return f.matching(func(one Failure) bool { return id == "" || one.RequestID == id }), nil
}

func (f *failures) matching(matches func(Failure) bool) Failures {
	f.mu.Lock()
	defer f.mu.Unlock()
	doc := Failures{Schema: feature.Schema, Failures: []Failure{}}
	for _, one := range slices.Backward(f.last) {
		if matches(one) {
			doc.Failures = append(doc.Failures, one)
		}
	}
	return doc
}

// isRecentError leaves out a client's own mistakes, such as a typo.
func isRecentError(f Failure) bool {
	return (f.Status >= http.StatusInternalServerError || f.Status == http.StatusTooManyRequests) && time.Since(f.Time) < 15*time.Minute
}

var _ feature.ClusterStatus = (*service)(nil)

func (s *service) StatusQuestions() shared.Questions {
	return shared.Questions{recentErrorsPath: struct{}{}}
}

// recentErrors returns those of all members. The status reveals what clients have requested only to readers who may see clients.
func (s *service) recentErrors(ctx context.Context) []Failure {
	doc := s.failures.matching(isRecentError)
	if s.IsAboutAll(ctx, feature.AllMembers) {
		others, silent := feature.StatusAnswers[Failures](ctx, recentErrorsPath)
		mergeFailures(&doc, others, silent)
	}
	for i, f := range doc.Failures {
		if registry, _, _ := strings.Cut(f.Image, "/"); !feature.MayShowClients(ctx) {
			doc.Failures[i].Image = registry + "/(hidden)"
			doc.Failures[i].Reason = http.StatusText(f.Status)
		}
	}
	return doc.Failures
}

func mergeFailures(doc *Failures, others map[string]Failures, silent []string) {
	doc.Silent = silent
	for member, other := range others {
		for _, f := range other.Failures {
			f.Member = member
			doc.Failures = append(doc.Failures, f)
		}
	}
	slices.SortStableFunc(doc.Failures, func(a, b Failure) int { return b.Time.Compare(a.Time) })
	doc.Failures = doc.Failures[:min(len(doc.Failures), maxFailures)]
}
