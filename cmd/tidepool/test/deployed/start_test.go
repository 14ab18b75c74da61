package deployed

import (
	"errors"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/server"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// slowFeature delays the start of all other features, as a slow disk would.
type slowFeature struct {
	feature.Base
	err error
}

func (f slowFeature) Start() error {
	time.Sleep(10 * time.Second)
	return f.err
}

func TestOverdueBackgroundRequestsWaitUntilTheServerHasStarted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newMixedSite(t, 1, func(m *Instance) { m.Settings.In("access")["pull_private"] = "anyone" })
		m, r := s.Members[0], s.repos[0]
		delayStart := func(err error) {
			m.Hook.Features = []feature.New{func(*feature.Host, *feature.Wiring) (feature.Feature, error) { return slowFeature{err: err}, nil }}
		}
		s.pullAnonymously(r.name, r.images[0], http.StatusOK)
		s.Stop(m)
		time.Sleep(24 * time.Hour)
		delete(m.Settings.In("access"), "pull_private")
		s.Hub.Forget()

		failure := errors.New("a feature cannot start")
		delayStart(failure)
		if _, err := server.Start(t.Context(), s.load(m), zap.NewNop(), m.Environment); !errors.Is(err, failure) {
			t.Fatalf("got %v, want %v", err, failure)
		}
		if n := s.Hub.Count(); n > 0 {
			t.Errorf("a server that did not start has sent %d requests, want none", n)
		}

		delayStart(nil)
		s.Start(m)
		time.Sleep(5 * time.Second)
		if s.Hub.Count(origintest.Manifest, origintest.Where(func(r *origintest.Request) bool { return r.Status == http.StatusOK })) == 0 {
			t.Error("the repository was not confirmed after the start")
		}
	})
}
