package scenario

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

func TestMetricsTellEndpointsOnOneHostApart(t *testing.T) {
	bubble(t, "", func(t *testing.T) {
		w := inBubble(t, origintest.New(), plan{file: `upstreams: {corp.test: {endpoints: [
  "http://harbor.test/v2/first", "http://harbor.test/v2/second/", "http://harbor.test", "http://alone.test/v2/project"]}}`})
		a := w.admin("/metrics")
		a.is(t, http.StatusOK)
		for _, label := range []string{"http://harbor.test/v2/first", "http://harbor.test/v2/second", "http://harbor.test", "http://alone.test"} {
			want := fmt.Sprintf(`tidepool_upstream_endpoint_up{endpoint=%q,upstream="corp.test"} 1`, label)
			if !strings.Contains(string(a.body), want) {
				t.Errorf("want the sample %s", want)
			}
		}
	})
}
