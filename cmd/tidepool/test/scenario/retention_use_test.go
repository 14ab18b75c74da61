package scenario

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/backup"
)

// With these periods, garbage collection runs every few seconds.
const (
	briefGrace = "untagged: 2m, replaced: 1h"
	briefRule  = briefGrace + ", rules: [{on: '**:prod'}, {on: '**', keep: 4m}]"
)

var (
	asCrane      = []string{"User-Agent", "crane/v0.20.3 go-containerregistry/v0.20.3"}
	asContainerd = []string{"User-Agent", "containerd/v2.1.0"}
)

func TestPullsByDigestKeepTags(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	onHostingSites(t, briefRule, func(t *testing.T, s *hostingSite) {
		single := s.next().image(ciRepo, "single", "single")
		s.next().manifest(ciRepo, "alias", single).is(t, http.StatusCreated)
		platform := s.next().image(ciRepo, "", "platform")
		s.pushIndex(ciRepo, "multi", platform)
		idle := s.next().image(ciRepo, "idle", "idle")
		for range 4 {
			time.Sleep(2 * time.Minute)
			s.next().has(ciRepo+"/manifests/"+digestOfManifest(single), single)
			s.next().has(ciRepo+"/manifests/"+digestOfManifest(platform), platform)
			s.next().get("/v2/"+ciRepo+"/manifests/"+digestOfManifest(idle), content.RevalidateHeader, "1") // as tidepool delete does
		}
		s.wantExisting(true, "single", "alias", "multi")
		s.wantExisting(false, "idle")
		time.Sleep(6 * time.Minute)
		s.wantExisting(false, "single", "alias", "multi")
	})
}

func TestNewRuleKnowsEarlierPulls(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	onHostingSites(t, "gaps: false", func(t *testing.T, s *hostingSite) {
		testenv.ExtendedUnless(t, len(s.members) == 1)
		deployed, tagged := s.next().image(ciRepo, "deployed", "deployed"), s.next().image(ciRepo, "tagged", "tagged")
		s.next().image(ciRepo, "idle", "idle")
		time.Sleep(10 * time.Minute)
		s.next().has(ciRepo+"/manifests/"+digestOfManifest(deployed), deployed)
		s.next().has(ciRepo+"/manifests/tagged", tagged)
		time.Sleep(time.Second)
		s.restart(false, s.members...)
		s.reconfigure("gaps: false", "rules: [{on: '**', keep: 8m}]")
		time.Sleep(2 * time.Minute)
		s.wantExisting(true, "deployed", "tagged")
		s.wantExisting(false, "idle")
	})
}

func TestNewestReleaseKeepsAllItsTags(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	onHostingSites(t, briefGrace+", rules: [{on: '**', newest: 3}]", func(t *testing.T, s *hostingSite) {
		tagsOf := func(version string) []string {
			return []string{"latest", "stable", "v" + version, "v" + version + ".0", "commit-" + version}
		}
		for _, version := range []string{"1", "2"} {
			for _, tag := range tagsOf(version) {
				s.next().image(ciRepo, tag, version)
				time.Sleep(time.Second)
			}
		}
		time.Sleep(3 * time.Minute)
		s.wantExisting(true, tagsOf("2")...)
		s.wantExisting(false, "v1", "v1.0", "commit-1")
	})
}

// withoutPin returns the member of a cluster that keeps no replica of a tag.
func (s *hostingSite) withoutPin(tag cache.Ref) *pool {
	s.t.Helper()
	i := slices.IndexFunc(s.members, func(w *pool) bool { return len(w.store.PushedAs(tag)) == 0 })
	if i < 0 {
		s.t.Fatalf("every member has a replica of %s", tag)
	}
	return s.members[i]
}

func TestMemberWithoutAReplicaCountsUsesUnderAnUpstreamsName(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	bubble(t, "", func(t *testing.T) {
		const repo = offlineRegistry + "/team/app"
		s := startHostingSite(t, inCluster, fleetSetup{push: briefRule})
		pulled, found := s.next().image(repo, "pulled", "pulled"), s.next().image(repo, "found", "found")
		s.next().image(repo, "idle", "idle")
		w := s.withoutPin(cache.Ref{Registry: offlineRegistry, Repo: "team/app"}.Tagged("pulled"))
		w.has(repo+"/manifests/"+digestOfManifest(found), found) // now it has a copy, and need not ask for it
		w.send(http.MethodDelete, "/v2/"+repo+"/manifests/found", nil).is(t, http.StatusAccepted)
		w.head("/v2/"+repo+"/manifests/"+digestOfManifest(found), asCrane...).is(t, http.StatusOK)
		for range 4 {
			w.has(repo+"/manifests/"+digestOfManifest(pulled), pulled)
			time.Sleep(2 * time.Minute)
		}
		for reference, want := range map[string]bool{"pulled": true, digestOfManifest(found): true, "idle": false} {
			isKept := slices.ContainsFunc(s.members, func(w *pool) bool {
				name := cache.Ref{Registry: offlineRegistry, Repo: "team/app"}.Tagged(reference)
				if d, err := content.ParseDigest(reference); err == nil {
					name = name.At(d)
				}
				return len(w.store.PushedAs(name)) > 0
			})
			if isKept != want {
				t.Errorf("%s is kept: %t, want %t", reference, isKept, want)
			}
		}
	})
}

