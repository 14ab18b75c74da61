package scenario

import (
	"net/http"
	"testing"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

func TestPushesAreRetriedWhenOneMemberIsFull(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	const app = "apps.test/app"
	for rank, role := range []string{"holder", "replica"} {
		t.Run(role, func(t *testing.T) {
			disks := map[string]*diskFS{}
			withDisk := func(h *feature.Host, w *feature.Wiring) (feature.Feature, error) {
				disks[h.Config.Cluster.Name] = new(diskFS)
				w.Cache.FS = disks[h.Config.Cluster.Name]
				return feature.Base{}, nil
			}
			all := membersOf(t, origintest.New(), 3, "access: {open: true}\nupstreams: {apps.test: {type: hosted}}", withDisk)
			all[0].image(app, "1", "first")
			session := all[0].begin(app)
			disks[all[0].cluster.Claims.Order(content.Ref{Registry: "apps.test", Repo: "app", Kind: content.KindManifest})[rank]].full.Store(true)
			answers := []answered{all[0].send(http.MethodPatch, session, []byte("under way")), all[1].manifest(app, "2", manifestOf(nil, []byte("first")))}
			for _, w := range all {
				layer := []byte(w.cluster.Name)
				answers = append(answers, w.send(http.MethodPost, "/v2/"+app+"/blobs/uploads/?digest="+content.Sum(layer).String(), layer))
			}
			for n, a := range answers {
				if a.status >= 300 && a.status != http.StatusTooManyRequests {
					t.Errorf("request %d: got %v, want 429 or success", n, a)
				}
			}
		})
	}
}
