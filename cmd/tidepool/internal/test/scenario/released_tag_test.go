package scenario

import (
	"net/http"
	"os"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

func TestReleasedTagDoesNotReturnToTheImageThatWasRolledBack(t *testing.T) {
	bubble(t, "slow registry", func(t *testing.T) {
		o := origintest.New()
		w := inBubble(t, o)
		deploy := func(seed uint64) *origintest.Image {
			img := o.PutImage(repo, "1", origintest.Spec{Seed: seed})
			w.pullsFrom("/v2/"+repo, img)
			time.Sleep(10 * time.Minute)
			return img
		}
		good := deploy(1)
		deploy(2)
		tag := content.Ref{Registry: "docker.io", Repo: repo}.Tagged("1")
		if _, err := w.store.Retag(t.Context(), tag, good.Top.Digest); err != nil {
			t.Fatal(err)
		}
		fixed := o.PutImage(repo, "1", origintest.Spec{Seed: 3})
		if err := w.store.Release(tag); err != nil {
			t.Fatal(err)
		}
		o.When(origintest.Ref("1")).Delay(4 * time.Second)
		a := w.head(manifestPath("1"), asRuntime...)
		a.is(t, http.StatusOK)
		a.has(t, "Docker-Content-Digest", fixed.Top.Digest.String())
	})
}

func TestMovedTagDoesNotReturnToAManifestThatIsGone(t *testing.T) {
	bubble(t, "slow registry", func(t *testing.T) {
		o := origintest.New()
		w := inBubble(t, o)
		old := o.PutImage(repo, "1", origintest.Spec{})
		w.pullsFrom("/v2/"+repo, old)
		time.Sleep(time.Minute)
		w.close()
		orFatal(t, os.Remove(w.file(old.Top.Digest)))
		o.Delete(repo, old.Top.Digest)
		current := o.PutImage(repo, "1", origintest.Spec{Seed: 2})
		o.When(origintest.Ref("1")).Delay(4 * time.Second)
		w.open()
		w.get(manifestPath("1"), asRuntime...).brings(t, current.Top.Content)
	})
}
