package scenario

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"text/tabwriter"
	"time"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// pullFailure is how a registry fails, and the most requests that one pull may then cause there. A connection that cannot be
// made counts as a request.
type pullFailure struct {
	name  string
	spoil func(*origintest.Rule)      // the answers
	dial  func(context.Context) error // or the connections
	of    origintest.Kind             // the requests whose answers are spoiled; "": all but those of the token server
	login func(*origintest.Origin)    // that it requires; nil: none

	always, once pullRequests // if each request fails, and if only the first does
}

// pullRequests are the requests for a manifest by its tag, and for a blob.
type pullRequests struct{ manifest, blob int }

func (r pullRequests) exceeds(most pullRequests) bool {
	return r.manifest > most.manifest || r.blob > most.blob
}

// TestRequestsOfFailingPulls has one pull from a registry that fails, in each way. Pauses between requests are random, so a
// number may be one higher than usual.
func TestRequestsOfFailingPulls(t *testing.T) {
	testenv.Slow(t)
	testenv.Extended(t)
	t.Parallel()
	basic := func(o *origintest.Origin) { o.RequireBasic() }
	token := func(o *origintest.Origin) { o.RequireToken(origintest.TokenServer{}) }
	refused := func(context.Context) error { return syscall.ECONNREFUSED }
	swallowed := func(ctx context.Context) error { <-ctx.Done(); return ctx.Err() }
	status := func(code int) func(*origintest.Rule) { return func(r *origintest.Rule) { r.Status(code) } }
	limit := func(seconds string) func(*origintest.Rule) {
		return func(r *origintest.Rule) { r.Status(429).Header("Retry-After", seconds) }
	}
	var table strings.Builder
	columns := tabwriter.NewWriter(&table, 0, 0, 2, ' ', 0)
	fmt.Fprintln(columns, "failure\tmanifest\tblob\tonce: manifest\tblob")
	for _, f := range []pullFailure{
		{name: "connection refused", dial: refused, always: pullRequests{1, 4}, once: pullRequests{1, 2}},
		{name: "connection not answered", dial: swallowed, always: pullRequests{1, 1}, once: pullRequests{1, 1}},
		// The request, its hedge and a probe, each perhaps with the start of a second one when the verdict falls.
		{name: "request not answered", spoil: func(r *origintest.Rule) { r.Hang() }, always: pullRequests{5, 5}, once: pullRequests{3, 3}},
		{name: "closed without an answer", spoil: func(r *origintest.Rule) { r.Drop() }, always: pullRequests{2, 4}, once: pullRequests{2, 2}},
		{name: "500", spoil: status(500), always: pullRequests{2, 4}, once: pullRequests{2, 2}},
		{name: "503", spoil: status(503), always: pullRequests{2, 4}, once: pullRequests{2, 2}},
		{name: "429", spoil: limit(""), always: pullRequests{4, 4}, once: pullRequests{2, 2}},
		{name: "429 for 1 s", spoil: limit("1"), always: pullRequests{12, 12}, once: pullRequests{2, 2}},
		{name: "429 for 60 s", spoil: limit("60"), always: pullRequests{1, 1}, once: pullRequests{1, 1}},
		{name: "401", spoil: func(r *origintest.Rule) { r.Unauthorized() }, always: pullRequests{3, 3}, once: pullRequests{3, 3}},
		{name: "401 to a login", spoil: func(r *origintest.Rule) { r.Unauthorized() }, login: basic, always: pullRequests{4, 4}, once: pullRequests{2, 2}},
		{name: "401 to a token", spoil: func(r *origintest.Rule) { r.Unauthorized() }, login: token, always: pullRequests{3, 3}, once: pullRequests{3, 3}},
		{name: "403", spoil: status(403), always: pullRequests{1, 1}, once: pullRequests{1, 1}},
		{name: "403 to a login", spoil: status(403), login: basic, always: pullRequests{5, 5}, once: pullRequests{3, 3}},
		{name: "403 to a token", spoil: status(403), login: token, always: pullRequests{5, 5}, once: pullRequests{4, 4}},
		{name: "wrong bytes", spoil: func(r *origintest.Rule) { r.Flip(5) }, always: pullRequests{1, 1}, once: pullRequests{1, 1}},
		{name: "cut after 100 bytes", spoil: func(r *origintest.Rule) { r.CutAt(100) }, always: pullRequests{2, 8}, once: pullRequests{2, 2}},
		{name: "cut after 100 KiB", spoil: func(r *origintest.Rule) { r.CutAt(100 << 10) }, always: pullRequests{1, 11}, once: pullRequests{1, 2}},
		{name: "404", spoil: status(404), always: pullRequests{1, 1}, once: pullRequests{1, 1}},
		{name: "404 to a login", spoil: status(404), login: token, always: pullRequests{3, 3}, once: pullRequests{4, 4}},
		{name: "web page", spoil: func(r *origintest.Rule) { r.HTML() }, always: pullRequests{1, 4}, once: pullRequests{1, 2}},
		// Probes succeed, so the request waits for five minutes, with a hedge and a probe every 30 seconds.
		{name: "no token: not answered", spoil: func(r *origintest.Rule) { r.Hang() }, of: origintest.Token, login: token,
			always: pullRequests{22, 22}, once: pullRequests{5, 5}},
		{name: "no token: 500", spoil: status(500), of: origintest.Token, login: token, always: pullRequests{4, 8}, once: pullRequests{5, 5}},
		{name: "no token: 429 for 1 s", spoil: limit("1"), of: origintest.Token, login: token, always: pullRequests{13, 13}, once: pullRequests{4, 4}},
		// Rejected credentials are followed by one anonymous attempt.
		{name: "no token: 401", spoil: status(401), of: origintest.Token, login: token, always: pullRequests{4, 4}, once: pullRequests{5, 5}},
		{name: "no token: 403", spoil: status(403), of: origintest.Token, login: token, always: pullRequests{4, 10}, once: pullRequests{5, 5}},
		{name: "storage: 500", spoil: status(500), of: origintest.CDN, always: pullRequests{1, 8}, once: pullRequests{1, 4}},
		{name: "storage: 403", spoil: status(403), of: origintest.CDN, always: pullRequests{1, 8}, once: pullRequests{1, 4}},
		{name: "storage: 429", spoil: limit(""), of: origintest.CDN, always: pullRequests{1, 4}, once: pullRequests{1, 4}},
		{name: "storage: cut after 100 KiB", spoil: func(r *origintest.Rule) { r.CutAt(100 << 10) }, of: origintest.CDN,
			always: pullRequests{1, 12}, once: pullRequests{1, 3}},
	} {
		var always, once pullRequests
		bubble(t, f.name, func(t *testing.T) {
			always = pullRequests{f.pull(t, true, false), f.pull(t, false, false)}
			once = pullRequests{f.pull(t, true, true), f.pull(t, false, true)}
		})
		fmt.Fprintf(columns, "%s\t%d\t%d\t%d\t%d\n", f.name, always.manifest, always.blob, once.manifest, once.blob)
		if always.exceeds(f.always) || once.exceeds(f.once) {
			t.Errorf("%s: %+v, once %+v; want %+v and %+v at the most", f.name, always, once, f.always, f.once)
		}
	}
	_ = columns.Flush() // it writes to memory
	t.Logf("requests of one pull:\n%s", &table)
}

