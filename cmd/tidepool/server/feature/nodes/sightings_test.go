package nodes

import (
	"net/http"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/proxy"
)

func TestRepeatedPullsNeitherAllocateNorReachTheList(t *testing.T) {
	s := &service{} // without lists, so that using one would panic
	x := proxy.Exchange{Began: time.Now(), Ref: content.Ref{Kind: content.KindManifest}, Status: http.StatusOK,
		Request: &http.Request{Header: http.Header{header: {"node-1"}}}}
	s.recent.isNew(sighting{kind: pulled, subject: "node-1"}, x.Began)
	if n := testing.AllocsPerRun(10, func() { s.observe(x) }); n > 0 {
		t.Errorf("a pull costs %v allocations, want none", n)
	}
}
