package transfer

import (
	"encoding/json"
	"testing"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/airgap/bundle"
)

func TestVerifyNoticesWhatABackupLacks(t *testing.T) {
	exported := content.Sum([]byte("exported"))
	catalog := `{"manifests": [{"digest": "` + exported.String() + `"}, {"digest": "` + content.Sum([]byte("denied")).String() + `"}]}`
	for backup, want := range map[string]int{catalog: 1, "false": 0, "": 0} {
		l := bundle.List{Backup: json.RawMessage(backup), Contents: []bundle.Object{{Digest: exported}}}
		if got := missingFromBackup(l); got != want {
			t.Errorf("with the catalog %q, %d manifests are missing, want %d", backup, got, want)
		}
	}
}
