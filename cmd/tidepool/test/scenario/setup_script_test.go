package scenario

import (
	"net/http"
	"strings"
	"testing"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/about"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// TestSetupWithoutTLS checks that no script comes from a server that anybody could take the place of, and that a shell can do no harm
// with the answer.
func TestSetupWithoutTLS(t *testing.T) {
	bubble(t, "", func(t *testing.T) {
		w := inBubble(t, origintest.New())
		for _, client := range []string{"containerd", "$(reboot)"} {
			a := w.get("/setup/" + client)
			a.is(t, http.StatusForbidden)
			if text := string(a.body); !strings.HasPrefix(text, "# ") || strings.Count(strings.TrimSpace(text), "\n") > 0 || strings.Contains(text, "reboot") {
				t.Errorf("%s: %q", client, text)
			}
		}
		if doc := docOf[about.SetupLines](t, w, "/api/v1/setup"); len(doc.Lines) > 0 || !strings.Contains(doc.Why, "TLS") {
			t.Errorf("%+v", doc)
		}
	})
}
