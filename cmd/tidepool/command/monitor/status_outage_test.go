package monitor

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/health"
)

func TestStatusSaysWhatWouldSurviveAnOutage(t *testing.T) {
	var s health.Status
	if err := json.Unmarshal([]byte(`{"outage": {"in_use": 193, "safe": 187, "at_risk": [
		{"image": "docker.io/acme/model:3", "reason": "no room", "advice": "raise disk"}]}}`), &s); err != nil {
		t.Fatal(err)
	}
	var out strings.Builder
	if err := screen(&out, s, false); err != nil {
		t.Fatal(err)
	}
	got := strings.Join(strings.Fields(out.String()), " ")
	for _, want := range []string{"187 of 193 images in use would survive an outage", "docker.io/acme/model:3 no room raise disk", "and 5 more"} {
		if !strings.Contains(got, want) {
			t.Errorf("want %q in:\n%s", want, &out)
		}
	}
}
