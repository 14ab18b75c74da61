package scenario

import (
	"fmt"
	"io"
	"math"
	"net/http"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidepool-oci/tidepool/cache/imagename"
	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/activity"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// Each delay that is injected must show up in its own phase, and in no other.
func TestTimingsAttributeEachDelay(t *testing.T) {
	for name, c := range map[string]struct {
		file  string
		spoil func(*origintest.Origin)
		phase func(activity.Phases) float64
	}{
		"authentication": {"", func(o *origintest.Origin) {
			o.RequireToken(origintest.TokenServer{})
			o.When(origintest.Token).Delay(2 * time.Second)
		}, func(p activity.Phases) float64 { return p.Authentication }},
		"limit": {"upstreams: {docker.io: {requests: 1/s}}", func(*origintest.Origin) {}, func(p activity.Phases) float64 { return p.Limit }},
		"first byte": {"", func(o *origintest.Origin) { o.When(origintest.Blob).Delay(2 * time.Second) },
			func(p activity.Phases) float64 { return p.FirstByte }},
		"transfer": {"", func(o *origintest.Origin) { o.When(origintest.Blob).Pace(200_000) },
			func(p activity.Phases) float64 { return p.Transfer - p.Client }},
	} {
		bubble(t, name, func(t *testing.T) {
			o := origintest.New()
			img := o.PutImage(repo, "1", origintest.Spec{Layers: []origintest.Layer{{Size: 600_000, Form: origintest.Raw}}})
			c.spoil(o)
			w := inBubble(t, o, plan{file: c.file})
			began := time.Now()
			w.pulls("1", img)
			took, total, inPhase := time.Since(began).Seconds(), 0.0, 0.0
			synctest.Wait() // the last request is recorded after its response
			requests := docOf[activity.Timings](t, w, activity.TimingsPath+"?image=app").Requests
			for _, r := range requests {
				total, inPhase = total+r.Total(), inPhase+c.phase(r.Phases)
			}
			if took < 1 || math.Abs(total-took) > 0.01 || inPhase < 0.95*took {
				t.Errorf("the pull took %.2f s; the server accounts for %.2f s, %.2f s of them in this phase: %+v", took, total, inPhase, requests)
			}
		})
	}
}

func TestTimingsAttributeWaitingForAMember(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	o := origintest.New()
	o.PutImage(repo, "1", origintest.Spec{})
	all := membersOf(t, o, 2, "")
	asked := all[0]
	if asked.cluster.Owner(imagename.TagOf(appTag)) == asked.cluster.Name {
		asked = all[1]
	}
	const delay = 100 * time.Millisecond
	o.When().Delay(delay)
	asked.get(manifestPath("1")).is(t, http.StatusOK)
	for _, w := range all {
		var requests []activity.TimedRequest
		for deadline := time.Now().Add(time.Minute); len(requests) == 0 && time.Now().Before(deadline); { // recorded after the response
			requests = docOf[activity.Timings](t, w, activity.TimingsPath+"?image=app").Requests
		}
		if !slices.ContainsFunc(requests, func(r activity.TimedRequest) bool { return r.Member >= delay.Seconds() && r.FirstByte == 0 }) {
			t.Errorf("%s reports %+v, want %v spent waiting for the other member", w.cluster.Name, requests, delay)
		}
	}
}

func TestTimingsBlameASlowClientForMissesAndHits(t *testing.T) {
	bubble(t, "", func(t *testing.T) {
		o := origintest.New()
		layer := o.PutImage(repo, "1", origintest.Spec{Layers: []origintest.Layer{{Size: 8 << 20, Form: origintest.Raw}}}).Variants[0].Layers[0]
		w := inBubble(t, o, plan{})
		for _, kind := range []string{"miss", "hit"} {
			conn, err := w.plan.net.DialContext(t.Context(), "tcp", w.Addr.String())
			if err != nil {
				t.Fatal(err)
			}
			fmt.Fprintf(conn, "GET /v2/%s/blobs/%s HTTP/1.1\r\nHost: cache\r\nConnection: close\r\n\r\n", repo, layer.Digest)
			for range time.Tick(time.Second) {
				if _, err := io.CopyN(io.Discard, conn, 1<<20); err != nil {
					break
				}
			}
			_ = conn.Close()
			if r := docOf[activity.Timings](t, w, activity.TimingsPath+"?image=app").Requests[0]; r.Client < 2 || r.Client < 0.95*r.Total() {
				t.Errorf("%s: want the time spent waiting for the client, got %+v", kind, r)
			}
		}
	})
}
