package scenario

import (
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/health"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

var amdAndArm = []string{"linux/amd64", "linux/arm64"}

// recallAlone adds the record of a platform without those of its indexes, as earlier versions did.
func (w *pool) recallAlone(platform content.Digest) {
	w.t.Helper()
	record := cache.Recall{Digest: platform.String(), Image: "docker.io/" + repo + "@" + platform.String(), Reason: "GHSA-1", At: time.Now()}
	_, err := w.store.AddRecalls(w.store.WithParts([]cache.Recall{record})...)
	check(w.t, err)
}

// putIndex publishes an index of two existing manifests, for amd64 and arm64.
func putIndex(o *origintest.Origin, name, tag string, amd, arm *origintest.Content) content.Digest {
	entry := func(m *origintest.Content, architecture string) desc {
		o.PutManifest(name, "", imageType, m)
		d := descOf(imageType, m.Bytes())
		d["platform"] = desc{"os": "linux", "architecture": architecture}
		return d
	}
	index := indexOf(nil, entry(amd, "amd64"), entry(arm, "arm64"))
	o.PutManifest(name, tag, indexType, origintest.Bytes(index))
	return content.Sum(index)
}

// bypassWarning returns the command that the status suggests for a recall that nodes can bypass; "" if it reports none.
func (w *pool) bypassWarning(t *testing.T) string {
	problems := w.statusDocument(t).Problems
	if i := slices.IndexFunc(problems, func(p health.Problem) bool { return p.Kind == string(health.RecallIncomplete) }); i >= 0 {
		return problems[i].Command
	}
	return ""
}

func TestRecallOfAPlatformRecallsItsIndexes(t *testing.T) {
	bubble(t, "", func(t *testing.T) {
		o := origintest.New()
		w := inBubble(t, o, plan{file: neverFresh})
		good := o.PutImage(repo, "1", origintest.Spec{Platforms: amdAndArm})
		w.pulls("1", good)
		bad := o.PutImage(repo, "1", origintest.Spec{Platforms: amdAndArm, Seed: 1})
		w.pulls("1", bad)
		amd, arm := bad.Variants[0], bad.Variants[1]
		copied := putIndex(o, "team/copy", "1", good.Variants[0].Manifest.Content, arm.Manifest.Content)
		w.get(at("team/copy", "1")).is(t, http.StatusOK)

		indexes := []string{"docker.io/" + repo + "@" + bad.Top.Digest.String(), "docker.io/team/copy@" + copied.String()}
		tags := []cache.RecalledTag{{Image: "docker.io/" + repo + ":1", Was: bad.Top.Digest.String(), Now: good.Top.Digest.String()},
			{Image: "docker.io/team/copy:1", Was: copied.String()}}
		for _, more := range []string{`,"dry_run":true`, ""} {
			w.pulls("1", bad)
			doc := w.recall("app", arm.Manifest.Digest.String(), more)
			if !slices.Equal(doc.Images[0].Indexes, indexes) || !slices.Equal(doc.Tags, tags) {
				t.Errorf("%s: got %+v, want the indexes %v and the tags %+v", more, doc, indexes, tags)
			}
		}
		w.pulls("1", good)
		w.stopsContainerd("docker.io", "recalled: GHSA-1", digestPath(bad.Top.Digest))
		w.stopsContainerd("docker.io", "recalled: GHSA-1", at("team/copy", "1"))
		w.isRecalled(t, digestPath(arm.Manifest.Digest), blobPath(arm.Layers[0].Digest))
		if command := w.bypassWarning(t); command != "" {
			t.Errorf("the status suggests %q, want no warning", command)
		}

		// The corrected release keeps the platform that was not affected.
		fixed := putIndex(o, repo, "1", amd.Manifest.Content, good.Variants[1].Manifest.Content)
		if got := content.Sum(w.get(manifestPath("1")).body); got != fixed {
			t.Errorf("the tag resolves to %s, want the corrected index %s", got, fixed)
		}
		w.get(digestPath(amd.Manifest.Digest)).is(t, http.StatusOK)
		w.get(blobPath(amd.Layers[0].Digest)).is(t, http.StatusOK)
	})
}

func TestIndexIsReleasedWithItsLastRecalledPlatform(t *testing.T) {
	bubble(t, "", func(t *testing.T) {
		o := origintest.New()
		w := inBubble(t, o, plan{})
		image := o.PutImage(repo, "1", origintest.Spec{Platforms: amdAndArm})
		w.pulls("1", image)
		amd, arm := image.Variants[0].Manifest.Digest.String(), image.Variants[1].Manifest.Digest.String()
		const undo = `,"undo":true`
		w.recall("app", arm, "")
		w.recall("app", amd, "")
		w.close()
		w.open()
		w.recall("app", arm, undo)
		w.isRecalled(t, digestPath(image.Top.Digest))
		if doc := w.recall("app", amd, undo); len(doc.Images[0].Indexes) != 1 {
			t.Errorf("got %+v, want the released index", doc)
		}
		w.pulls("1", image)

		// An operator's own recall of the index is neither replaced nor undone.
		w.recall("app", image.Top.Digest.String(), "")
		w.recall("app", arm, "")
		w.order(http.MethodPost, "/api/v1/recall", `{"undo":true,"images":["app@`+arm+`"]}`).is(t, http.StatusOK)
		w.isRecalled(t, digestPath(image.Top.Digest), digestPath(image.Variants[0].Manifest.Digest))
	})
}

func TestServedIndexWithARecalledPlatformIsReported(t *testing.T) {
	for _, when := range []string{"recalled by an earlier version", "published after the recall"} {
		bubble(t, when, func(t *testing.T) {
			o := origintest.New()
			w := inBubble(t, o, plan{})
			image := o.PutImage(repo, "1", origintest.Spec{Platforms: amdAndArm})
			arm := image.Variants[1].Manifest.Digest
			if when == "published after the recall" {
				w.recall("app", arm.String(), "")
			} else {
				w.pulls("1", image)
				w.recallAlone(arm)
			}
			w.get(manifestPath("1")).brings(t, image.Top.Content)

			want := "tidepool recall docker.io/" + repo + "@" + arm.String() + " --because REASON"
			if got := w.bypassWarning(t); got != want {
				t.Errorf("the status suggests %q, want %q", got, want)
			}
			for _, path := range []string{"/api/v1/why?image=app:1", "/api/v1/image?image=app:1"} {
				if body := string(w.admin(path).body); !strings.Contains(body, "linux/arm64 was recalled (GHSA-1)") || !strings.Contains(body, want) {
					t.Errorf("%s: got %s, want the platform and the command", path, body)
				}
			}
			w.recall("app", arm.String(), "")
			w.isRecalled(t, manifestPath("1"))
			if got := w.bypassWarning(t); got != "" {
				t.Errorf("the status still suggests %q", got)
			}
		})
	}
}

func TestRecalledIndexOfAPlatformReachesSites(t *testing.T) {
	testenv.Slow(t)
	bubble(t, "", func(t *testing.T) {
		o := origintest.New()
		central := inBubble(t, o, plan{})
		s := siteOf(t, central, 0)
		image := o.PutImage(repo, "1", origintest.Spec{Platforms: amdAndArm})
		s.pulls("1", image)
		central.recall("app", image.Variants[1].Manifest.Digest.String(), "")
		time.Sleep(2 * twoPolls)
		s.isRecalled(t, digestPath(image.Top.Digest))
		s.get(digestPath(image.Variants[0].Manifest.Digest)).is(t, http.StatusOK)
		s.get(blobPath(image.Variants[0].Layers[0].Digest)).is(t, http.StatusOK)
	})
}

func TestEveryMemberFindsTheIndexesOfARecalledPlatform(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	o := origintest.New()
	all := membersOf(t, o, 3, "")
	image := o.PutImage(repo, "1", origintest.Spec{Platforms: amdAndArm})
	arm := image.Variants[1].Manifest.Digest
	all[0].recall("app", arm.String(), "")
	all[0].get(digestPath(image.Top.Digest)).is(t, http.StatusOK)
	for i, w := range all {
		if w.bypassWarning(t) == "" {
			t.Errorf("member %d does not report the index", i)
		}
	}
	unaware := slices.IndexFunc(all, func(w *pool) bool { return len(w.store.IndexRecalls(arm)) == 0 })
	all[max(unaware, 1)].recall("app", arm.String(), "")
	for _, w := range all {
		w.isRecalled(t, digestPath(image.Top.Digest))
	}
}
