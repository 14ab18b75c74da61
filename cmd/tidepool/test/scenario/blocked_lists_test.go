package scenario

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/proxy/admin"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

const chart = "docker.io/team/chart"

// resolvesRange lists a repository at each member, in one piece and in pages, and pulls the last tag as Helm does for a range.
func (f *fleet) resolvesRange(name, want string) {
	f.t.Helper()
	for i, w := range f.members {
		for _, pageSize := range []int{1000, 1} {
			if got := strings.Join(w.lists(f.t, "/v2/"+name, pageSize, func() {}), " "); got != want {
				f.t.Errorf("member %d lists %q in pages of %d, want %q", i, got, pageSize, want)
			}
		}
		w.get("/v2/"+name+"/manifests/"+want[strings.LastIndex(want, " ")+1:]).is(f.t, http.StatusOK)
	}
}

// pause stops the members for some time, which is much cheaper to simulate than their gossip.
func (f *fleet) pause(d time.Duration) {
	for _, w := range f.members {
		w.close()
	}
	time.Sleep(d)
	for _, w := range f.members {
		f.connect(&w.plan)
		w.open()
	}
	f.awaitReady(f.members...)
}

func TestVersionRangeResolvesToAReleaseThatIsOldEnough(t *testing.T) {
	testenv.Slow(t)
	inFleets(t, fleetSetup{file: "admit: {rules: [{on: 'docker.io/**', age: 3d}]}\n"}, func(t *testing.T, f *fleet) {
		f.hub.Put("team/chart", "1.0.0", smallImage(0))
		f.resolvesRange(chart, "1.0.0")
		want := "1.0.0"
		for release := 1; release <= 4; release++ { // every two days
			f.settle()
			f.hub.Put("team/chart", fmt.Sprintf("1.%d.0", release), smallImage(release))
			if release > 2 {
				want += fmt.Sprintf(" 1.%d.0", release-2)
			}
			f.resolvesRange(chart, want)
			f.settle()
			if n := f.hub.Count(origintest.GET, origintest.Of(smallImage(release).Top.Digest)); n > 0 {
				t.Errorf("got %d downloads of a release that was only listed, want none", n)
			}
			if waiting := f.members[0].statusDocument(t).Waiting; len(waiting) > 0 {
				t.Errorf("got %+v, want nothing for a scanner to pick up", waiting)
			}
			f.pause(2 * aDay)
		}
		w := f.members[0]
		if ends, sum := w.warms(admin.WarmOrder{Images: []string{chart + ":1.*"}}); sum.Failed > 0 || len(ends) != 4 {
			t.Errorf("warm: got %+v, want the four releases that are old enough", ends)
		}
		w.get("/v2/"+chart+"/manifests/1.4.0").is(t, http.StatusForbidden)
		f.settle()
		if waiting := w.statusDocument(t).Waiting; len(waiting) != 1 {
			t.Errorf("got %+v, want the release that a client has requested", waiting)
		}
		w.hasVanished()
	})
}

func TestTagListOmitsRecalledTagsWithoutAnEarlierImage(t *testing.T) {
	testenv.Slow(t)
	inFleets(t, fleetSetup{}, func(t *testing.T, f *fleet) {
		w := f.members[0]
		f.hub.Put("team/chart", "1.0.0", smallImage(0))
		f.hub.Put("team/chart", "1.1.0", smallImage(1))
		f.allGet("at first", chart, "1.1.0", smallImage(1))
		f.settle()
		f.hub.Put("team/chart", "1.1.0", smallImage(2))
		f.hub.Put("team/chart", "1.2.0", smallImage(3))
		w.get("/v2/"+chart+"/manifests/1.1.0").brings(t, smallImage(2).Top.Content)
		f.hub.Forget()
		f.resolvesRange(chart, "1.0.0 1.1.0 1.2.0")
		if n := f.hub.Count(origintest.Ref("1.0.0")); n > 0 {
			t.Errorf("got %d requests for a listed tag without any rule or recall, want none", n)
		}

		f.hub.Put("team/chart", "1.3.0", smallImage(4)) // no member has seen this tag
		for _, recalled := range []int{2, 3, 4} {
			w.recall(chart, smallImage(recalled).Top.Digest.String(), "")
		}
		f.settle()
		f.resolvesRange(chart, "1.0.0 1.1.0")
		for _, header := range []string{content.ImportHeader, content.InspectHeader} {
			if a := w.get("/v2/"+chart+"/tags/list", header, "1"); !strings.Contains(string(a.body), `"1.2.0","1.3.0"`) {
				t.Errorf("with %s, got %s, want all tags", header, a.body)
			}
		}

		f.hub.Put("team/chart", "1.3.0", smallImage(5))
		f.pause(time.Hour)
		f.resolvesRange(chart, "1.0.0 1.1.0 1.3.0")
	})
}