func TestPushThatFindsADeletedImageKeepsIt(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	onHostingSites(t, briefGrace, func(t *testing.T, s *hostingSite) {
		images := map[string][]byte{"platform": s.next().image(ciRepo, "", "platform")}
		s.pushIndex(ciRepo, "platform", images["platform"])
		clients := map[string][]string{"copied": asCrane, "platform": asCrane, "pulled": asContainerd, "looked-up": {content.RevalidateHeader, "1"}}
		for tag, headers := range clients {
			if images[tag] == nil {
				images[tag] = s.next().image(ciRepo, tag, tag)
			}
			s.next().send(http.MethodDelete, "/v2/"+ciRepo+"/manifests/"+tag, nil).is(t, http.StatusAccepted)
			s.next().head("/v2/"+ciRepo+"/manifests/"+digestOfManifest(images[tag]), headers...).is(t, http.StatusOK)
		}
		if len(s.members) > 1 { // it must not depend on the member that has responded
			s.restart(true, s.members[0])
		}
		time.Sleep(8 * time.Minute)
		s.wantExisting(true, digestOfManifest(images["copied"]), digestOfManifest(images["platform"]))
		s.wantExisting(false, digestOfManifest(images["pulled"]), digestOfManifest(images["looked-up"]))
		s.next().has(ciRepo+"/blobs/"+content.Sum([]byte("copied")).String(), []byte("copied"))
	})
}

func TestIndexesOfRunnersExpireWithTheMergedTag(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	onHostingSites(t, briefRule, func(t *testing.T, s *hostingSite) {
		var platforms [][]byte
		var ofRunners []string
		for _, platform := range []string{"amd64", "arm64"} {
			image, attestation := s.next().image(ciRepo, "", platform), s.next().image(ciRepo, "", "provenance of "+platform)
			platforms = append(platforms, image, attestation)
			ofRunners = append(ofRunners, digestOfManifest(s.pushIndex(ciRepo, "", image, attestation)))
		}
		unmerged := digestOfManifest(s.pushIndex(ciRepo, "", platforms[0], s.next().image(ciRepo, "", "riscv64")))
		for _, tag := range []string{"commit", "commit", "prod"} { // neither a repeated push nor a promotion may lose them
			s.pushIndex(ciRepo, tag, platforms...)
		}
		time.Sleep(10 * time.Minute)
		s.wantExisting(false, "commit")
		s.wantExisting(true, ofRunners...)
		inBackup := fmt.Sprint(docOf[backup.Pushed](t, s.next(), backup.Path).Manifests)
		for _, digest := range ofRunners {
			if !strings.Contains(inBackup, digest) {
				t.Errorf("a backup would lack %s: %s", digest, inBackup)
			}
		}

		s.next().send(http.MethodDelete, "/v2/"+ciRepo+"/manifests/prod", nil).is(t, http.StatusAccepted)
		time.Sleep(10 * time.Minute)
		s.wantExisting(false, append(ofRunners, digestOfManifest(platforms[2]))...)
		s.wantExisting(true, unmerged, digestOfManifest(platforms[0]))
	})
}

func TestPulledIndexOutlivesTheTagThatMergedIt(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	onHostingSites(t, "untagged: 5m, replaced: 30m", func(t *testing.T, s *hostingSite) {
		testenv.ExtendedUnless(t, len(s.members) == 1)
		pull := func(index []byte) {
			s.next().get(at(ciRepo, digestOfManifest(index)), asContainerd...).is(t, http.StatusOK)
		}
		indexes, merged := map[string][]byte{}, map[string][]byte{}
		for _, name := range []string{"by-tag", "by-digest", "after-deletion", "only-merged"} {
			platform, other := s.next().image(ciRepo, "", name), s.next().image(ciRepo, "", "other platform of "+name)
			indexes[name] = s.pushIndex(ciRepo, "", platform)
			pull(indexes[name]) // as the client does that merges it
			time.Sleep(2 * time.Second)
			merged[name] = s.pushIndex(ciRepo, name, platform, other)
		}
		time.Sleep(3 * time.Minute)
		pull(indexes["by-tag"])
		pull(indexes["by-digest"])
		time.Sleep(time.Second)
		for _, reference := range []string{"by-tag", digestOfManifest(merged["by-digest"]), "after-deletion", "only-merged"} {
			s.next().send(http.MethodDelete, at(ciRepo, reference), nil).is(t, http.StatusAccepted)
		}
		time.Sleep(3 * time.Minute)
		pull(indexes["after-deletion"])
		time.Sleep(20 * time.Minute)
		for name, index := range indexes {
			s.wantExisting(name != "only-merged", digestOfManifest(index), digestOfManifest(manifestOf(nil, []byte(name))))
			s.wantExisting(false, digestOfManifest(merged[name]))
		}
		time.Sleep(20 * time.Minute) // the period of a replaced image is over
		for _, index := range indexes {
			s.wantExisting(false, digestOfManifest(index))
		}
	})
}

func TestRulesApplySoonAfterAReloadOrAStart(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	onHostingSites(t, "rules: [{on: '**', newest: 9, keep: 2m}]", func(t *testing.T, s *hostingSite) {
		for _, tag := range []string{"1", "2", "3"} {
			s.next().image(ciRepo, tag, tag)
			time.Sleep(time.Second)
		}
		time.Sleep(3 * time.Minute)
		s.reconfigure("newest: 9", "newest: 2")
		time.Sleep(5 * time.Second)
		s.wantExisting(false, "1")
		s.wantExisting(true, "2")

		for _, w := range s.members {
			w.plan.file = strings.Replace(w.plan.file, "newest: 2", "newest: 1", 1)
		}
		s.restart(false, s.members...)
		time.Sleep(70 * time.Second)
		s.wantExisting(false, "2")
		s.wantExisting(true, "3")
	})
}
