package scenario

import (
	"net/http"
	"testing"

	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// withApps is the configuration of members with a registry of their own.
const withApps = "access: {open: true}\nupstreams: {" + apps + ": {type: hosted}}\n"

// TestDeleteAtOnlyMember checks that a member deletes pushed images while it is the only one.
func TestDeleteAtOnlyMember(t *testing.T) {
	t.Parallel()
	w := membersOf(t, origintest.New(), 1, withApps)[0]
	w.image(apps+"/app", "1", "a layer")
	w.send("DELETE", "/v2/"+apps+"/app/manifests/1", nil).is(t, http.StatusAccepted)
	w.has(apps+"/app/manifests/1", nil)
}
