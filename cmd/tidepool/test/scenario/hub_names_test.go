package scenario

import (
	"net/http"
	"testing"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

func TestOldHubNameIsDockerHub(t *testing.T) {
	const old = "/v2/" + content.OldHubName + "/"
	const rules = "access: {rules: [{who: anyone, deny: pull, on: docker.io/library/denied}, {who: anyone, may: pull}]}\n"
	for _, file := range []string{rules, rules + "any_upstream: true"} {
		bubble(t, file, func(t *testing.T) {
			o := origintest.New()
			image := o.PutImage(repo, "1", origintest.Spec{})
			o.Put("library/denied", "1", image)
			w := inBubble(t, o, plan{file: file})
			w.pulls("1", image)
			o.Forget()
			for _, path := range []string{old + repo + "/manifests/1", old + "app/manifests/1", manifestPath("1") + "?ns=" + content.OldHubName} {
				w.get(path).is(t, http.StatusOK)
			}
			if n := o.Count(); n > 0 {
				t.Errorf("the other name took %d requests to the registry, want it to share the cache", n)
			}
			w.hasTags(content.OldHubName+"/"+repo, "1")
			w.get(old+"library/denied/manifests/1").is(t, http.StatusForbidden)
		})
	}
}

func TestImagesStoredUnderTheOldHubNameStillOpen(t *testing.T) {
	bubble(t, "", func(t *testing.T) {
		const name = content.OldHubName + "/" + repo
		w := inBubble(t, origintest.New(), plan{file: "upstreams: {" + content.OldHubName + ": {type: hosted}}\naccess: {open: true}\n"})
		image := w.image(name, "1", "imported under this name")
		for _, file := range []string{"", "offline: true\n"} {
			w.close()
			w.plan.file = file
			w.open()
			w.has(name+"/manifests/1", image)
		}
	})
}
