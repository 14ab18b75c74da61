package scenario

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cache/test/tunetest"
)

// TestRemovalsBesideUnfinishedPushes is TestRemovalsAreSafeAndComplete with pushes that skip what they find, and that removals and full disks
// interrupt. A push that goes on must succeed, and one that is abandoned must leave nothing in the end. Neither must a member that crashes.
func TestRemovalsBesideUnfinishedPushes(t *testing.T) {
	testenv.Slow(t)
	for i, seed := range tunetest.Seeds(t, 40, 0, 1, 2, 7) {
		bubble(t, fmt.Sprint("seed=", seed), func(t *testing.T) {
			testenv.ExtendedUnless(t, i == 0)
			setup := removalSetups[[]string{"disk", "bucket", "cluster", "cluster"}[seed%4]]
			m := newRemovalModel(t, setup, rand.New(rand.NewPCG(seed, 1)))
			m.deploy()
			for range 6 {
				repo := pick(m.random, pushedA, pushedB)
				m.pushInSteps(m.anyTag(repo))
				if len(m.members) > 1 {
					m.crashDuringRemovals(repo)
				}
			}
			m.restartAfter(afterPause)
			m.removeEverything()
		})
	}
}

// pushInSteps pushes a new image, or one that the repository has had, and lets something else happen between the steps.
func (m *removalModel) pushInSteps(name string) {
	repo, tag := splitName(name)
	b := pick(m.random, m.newBuild(), pick(m.random, m.had[repo]...))
	var missing [][]byte
	for _, blob := range b.blobs {
		if m.anyMember().head("/v2/"+repo+"/blobs/"+content.Sum(blob).String()).status != http.StatusOK {
			missing = append(missing, blob)
		}
	}
	m.logf("a push of %.19s to %s has found %d of %d blobs", b.digest, name, len(b.blobs)-len(missing), len(b.blobs))
	m.disturbPush(repo, b)
	for _, blob := range missing {
		m.anyMember().blob(repo, blob)
	}
	m.disturbPush(repo, b)
	if m.random.IntN(3) == 0 {
		m.logf("it is abandoned")
		return
	}
	for i, data := range b.manifests {
		reference := content.Sum(data).String()
		if i == len(b.manifests)-1 {
			reference = tag
		}
		if a := m.anyMember().manifest(repo, reference, data); a.status != http.StatusCreated {
			m.failf("not reserved: the push gets %v: %s", a, a.body)
		}
	}
	m.all, m.had[repo], m.tags[name] = append(m.all, b), append(m.had[repo], b), b
	time.Sleep(3 * time.Second)
	m.checkSafe(m.anyMember(), map[string]string{name: b.digest.String()})
}

// disturbPush may delete an image that has the layers of a push, and then frees the space of deleted images or fills the disks.
func (m *removalModel) disturbPush(repo string, b *build) {
	m.checkRemoval(removal{"delete", pick(m.random, repo+"@"+b.digest.String(), m.anyDigest(repo))})
	if m.random.IntN(4) == 0 {
		m.checkEviction()
	} else {
		m.checkRemoval(removal{"purge --deleted", repo + ":*"})
	}
}

// crashDuringRemovals has a member miss a deletion and its purge. When it is back, repositories move, and a member crashes right after that.
func (m *removalModel) crashDuringRemovals(repo string) {
	for _, isAwayLong := range []bool{true, false} {
		away := m.anyMember()
		m.logf("%s crashes", away.Addr)
		away.close()
		if isAwayLong {
			m.settle()
			m.remove(m.anyMember(), removal{"delete", m.anyDigest(repo)}, map[string]string{})
			m.remove(m.anyMember(), removal{"purge --deleted", repo + ":*"}, map[string]string{})
		}
		m.connect(&away.plan)
		away.open()
		time.Sleep(time.Duration(5+m.random.IntN(40)) * time.Second)
	}
	time.Sleep(2 * time.Minute)
	if slices.ContainsFunc(m.members, func(w *pool) bool { return w.admin("/readyz").status != http.StatusOK }) {
		m.failf("a member is not ready again")
	}
}
