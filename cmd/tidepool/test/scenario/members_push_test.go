package scenario

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/test/testenv"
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

// A member that returns fetches its replicas from the others, and keeps the files for a while after their images were deleted.
func TestLeftoversOfDeletedImagesDoNotDelayAHandover(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	bubble(t, "", func(t *testing.T) {
		f := startFleet(t, origintest.New(), 3, fleetSetup{keep: day})
		w, killed := f.members[0], f.members[2]
		name := func(i int) string { return fmt.Sprint(apps, "/app", i) }
		for i := range 9 {
			w.pushImage(name(i), "1", smallImage(i))
		}
		f.kill(killed)
		f.settle()
		f.gossip.Heal()
		f.connect(&killed.plan)
		killed.open()
		f.awaitReady(killed)
		f.settle()
		for i := range 9 {
			w.send(http.MethodDelete, at(name(i), smallImage(i).Top.Digest.String()), nil).is(t, http.StatusAccepted)
		}
		time.Sleep(15 * time.Minute) // until they are collected
		for _, m := range f.members[1:] {
			began := time.Now()
			m.close()
			if took := time.Since(began); took > 10*time.Second {
				t.Errorf("%s took %v of virtual time to stop, want a few seconds", m.plan.flags["cluster-name"], took)
			}
		}
	})
}

func TestEveryMemberListsAnAcknowledgedPush(t *testing.T) {
	testenv.Slow(t)
	inFleets(t, fleetSetup{takesPushes: true, tagRule: "fresh: 5m"}, func(t *testing.T, f *fleet) {
		for i := range 4 { // repositories with different keepers
			upstreamRepo, image := fmt.Sprint("team/app", i), smallImage(i)
			name := "docker.io/" + upstreamRepo
			referrers := "/v2/" + name + "/referrers/" + image.Top.Digest.String()
			f.hub.Put(upstreamRepo, "theirs", image)
			for range 2 {
				f.hub.Forget()
				for _, w := range f.members {
					w.hasTags(name, "theirs")
					w.get(referrers).is(t, 200)
				}
			}
			if n := f.hub.Count(); n > 0 {
				t.Errorf("lists without pushes took %d requests to the registry, want them cached", n)
			}
			f.members[0].image(name, "ours", "a layer")
			signature := content.Sum(f.members[0].attach(name, image.Top.Content.Bytes(), "a signature"))
			for _, w := range f.members {
				w.hasTags(name, "ours theirs")
				if a := w.get(referrers); !strings.Contains(string(a.body), signature.String()) {
					t.Errorf("the referrers are %s, want the pushed signature among them", a.body)
				}
			}
		}
	})
}
