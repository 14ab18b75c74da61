package cli

import (
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/spf13/cobra"
)

func TestOnlyAServerNeedsAHomeDirectory(t *testing.T) {
	for _, name := range []string{"HOME", "XDG_CACHE_HOME", "XDG_DATA_HOME", "LocalAppData", "TIDEPOOL_SERVER"} {
		t.Setenv(name, "")
	}
	t.Setenv("TIDEPOOL_CONFIG", "../../../../deploy/package/config.yaml")
	if _, err := AdminFlags(new(cobra.Command))(); err != nil {
		t.Errorf("a client gets %v, want the admin listener", err)
	}
	if _, err := ConfigFlags(new(cobra.Command))(); err == nil || !strings.Contains(err.Error(), "--data") {
		t.Errorf("a server gets %v, want to be asked for --data", err)
	}
}

type slowServer struct{}

func (slowServer) RoundTrip(r *http.Request) (*http.Response, error) {
	time.Sleep(30 * time.Second)
	return &http.Response{StatusCode: http.StatusOK, Body: http.NoBody}, r.Context().Err()
}

func TestListingImagesMayBeSlow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client := AdminAt("http://admin.test")
		client.HTTP.Transport = slowServer{}
		if _, _, err := client.Ask(t.Context(), http.MethodGet, "/api/v1/images?search=", nil); err != nil {
			t.Errorf("got %v, want the list", err)
		}
	})
}
