package scenario

import (
	"fmt"
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/images"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/health"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

const threeDays = "admit: {rules: [{on: 'docker.io/**', age: 3d%s}]}\n"

// TestNewTagsWait checks that a tag that the repository did not have at first is refused with all that belongs to it, and others are not.
func TestNewTagsWait(t *testing.T) {
	testenv.Slow(t)
	for _, more := range []string{"", "tags: [{match: '**', fresh: forever}]"} {
		bubble(t, more, func(t *testing.T) {
			o := origintest.New()
			known, there := o.PutImage(repo, "3", origintest.Spec{}), o.PutImage(repo, "3.20", origintest.Spec{Seed: 1})
			w := inBubble(t, o, plan{file: fmt.Sprintf(threeDays, "") + more})
			w.pulls("3", known)
			time.Sleep(time.Hour)
			fresh := o.PutImage(repo, "3.99", origintest.Spec{Platforms: []string{"linux/amd64"}, Seed: 2})
			urgent := o.PutImage(repo, "3.98", origintest.Spec{Seed: 3})
			o.Tag(repo, "3.21", known.Top.Digest)
			for range 2 {
				w.isRefused(t, "new here, served from 2000-01-04 01:", manifestPath("3.99"), digestPath(fresh.Top.Digest))
				w.close()
				w.open()
			}
			w.pulls("3.20", there)
			w.pulls("3.21", known) // only its name is new
			if waits := docOf[health.Status](t, w, "/api/v1/status").Waiting; len(waits) != 1 || waits[0].Served != "" || waits[0].From.Day() != 4 {
				t.Errorf("%+v", waits)
			}
			w.order("POST", "/api/v1/admit", `{"image":"app:3.98","because":"urgent"}`).is(t, http.StatusOK)
			w.pulls("3.98", urgent)
			time.Sleep(3*day - time.Minute)
			w.isRefused(t, "new here", manifestPath("3.99"))
			time.Sleep(2 * time.Minute)
			w.pulls("3.99", fresh)
			if n := o.Count(origintest.Tags); n != 1 {
				t.Errorf("%d requests for the list of tags", n)
			}
		})
	}
}

// TestNewTagsWithoutAList checks that new tags are served if the rule says so, or if the registry does not say which tags it had.
func TestNewTagsWithoutAList(t *testing.T) {
	for name, one := range map[string]struct {
		rule  string
		spoil func(*origintest.Rule)
	}{
		"if_none: serve":  {", if_none: serve", func(*origintest.Rule) {}},
		"forbidden":       {"", func(r *origintest.Rule) { r.Status(http.StatusForbidden) }},
		"not found":       {"", func(r *origintest.Rule) { r.Status(http.StatusNotFound) }},
		"a part of it":    {"", func(r *origintest.Rule) { r.Body("application/json", []byte(`{"tags":["2"]}`)) }},
		"it takes a time": {"", func(r *origintest.Rule) { r.Hang() }},
	} {
		bubble(t, name, func(t *testing.T) {
			o := origintest.New()
			known := o.PutImage(repo, "3", origintest.Spec{})
			one.spoil(o.When(origintest.Tags))
			w := inBubble(t, o, plan{file: fmt.Sprintf(threeDays, one.rule)})
			w.pulls("3", known)
			time.Sleep(time.Hour)
			w.pulls("3.99", o.PutImage(repo, "3.99", origintest.Spec{Seed: 1}))
			w.pulls("3", known)
		})
	}
}

// TestNewTagsAfterTheRuleBegan checks that the tags of a repository that was pulled before there was a rule are listed without a pull.
func TestNewTagsAfterTheRuleBegan(t *testing.T) {
	bubble(t, "", func(t *testing.T) {
		o := origintest.New()
		w := inBubble(t, o)
		w.pulls("3", o.PutImage(repo, "3", origintest.Spec{}))
		w.plan.file = fmt.Sprintf(threeDays, "")
		if _, err := w.Reload(w.configuration()); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		o.PutImage(repo, "3.99", origintest.Spec{Seed: 1})
		w.isRefused(t, "new here", manifestPath("3.99"))
	})
}

// TestTagNeverGoesBack follows a tag that is replaced before its first image is old enough.
func TestTagNeverGoesBack(t *testing.T) {
	testenv.Slow(t)
	for name, one := range map[string]struct{ moves, given []int }{ // the hours at which each next image is named, and is given
		"once":               {[]int{48}, []int{120}},
		"daily":              {[]int{24, 48, 72}, []int{96, 120, 144}},
		"the first is short": {[]int{6, 48}, []int{6, 120}},
	} {
		bubble(t, name, func(t *testing.T) {
			o := origintest.New()
			images := []*origintest.Image{o.PutImage(repo, "1", origintest.Spec{})}
			w := inBubble(t, o, plan{file: fmt.Sprintf(threeDays, "") + "tags: [{match: '**', fresh: 0s}]"})
			for hour, given := 0, 0; hour < 150; hour += 6 {
				if slices.Contains(one.moves, hour) {
					images = append(images, o.PutImage(repo, "1", origintest.Spec{Seed: uint64(hour)}))
				}
				if slices.Contains(one.given, hour) {
					given++
				}
				if err := w.pull("1", images[given]); err != nil {
					t.Fatalf("hour %d: %v", hour, err)
				}
				w.get(digestPath(images[given].Top.Digest)).is(t, http.StatusOK)
				if given < len(images)-1 {
					w.isRefused(t, "new here", digestPath(images[len(images)-1].Top.Digest))
				}
				time.Sleep(6*time.Hour + time.Second)
			}
		})
	}
}

// TestRuleAddedMemberByMember checks that all members give the same image for tags that moved while only some had the rule, and say
// the same about what waits.
func TestRuleAddedMemberByMember(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	const file, repos = "tags: [{match: '**', fresh: 0s}]\n", 6
	o := origintest.New()
	all := membersOf(t, o, 3, file)
	name := func(i int) string { return fmt.Sprint("library/app", i) }
	move := func(seed int) (images []*origintest.Image) {
		for i := range repos {
			images = append(images, o.PutImage(name(i), "1", origintest.Spec{Seed: uint64(10*seed + i)}))
			all[(i+seed)%len(all)].get(at(name(i), "1")).is(t, http.StatusOK)
		}
		return images
	}
	move(0)
	var newest []*origintest.Image
	for i, w := range all {
		w.plan.file = file + fmt.Sprintf(threeDays, "")
		if _, err := w.Reload(w.configuration()); err != nil {
			t.Fatal(err)
		}
		newest = move(1 + i)
	}
	isSame := func(w *pool) bool {
		return w.store.AdmissionList().Version().Sum == all[0].store.AdmissionList().Version().Sum
	}
	for !isSame(all[1]) || !isSame(all[2]) {
		time.Sleep(20 * time.Millisecond)
	}
	for i := range repos {
		waits := docOf[health.Status](t, all[0], "/api/v1/status").Waiting
		if len(waits) != repos || waits[i].Newest != newest[i].Top.Digest.String() || waits[i].From.Before(time.Now()) {
			t.Fatalf("%+v", waits)
		}
		for _, w := range all {
			w.head(at(name(i), "1")).has(t, "Docker-Content-Digest", waits[i].Served)
			if own := docOf[health.Status](t, w, "/api/v1/status").Waiting; !slices.Equal(own, waits) {
				t.Errorf("%s: %+v, want %+v", w.cluster.Name, own, waits)
			}
			was := docOf[images.History](t, w, "/api/v1/history?image="+name(i)+":1").Places[0].Was
			served := slices.IndexFunc(was, func(v images.HistoryVersion) bool { return v.Served })
			if served < 1 || was[served].Digest != waits[i].Served || was[0].Digest != waits[i].Newest || !was[0].From.Equal(waits[i].From) {
				t.Errorf("%s: %+v, want %+v", w.cluster.Name, was, waits[i])
			}
		}
	}
}