// pull has a client pull from a registry that fails, and returns the requests that came there.
func (f pullFailure) pull(t *testing.T, manifest, once bool) int {
	o, n := origintest.New(), new(origintest.Net)
	o.PutImage(repo, "latest", origintest.Spec{})
	blob := o.PutBlob(repo, origintest.Synthetic(1, 1<<20))
	p := plan{net: n}
	if f.login != nil {
		f.login(o)
		o.Account("user", "secret")
		password := filepath.Join(t.TempDir(), "password")
		if err := os.WriteFile(password, []byte("secret"), 0o600); err != nil {
			t.Fatal(err)
		}
		p.registries, p.file = map[string]string{}, fmt.Sprintf("upstreams: {docker.io: {endpoints: ['http://hub.test'], cleartext_login: true, "+
			"credentials: [{username: user, password_file: '%s'}]}}", password)
	}
	var failed atomic.Int32
	if f.dial != nil {
		p.environment.Dial = func(ctx context.Context, network, addr string) (net.Conn, error) {
			if once && failed.Load() > 0 {
				return n.DialContext(ctx, network, addr)
			}
			failed.Add(1)
			return nil, &net.OpError{Op: "dial", Net: network, Err: f.dial(ctx)}
		}
	} else {
		r := o.When(origintest.Where(func(r *origintest.Request) bool { return r.Kind == f.of || f.of == "" && r.Kind != origintest.Token }))
		f.spoil(r)
		if once {
			r.Once()
		}
	}
	if f.of == origintest.CDN {
		origintest.ServeIn(t, n, "cdn.test:80", o)
		o.RedirectBlobs("http://cdn.test", time.Hour)
	}
	w := inBubble(t, o, p)
	defer w.close()
	path := blobPath(blob.Digest())
	if manifest {
		path = manifestPath("latest")
	}
	a := w.get(path)
	t.Logf("%v after %v", a, a.took.Round(time.Millisecond))
	return int(failed.Load()) + o.Count()
}

// TestClientLeavesFailingPull has two clients of one pull, whose first answer is cut. The first client leaves before that. The
// second must get everything, by one more request.
func TestClientLeavesFailingPull(t *testing.T) {
	for _, what := range []string{"manifest", "blob"} {
		bubble(t, what, func(t *testing.T) {
			o := origintest.New()
			img := o.PutImage(repo, "latest", origintest.Spec{})
			path, content := manifestPath("latest"), img.Top.Content
			if what == "blob" {
				content = o.PutBlob(repo, origintest.Synthetic(1, 1<<20))
				path = blobPath(content.Digest())
			}
			o.When().Once().Delay(2 * time.Second).CutAt(100)
			w := inBubble(t, o)
			ctx, leave := context.WithCancel(t.Context())
			var first sync.WaitGroup
			first.Go(func() {
				if res, err := w.ask(ctx, http.MethodGet, path); err == nil {
					_ = res.Body.Close()
					t.Error("the first client got an answer before it left")
				}
			})
			time.AfterFunc(time.Second, leave)
			time.Sleep(time.Millisecond)
			w.get(path).brings(t, content)
			first.Wait()
			if n := o.Count(); n != 2 {
				t.Errorf("%d requests, want 2", n)
			}
		})
	}
}
