package scenario

import (
	"bytes"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/health"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// fillingDisk is a server or a cluster with a budget of 8 MiB, in which every member stores every pushed image.
type fillingDisk struct {
	*fleet
	manifests [][]byte
}

const fillingRepo = apps + "/app"

// onFillingDisk runs a test on one server and on a cluster, after some images of 1 MiB were pushed.
func onFillingDisk(t *testing.T, name string, images int, test func(*testing.T, fillingDisk)) {
	t.Helper()
	for _, members := range []int{1, 3} {
		bubble(t, fmt.Sprintf("%s/%d members", name, members), func(t *testing.T) {
			d := fillingDisk{fleet: startFleet(t, origintest.New(), members, fleetSetup{disk: "8MiB", replicas: members})}
			for i := range images {
				d.manifests = append(d.manifests, d.members[0].image(fillingRepo, fmt.Sprint(i), strings.Repeat(fmt.Sprint(i), 1<<20)))
			}
			d.wantRejections(false)
			test(t, d)
		})
	}
}

// isRejected uploads a layer that must not fit. Like Docker and crane, it may leave out the layer's length.
func (d fillingDisk) isRejected(repo string, size int, hasLength bool) {
	d.t.Helper()
	layer := bytes.Repeat([]byte("x"), size)
	var body any = stream{bytes.NewReader(layer)}
	if hasLength {
		body = layer
	}
	w := d.members[len(d.members)-1]
	w.send(http.MethodPut, w.begin(repo)+"?digest="+content.Sum(layer).String(), body).refuses(d.t, http.StatusForbidden, "DENIED")
}

func (d fillingDisk) wantRejections(want bool) {
	d.t.Helper()
	time.Sleep(time.Minute)
	for i, w := range d.members {
		w.admin("/healthz").is(d.t, http.StatusOK)
		problems := docOf[health.Status](d.t, w, "/api/v1/status").Problems
		at := slices.IndexFunc(problems, func(p health.Problem) bool { return p.Level == health.Critical })
		if at >= 0 != want {
			d.t.Fatalf("member %d: want a critical problem: %t, got %+v", i, want, problems)
		}
		if want && !(strings.Contains(problems[at].Remedy, "tidepool delete") && strings.Contains(problems[at].Remedy, "retention")) {
			d.t.Errorf("want a remedy that names tidepool delete and retention, got %+v", problems[at])
		}
	}
}

func TestRejectedPushesAreCritical(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	onFillingDisk(t, "until one succeeds", 7, func(t *testing.T, d fillingDisk) {
		d.isRejected(fillingRepo, 2<<20, false)
		d.members[0].blob(fillingRepo, []byte("another layer of the rejected image"))
		d.wantRejections(true)
		d.members[0].image(fillingRepo, "small", "a small layer")
		d.wantRejections(false)
	})
	onFillingDisk(t, "until there is room", 7, func(t *testing.T, d fillingDisk) {
		d.isRejected(fillingRepo, 5<<19, true)
		for _, manifest := range d.manifests[:2] { // the first deletion is not enough
			d.wantRejections(true)
			d.members[0].send(http.MethodDelete, "/v2/"+fillingRepo+"/manifests/"+content.Sum(manifest).String(), nil).is(t, http.StatusAccepted)
		}
		d.wantRejections(false)
	})
}

func TestPushThatCouldNeverFitIsNotCritical(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	onFillingDisk(t, "a layer with a length", 7, func(_ *testing.T, d fillingDisk) {
		d.isRejected(fillingRepo, 9<<20, true)
		d.wantRejections(false)
	})
	onFillingDisk(t, "a layer without a length", 1, func(_ *testing.T, d fillingDisk) {
		d.isRejected(fillingRepo, 9<<20, false)
		d.wantRejections(false)
	})
	onFillingDisk(t, "several layers", 1, func(_ *testing.T, d fillingDisk) {
		for _, fill := range []string{"a", "b"} {
			d.members[0].blob(fillingRepo, bytes.Repeat([]byte(fill), 3<<20))
		}
		d.isRejected(fillingRepo, 3<<20, true)
		d.wantRejections(false)
		d.members[0].blob(apps+"/other", bytes.Repeat([]byte("c"), 3<<20)) // what that push has left behind keeps nobody out
		d.wantRejections(false)
	})
}

func TestAdviceOnADiskFullOfPushedImagesIsNotToUnpin(t *testing.T) {
	testenv.Slow(t)
	bubble(t, "", func(t *testing.T) {
		w := startFleet(t, origintest.New(), 1, fleetSetup{disk: "8MiB"}).members[0]
		w.image(fillingRepo, "1", strings.Repeat("x", 15<<19))
		got := fmt.Sprint(docOf[health.Status](t, w, "/api/v1/status").Problems)
		if !strings.Contains(got, "tidepool delete") || !strings.Contains(got, "retention") || strings.Contains(got, "pin") {
			t.Errorf("want advice on tidepool delete and retention, and none on pins, got %q", got)
		}
	})
}
