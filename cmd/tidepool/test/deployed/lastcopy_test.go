package deployed

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

var lastCopyEvents = []event{
	(*history).deleteUpstream, (*history).deleteUpstream, (*history).rescue, (*history).rescue, (*history).rescue, (*history).purgeOther,
	(*history).purgeOther, (*history).restart,
}

// deleteUpstream caches one image in two repositories. Then the registry deletes the first, and denies it as Docker Hub does.
func (h *history) deleteUpstream() bool {
	if !h.isAvailable(public) {
		return false
	}
	repo := fmt.Sprint("team/gone", len(h.images))
	img := h.putIntoRegistry(public, repo)
	copied := *img
	copied.repo += "-copy"
	for _, b := range img.blobs {
		h.origins[public].PutBlob(repo+"-copy", origintest.Bytes(b))
	}
	h.origins[public].PutManifest(repo+"-copy", img.tag, ociManifest, origintest.Bytes(img.manifest))
	h.note("%s:%s is pulled, also as %s, and then deleted upstream", img.repo, img.tag, copied.repo)
	m := h.member(h.random.IntN(h.members))
	h.pull(m, img)
	h.pull(m, &copied)
	img.isLastCopy, img.otherRepo = true, copied.repo
	h.origins[public].Private(repo)
	time.Sleep(6 * time.Minute) // past the TTL
	h.change(m, http.StatusForbidden, request{Developer, http.MethodGet, img.repo, "/manifests/" + img.tag}, nil)
	time.Sleep(settleTime)
	return true
}

func (h *history) rescue() bool {
	img := h.pickImage(func(img *storedImage) bool { return img.isLastCopy && !img.isRescued })
	if img == nil || !h.isAvailable(public) {
		return false
	}
	h.rescueBy(img, h.chance(2))
	return true
}

func (h *history) rescueBy(img *storedImage, isPin bool) {
	if isPin {
		h.setPinned(img, true)
	} else {
		h.note("%s is kept", img.repo)
		h.setTagRule(Settings{"match": img.repo + ":*", "on_delete": "keep"})
	}
	img.isRescued = true
}

func (h *history) purgeOther() bool {
	img := h.pickImage(func(img *storedImage) bool { return img.otherRepo != "" })
	if img == nil {
		return false
	}
	h.note("%s is purged", img.otherRepo)
	h.order("/api/v1/purge", fmt.Sprintf(`{"images":["%s:*"]}`, img.otherRepo))
	img.otherRepo = ""
	return true
}

func TestLastCopiesSurviveTheSweepAndOtherPurges(t *testing.T) {
	testenv.Slow(t)
	for _, isCluster := range []bool{false, true} {
		t.Run(fmt.Sprint("cluster=", isCluster), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				h := newHistory(t, shape{members: 3, zones: 1, agent: containerd}, rand.New(rand.NewPCG(1, 0)), isCluster)
				h.upload(h.Members[0], h.newImage(public+"/pay/app", publicBase))
				for range 4 {
					h.deleteUpstream()
				}
				for h.purgeOther() {
				}
				h.upgradeFromAnUnsweptVersion()
				for i, img := range h.images[1:] {
					h.rescueBy(img, i%2 == 0)
				}
				h.seen = nil
				h.settleAndObserve()
				for _, problem := range h.brokenPromises() {
					t.Error(problem)
				}
			})
		})
	}
}
