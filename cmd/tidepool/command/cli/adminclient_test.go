package cli

import (
	"bytes"
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/spf13/cobra"

	"github.com/tidepool-oci/tidepool/cache/base/system"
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
	if err := system.Sleep(r.Context(), 30*time.Second); err != nil {
		return nil, err
	}
	return &http.Response{StatusCode: http.StatusOK, Body: io.NopCloser(bytes.NewReader(make([]byte, MaxResponse+1)))}, nil
}

func TestListsMayBeSlowAndLong(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client := AdminAt("http://admin.test")
		client.HTTP.Transport = slowServer{}
		for path, isList := range map[string]bool{"/api/v1/images?search=": true, "/api/v1/pins": true, "/api/v1/recalls": true, "/livez": false} {
			if _, _, err := client.Ask(t.Context(), http.MethodGet, path, nil); (err == nil) != isList {
				t.Errorf("%s: got the error %v; want only lists to succeed", path, err)
			}
		}
	})
}
