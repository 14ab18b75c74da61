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

	"github.com/tidepool-oci/tidepool/cmd/tidepool/internal/sim/habits"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/internal/testenv"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
	"github.com/tidepool-oci/tidepool/proxy/upstream"
)

// A single server meets every habit. Clusters and chains add only their own timeouts, so they meet the slow ones unless the run is long.
func TestHabitsThatRealClientsCopeWith(t *testing.T) {
	manual, err := os.ReadFile("../../../../../docs/reference-behavior.md")
	must(t, err)
	_, exceptions, _ := strings.Cut(string(manual), "\n### Pulls that fail on purpose\n")
	exceptions, _, _ = strings.Cut(exceptions, "\n#")
	for _, h := range habits.All {
		clients, isRecorded := h.PulledBy()
		if !isRecorded {
			t.Errorf("%s has no verdicts: record them with TestRealClients in package habits", h.Name)
		}
		if h.Exception != "" && !strings.Contains(exceptions, "| "+h.Exception+" |") {
			t.Errorf("%s: docs/reference-behavior.md should list the exception %q", h.Name, h.Exception)
		}
		for _, topology := range topologies {
			if topology != "single" && !testenv.Long && (!h.IsSlow || testing.Short()) {
				continue
			}
			t.Run(h.Name+"/"+topology, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					switch err := pullDespite(t, h, topology); {
					case h.Exception != "" && err == nil:
						t.Errorf("the pull works, but the manual promises the safeguard %q", h.Exception)
					case h.Exception == "" && err != nil && habits.IsBinding(clients):
						t.Errorf("%v pull directly, so a pull through tidepool must work: %v", clients, err)
					}
				})
			})
		}
	}
}

// bench is tidepool with default settings in front of a registry with one habit.
type bench struct {
	registry *habits.Registry
	client   *http.Client
	servers  []*server
	seed     uint64
}

func newBench(t *testing.T, h habits.Habit, topology string) *bench {
	t.Cleanup(func() { time.Sleep(10 * time.Second) }) // TLS connections take a moment to close
	network := new(origintest.Net)
	internet := habits.InMemory(t, network)
	b := &bench{registry: internet.Add("hub", origintest.New(), h)}
	conf := upstream.Config{Endpoints: []string{"https://" + b.registry.Host}}
	if h.IsPrivate {
		conf.Credentials = []upstream.Credential{{Username: habits.User, Password: habits.Password}}
	}
	b.servers, _ = startTopology(t, topology, network, internet, conf)
	b.client = &http.Client{Transport: &http.Transport{DialContext: network.DialContext, ResponseHeaderTimeout: 30 * time.Second}}
	t.Cleanup(b.client.CloseIdleConnections)
	return b
}

func pullDespite(t *testing.T, h habits.Habit, topology string) error {
	b := newBench(t, h, topology)
	if err := b.pull(t.Context(), b.publish()); err != nil || h.Later == nil {
		return err
	}
	h.Later(b.registry)
	return b.pull(t.Context(), b.publish())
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

// pull makes the requests of containerd 2, which fetches all blobs at once.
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

// fetch gives up on a request after 30 seconds without a response, and makes it up to five times, but never again after an error status.
func (b *bench) fetch(ctx context.Context, method, path string, want origintest.Item) error {
	req, err := http.NewRequestWithContext(ctx, method, "http://member0/v2/team/app/"+path, nil)
	if err != nil {
		return err
	}
	req.Header.Set("User-Agent", "containerd/v2.1.4")
	res, err := b.client.Do(req)
	for tries := 1; os.IsTimeout(err) && tries < 5; tries++ {
		res, err = b.client.Do(req)
	}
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
