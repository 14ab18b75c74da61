package scenario

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/proxy/admin"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

func TestPinAloneSavesVanishedImage(t *testing.T) {
	for _, status := range []int{404, 401} {
		bubble(t, fmt.Sprint(status), func(t *testing.T) {
			o := origintest.New()
			image := o.PutImage(repo, "1", origintest.Spec{})
			w := inBubble(t, o)
			w.pulls("1", image)
			o.When(origintest.Repo(repo)).Status(status)
			time.Sleep(time.Hour)
			if a := w.get(manifestPath("1")); !strings.Contains(string(a.body), "has kept a copy") {
				t.Errorf("the refusal does not mention the copy: %s", a.body)
			}
			if ends, _ := w.warms(admin.WarmOrder{Images: []string{"app:1"}, Pin: true}); !ends[appTag].Pinned || ends[appTag].Error != "" {
				t.Errorf("the pin has ended with %+v", ends)
			}
			w.pulls("1", image)
		})
	}
}

// TestVanishedListKeepsWhatMatters has a base image vanish after more tags of CI jobs than the list takes.
func TestVanishedListKeepsWhatMatters(t *testing.T) {
	testenv.Slow(t)
	bubble(t, "", func(t *testing.T) {
		o := origintest.New()
		base := o.PutImage(repo, "base", origintest.Spec{})
		w := inBubble(t, o)
		for range 2 {
			w.runs("base", base)
			time.Sleep(day / 2)
		}
		jobs := make([]cache.VanishedRecord, 2010)
		for i := range jobs {
			jobs[i] = cache.VanishedRecord{Registry: "docker.io", Repo: "ci/job", Tag: fmt.Sprint(i), Since: time.Now(), Digest: cache.Sum(nil),
				Pull: cache.Pull{At: time.Now()}}
		}
		if _, err := w.store.VanishedList().Merge(jobs...); err != nil {
			t.Fatal(err)
		}
		o.Untag(repo, "base")
		w.get(manifestPath("base")).is(t, http.StatusNotFound)
		w.hasVanished("base kept")
		synctest.Wait()
		if w.store.VanishedList().Len() != 2000 {
			t.Errorf("the list has %d records, want 2000", w.store.VanishedList().Len())
		}
	})
}
