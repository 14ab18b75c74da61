package pullsim

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/test/deployed"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/test/sim/habits"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// A single server meets every habit. Clusters and chains add only their own timeouts, so they meet the slow ones unless the run is long.
func TestHabitsThatRealClientsCopeWith(t *testing.T) {
	manual, err := os.ReadFile("../../../../../docs/reference/behavior.md")
	must(t, err)
	_, exceptions, _ := strings.Cut(string(manual), "\n### Pulls that fail on purpose\n")
	exceptions, _, _ = strings.Cut(exceptions, "\n#")
	for _, h := range habits.All {
		clients, isRecorded := h.PulledBy()
		if !isRecorded {
			t.Errorf("%s has no verdicts: record them with TestRealClients in package habits", h.Name)
		}
		if h.Exception != "" && !strings.Contains(exceptions, "| "+h.Exception+" |") {
			t.Errorf("%s: docs/reference/behavior.md should list the exception %q", h.Name, h.Exception)
		}
		for _, topology := range topologies {
			if topology != "single" && !testenv.Long && (!h.IsSlow || testing.Short()) {
				continue
			}
			if !h.ExceedsHeaderTimeout {
				t.Run(h.Name+"/"+topology, func(t *testing.T) { checkHabit(t, h, topology, currentContainerd, clients) })
			}
			if h.ExceedsHeaderTimeout || h.IsSlow && testenv.Long {
				t.Run(h.Name+"/"+topology+"/old", func(t *testing.T) { checkHabit(t, h, topology, oldContainerd, clients) })
			}
		}
	}
}

func checkHabit(t *testing.T, h habits.Habit, topology string, model containerdModel, directClients []string) {
	testenv.ExtendedUnless(t, topology == "single" || h.Name == "slow-everything")
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t, h, topology)
		b.model = model
		switch err := b.pullDespite(t.Context(), h); {
		case h.Exception != "" && err == nil:
			t.Errorf("the pull works, but the manual promises the safeguard %q", h.Exception)
		case h.Exception == "" && err != nil && habits.IsBinding(directClients):
			t.Errorf("%v pull directly, so a pull through tidepool must work: %v", directClients, err)
		}
	})
}

// containerdModel is what differs between versions of containerd. Package test/containerd runs the habits against the real, current one.
type containerdModel struct {
	agent         string
	headerTimeout time.Duration // 0: none
}

var (
	currentContainerd = containerdModel{agent: "containerd/v2.4.3", headerTimeout: 30 * time.Second}
	oldContainerd     = containerdModel{agent: "containerd/v1.6.20"} // the version that the verdicts were recorded with
)

// bench is tidepool with default settings in front of a registry with one habit.
type bench struct {
	*site
	registry *habits.Registry
	model    containerdModel
	seed     uint64
}

// newBench starts the servers, after any changes to them.
func newBench(t *testing.T, h habits.Habit, topology string, changes ...func(*deployed.Instance)) *bench {
	b := &bench{site: newSite(t), model: currentContainerd}
	b.registry = b.internet.Add("hub", origintest.New(), h)
	b.configure(topology, b.upstreamFor(b.registry, h.IsPrivate), false)
	for _, change := range changes {
		change(b.servers[0])
	}
	b.start()
	return b
}

func (b *bench) pullDespite(ctx context.Context, h habits.Habit) error {
	if err := b.pull(ctx, b.publish()); err != nil || h.Later == nil {
		return err
	}
	h.Later(b.registry)
	return b.pull(ctx, b.publish())
}

type published struct {
	tag string
	*origintest.Image
}

func (b *bench) publish() published {
	b.seed++
	tag := fmt.Sprint("v", b.seed)
	return published{tag, b.registry.Publish("team/app", tag, b.seed)}
}

// pull makes the requests of containerd, which fetches all blobs at once.
func (b *bench) pull(ctx context.Context, m published) error {
	if err := b.fetch(ctx, http.MethodHead, "manifests/"+m.tag, m.Top); err != nil {
		return err
	}
	if err := b.fetch(ctx, http.MethodGet, "manifests/"+m.Top.Digest.String(), m.Top); err != nil {
		return err
	}
	errs := make([]error, len(m.Blobs))
	var all sync.WaitGroup
	for i, blob := range m.Blobs {
		all.Go(func() { errs[i] = b.fetch(ctx, http.MethodGet, "blobs/"+blob.Digest.String(), blob) })
	}
	all.Wait()
	return errors.Join(errs...)
}

// request makes up to five attempts while the status is 408 or 429, without a pause. It does not retry after a header timeout, although
// containerd's code seems to: that error is also a context.DeadlineExceeded, which the code excludes. It does not retry after a 5xx either,
// because containerd does so only at its last host, which is normally the registry itself.
func (b *bench) request(ctx context.Context, method, path string) (*http.Response, error) {
	const maxAttempts = 5
	req, err := http.NewRequestWithContext(ctx, method, b.servers[0].URL()+"/v2/team/app/"+path, nil)
	if err != nil {
		return nil, err
	}
	req.Header.Set("User-Agent", b.model.agent)
	transport := &http.Transport{DialContext: b.DialFrom("10.1.0.1"), ResponseHeaderTimeout: b.model.headerTimeout, DisableKeepAlives: true}
	for attempt := 1; ; attempt++ {
		res, err := transport.RoundTrip(req)
		isRetried := err == nil && (res.StatusCode == http.StatusRequestTimeout || res.StatusCode == http.StatusTooManyRequests)
		if !isRetried || attempt == maxAttempts {
			return res, err
		}
		_ = res.Body.Close()
	}
}

// fetch requests an object, and compares the response with it.
func (b *bench) fetch(ctx context.Context, method, path string, want origintest.Item) error {
	res, err := b.request(ctx, method, path)
	if err != nil {
		return err
	}
	defer res.Body.Close()
	switch {
	case res.StatusCode != http.StatusOK:
		text, _ := io.ReadAll(res.Body)
		return fmt.Errorf("%s %s: %s %s", method, path, res.Status, text)
	case method == http.MethodGet:
		return want.Content.Compare(res.Body, 0, -1)
	case res.Header.Get("Docker-Content-Digest") != want.Digest.String():
		return fmt.Errorf("%s is %s, want %s", path, res.Header.Get("Docker-Content-Digest"), want.Digest)
	}
	return nil
}