func TestOnlyClientsThatMayDeleteSeeRecalledPushes(t *testing.T) {
	const name = apps + "/chart"
	setup := fleetSetup{access: `trusted_proxies: [127.0.0.1/32], rules: [{who: anyone, may: [pull, push, admin]}, {who: "network:10.9.0.0/16", may: delete}]`}
	inFleets(t, setup, func(t *testing.T, f *fleet) {
		w := f.members[0]
		w.pushImage(name, "1.0.0", smallImage(0))
		w.pushImage(name, "1.1.0", smallImage(1))
		w.recall(name, smallImage(1).Top.Digest.String(), "")
		f.resolvesRange(name, "1.0.0")
		for i, w := range f.members {
			if a := w.get("/v2/"+name+"/tags/list", "X-Forwarded-For", "10.9.0.1"); !strings.Contains(string(a.body), "1.1.0") {
				t.Errorf("member %d lists %s for a client that may delete, want all tags", i, a.body)
			}
		}
	})
}

func TestExemptClientSeesQuarantinedTags(t *testing.T) {
	testenv.Slow(t)
	dir := t.TempDir()
	new(ruled).accounts(t, dir)
	setup := fleetSetup{
		access: "htpasswd: " + dir + "/users, rules: [{who: anyone, may: [pull, admin]}]",
		file:   "admit: {rules: [{on: 'docker.io/**', age: forever, if_none: refuse, except: ['user:bob']}]}\n",
	}
	inFleets(t, setup, func(t *testing.T, f *fleet) {
		w := f.members[0]
		for i := range 100 {
			f.hub.Put("team/chart", fmt.Sprintf("1.%d.0", i), smallImage(i))
		}
		w.admit(chart+":1.7.0", false).is(t, http.StatusOK)
		f.settle()
		f.hub.Forget()
		for range 10 {
			w.hasTags(chart, "1.7.0")
			f.settle()
		}
		if n := f.hub.Count(origintest.Manifest); n != 10 {
			t.Errorf("got %d requests for tags, want one for each of the ten newest", n)
		}
		if a := w.get("/v2/"+chart+"/tags/list", as("bob")...); strings.Count(string(a.body), `"1.`) != 100 {
			t.Errorf("got %s, want all tags", a.body)
		}
	})
}

func TestListingYieldsToARequestLimit(t *testing.T) {
	bubble(t, "", func(t *testing.T) {
		o := newOfficeWithAccount(t, "requests: 100/m", "admit: {rules: [{on: 'docker.io/team/**', age: 3d, if_none: refuse}]}")
		helm := o.client("10.1.0.1", "Helm/4.2.0")
		o.publish("acme/app:1")
		for range 60 {
			helm.get("acme/app:1")
		}
		o.publish("team/chart:1.0.0")
		for _, want := range []int{0, 1} {
			listTagsOf(helm, "team/chart", nil).is(t, http.StatusOK)
			if got := o.hub.Count(origintest.Ref("1.0.0"), origintest.Where((*origintest.Request).Authorized)); got != want {
				t.Errorf("got %d requests for the listed tag, want %d", got, want)
			}
			time.Sleep(2 * time.Minute)
		}
	})
}

func TestTagThatACentralCacheOmitsIsNotDeletedAtItsSite(t *testing.T) {
	testenv.Slow(t)
	bubble(t, "", func(t *testing.T) {
		s := startRemoteSite(t, 1, "")
		w, image := s.members[0], s.push("team/chart")
		s.hub.Put("team/chart", "0", smallImage(0))
		s.allPull("team/chart", image)
		s.central.recall(chart, image.Top.Digest.String(), "")
		time.Sleep(2 * aDay)
		w.hasTags(chart, "0")
		w.hasVanished()
		s.central.recall(chart, image.Top.Digest.String(), `,"undo":true`)
		time.Sleep(10 * time.Minute)
		s.hub.Forget()
		w.hasTags(chart, "0 1")
		s.allPull("team/chart", image)
		if n := s.hub.Count(origintest.Blob, origintest.GET); n > 0 {
			t.Errorf("got %d downloads, want the image to be still cached", n)
		}
	})
}
