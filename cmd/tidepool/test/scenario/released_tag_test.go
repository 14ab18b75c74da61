package scenario

import (
	"net/http"
	"os"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// rollBackAndRelease has a node run a good and then a bad image of the tag 1. It rolls the tag back, and releases it once the registry has
// a fixed image, which it returns.
func (w *pool) rollBackAndRelease(o *origintest.Origin) (fixed *origintest.Image) {
	deploy := func(seed uint64) *origintest.Image {
		img := o.PutImage(repo, "1", origintest.Spec{Seed: seed})
		w.pullsFrom("/v2/"+repo, img)
		time.Sleep(10 * time.Minute)
		return img
	}
	good := deploy(1)
	deploy(2)
	tag := content.Ref{Registry: "docker.io", Repo: repo}.Tagged("1")
	_, err := w.store.Retag(w.t.Context(), tag, good.Top.Digest)
	orFatal(w.t, err)
	fixed = o.PutImage(repo, "1", origintest.Spec{Seed: 3})
	orFatal(w.t, w.store.Release(w.t.Context(), tag))
	return fixed
}

func (w *pool) restartWithoutMetadata() {
	w.close()
	orFatal(w.t, os.Remove(w.metadataFile()))
	w.open()
}

func TestReleasedTagDoesNotReturnToTheImageThatWasRolledBack(t *testing.T) {
	for name, mishap := range map[string]func(*pool){"intact metadata": func(*pool) {}, "lost metadata": (*pool).restartWithoutMetadata} {
		bubble(t, name+", slow registry", func(t *testing.T) {
			o := origintest.New()
			w := inBubble(t, o)
			fixed := w.rollBackAndRelease(o)
			o.When(origintest.Ref("1")).Delay(4 * time.Second)
			mishap(w)
			a := w.head(manifestPath("1"), asRuntime...)
			a.is(t, http.StatusOK)
			a.has(t, "Docker-Content-Digest", fixed.Top.Digest.String())
		})
		bubble(t, name+", outage", func(t *testing.T) {
			o := origintest.New()
			w := inBubble(t, o)
			w.rollBackAndRelease(o)
			o.When(origintest.Ref("1")).Status(http.StatusServiceUnavailable)
			mishap(w)
			w.head(manifestPath("1"), asRuntime...).is(t, http.StatusBadGateway)
		})
	}
}

func TestImageThatFollowsAReleaseOutlastsLostMetadata(t *testing.T) {
	bubble(t, "outage", func(t *testing.T) {
		o := origintest.New()
		w := inBubble(t, o)
		fixed := w.rollBackAndRelease(o)
		time.Sleep(time.Minute)
		w.runs("1", fixed)
		time.Sleep(time.Minute)
		w.restartWithoutMetadata()
		time.Sleep(5 * time.Minute)
		w.setOffline(true)
		w.runs("1", fixed)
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
