package scenario

import (
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cache/test/tunetest"
)

// removalRegressions are the seeds that have found a bug. The first three run on disk, in a bucket and in a cluster, and are quick.
var removalRegressions = []uint64{0, 1, 14, 2, 3, 4, 6, 8, 10, 13, 17, 21, 43, 51, 62, 109, 151, 198}

// TestRemovalsAreSafeAndComplete searches for a history in which a purge, a deletion, garbage collection, retention or eviction is not
//
//   - safe: every name that could be pulled gets the same digest afterwards, unless the request or its dry run has named it;
//   - contained: the rows and sizes of other repositories stay as they are;
//   - done: what was removed is not listed, unless kept_for has a name in its repository;
//   - true: the dry run, the response and the freed bytes agree, and a tag that no longer works was in last_copies;
//   - accounted: all stored content counts in some repository, and the size of the only repository is the use of the disks;
//   - complete: once everything listed is removed, no content is left on any disk or in the bucket.
func TestRemovalsAreSafeAndComplete(t *testing.T) {
	testenv.Slow(t)
	for i, seed := range tunetest.Seeds(t, 60, removalRegressions...) {
		bubble(t, fmt.Sprint("seed=", seed), func(t *testing.T) {
			if i > 2 {
				testenv.Extended(t)
			}
			random := rand.New(rand.NewPCG(seed, 0))
			setup := removalSetups[[]string{"disk", "bucket", "cluster", "cluster with a bucket", "disk", "cluster"}[seed%6]]
			setup.quarantined = random.IntN(3) == 0
			m := newRemovalModel(t, setup, random)
			m.deploy()
			for range 24 {
				m.step()
			}
			m.removeEverything()
		})
	}
}

var modelRepositories = []string{cachedA, cachedB, pushedA, pushedB}

// removalModel knows only what clients and upstreams have done. What a server should have is found out by pulls before each removal.
type removalModel struct {
	*removalSite
	random   *rand.Rand
	tags     map[string]*build   // what each name was last pushed or published as, until it is deleted here
	had      map[string][]*build // by repository: all images that it has ever had
	all      []*build
	recalled map[*build]bool
	isUnused map[string]bool // the purged tags that no client pulls any more
	log      []string
}

func newRemovalModel(t *testing.T, setup removalSetup, random *rand.Rand) *removalModel {
	return &removalModel{removalSite: startRemovalSite(t, setup), random: random, tags: map[string]*build{}, had: map[string][]*build{},
		recalled: map[*build]bool{}, isUnused: map[string]bool{}}
}

func (m *removalModel) logf(format string, args ...any) {
	m.log = append(m.log, time.Now().Format("15:04:05 ")+fmt.Sprintf(format, args...))
}

func (m *removalModel) failf(format string, args ...any) {
	m.t.Helper()
	m.t.Fatalf("%s\n%+v\n%s", fmt.Sprintf(format, args...), m.removalSetup, strings.Join(m.log, "\n"))
}

func (m *removalModel) anyMember() *pool {
	return pick(m.random, slices.DeleteFunc(slices.Clone(m.members), func(w *pool) bool { return w.down })...)
}

func (m *removalModel) anyTag(repo string) string {
	if isPushedRepo(repo) {
		return repo + pick(m.random, ":1", ":1", ":2", ":ci-1", ":ci-2")
	}
	return repo + pick(m.random, ":1", ":1", ":2")
}

// anyDigest returns an image that a repository has ever had, or sometimes one of its platforms.
func (m *removalModel) anyDigest(repo string) string {
	b := pick(m.random, m.had[repo]...)
	if m.random.IntN(6) == 0 {
		return repo + "@" + content.Sum(b.manifests[0]).String()
	}
	return repo + "@" + b.digest.String()
}

func (m *removalModel) deploy() {
	for _, repo := range modelRepositories {
		m.release(repo + ":1")
	}
	if m.quarantined { // a digest counts as a tag's earlier image only if the tag has had it for half a day
		m.restartAfter(13 * time.Hour)
		m.pullAll(m.anyMember())
	}
	for _, repo := range modelRepositories {
		m.release(repo + ":1")
	}
}

// release moves a tag to a new image or to one that exists elsewhere, perhaps signs it, and has a client pull it.
func (m *removalModel) release(name string) {
	repo, tag := splitName(name)
	b := m.newBuild(pick(m.random, nil, []string{"amd64", "arm64"})...)
	if other := pick(m.random, append(m.all, b)...); m.random.IntN(2) == 0 && !m.recalled[other] {
		b = other
	}
	m.all, m.had[repo], m.tags[name] = append(m.all, b), append(m.had[repo], b), b
	delete(m.isUnused, name)
	w := m.anyMember()
	m.publish(w, repo, tag, b)
	if !isPushedRepo(repo) {
		m.settle()
	}
	m.logf("%s moves to %.19s with %d manifests; a pull gets %.19s", name, b.digest, len(b.manifests), m.pull(w, name))
	switch m.random.IntN(4) {
	case 0:
		signature := m.newSignature(b, true)
		m.publish(w, repo, "", signature)
		w.get("/v2/" + repo + "/referrers/" + b.digest.String())
		m.logf("it gets the referrer %.19s", m.pull(w, repo+"@"+signature.digest.String()))
	case 1:
		tag := "sha256-" + b.digest.Hex() + ".sig"
		m.publish(w, repo, tag, m.newSignature(b, false))
		m.logf("it gets the signature %.19s", m.pull(w, repo+":"+tag))
	}
}

func (m *removalModel) step() {
	repo := pick(m.random, modelRepositories...)
	name := m.anyTag(repo)
	switch n := m.random.IntN(40); {
	case n < 9:
		m.release(name)
	case n < 15 && m.tags[name] != nil:
		m.logf("%.19s of %s is recalled", m.tags[name].digest, name)
		m.recalled[m.tags[name]] = true
		m.anyMember().recall(repo, m.tags[name].digest.String(), "")
	case n < 17 && !isPushedRepo(repo):
		m.logf("%s is pinned", name)
		m.anyMember().order(http.MethodPost, "/api/v1/warm", fmt.Sprintf(`{"images":[%q],"pin":true}`, name))
	case n < 19 && !isPushedRepo(repo):
		m.logf("%s is deleted upstream", name)
		m.hub.Untag(splitName(strings.TrimPrefix(name, "docker.io/")))
		m.settle()
		m.pull(m.anyMember(), name) // only a known deletion can be reported
	case n == 19:
		m.checkCollection()
	case n == 20:
		m.checkEviction()
	case n < 24 && len(m.members) > 1:
		m.checkRemovalWhileAway(m.anyRemoval(repo))
	default:
		m.checkRemoval(m.anyRemoval(repo))
	}
	time.Sleep(3 * time.Second) // for the members to tell each other
}

// removal is a request to remove a tag, a digest or REPOSITORY:*.
type removal struct{ verb, name string }

func (m *removalModel) anyRemoval(repo string) removal {
	name := pick(m.random, m.anyTag(repo), m.anyDigest(repo), m.anyDigest(repo))
	switch n := m.random.IntN(8); {
	case isPushedRepo(repo) && n == 0:
		return removal{"purge --deleted", repo + ":*"}
	case isPushedRepo(repo) && n > 1:
		return removal{"delete", name}
	case n < 2 && !isPushedRepo(repo):
		name = repo + ":*"
	}
	return removal{"purge", name}
}

// pullAll returns the digests of all tags in use, and of the listed untagged images that were pushed and not deleted, if they can be pulled.
func (m *removalModel) pullAll(w *pool) map[string]string {
	names := slices.DeleteFunc(slices.Collect(maps.Keys(m.tags)), func(name string) bool { return m.isUnused[name] })
	for _, repo := range []string{pushedA, pushedB} {
		for name, row := range m.rows(w, repo) {
			if strings.Contains(name, "@") && row.Retention != "deleted" {
				names = append(names, name)
			}
		}
	}
	pulled := map[string]string{}
	for _, name := range slices.Sorted(slices.Values(names)) {
		if digest := m.pull(w, name); digest != "" {
			pulled[name] = digest
		}
	}
	return pulled
}

func (m *removalModel) checkSafe(w *pool, before map[string]string) {
	m.t.Helper()
	for _, name := range slices.Sorted(maps.Keys(before)) {
		if now := m.pull(w, name); now != before[name] {
			m.failf("not safe: %s was %.19s, and now a pull through %s gets %q", name, before[name], w.Addr, now)
		}
	}
}

// remove carries out a removal, takes what it names out of pulled, and returns the response and that of its dry run.
func (m *removalModel) remove(w *pool, r removal, pulled map[string]string) (dry, done purgeOutcome) {
	repo, reference := splitName(r.name)
	if r.verb == "delete" {
		if a := m.delete(w, r.name); a.status != http.StatusAccepted {
			done.Error = fmt.Sprintf("%v %s", a, a.body)
		}
		dry = done
	} else {
		dry, done = m.purge(w, r.name, true, r.verb != "purge"), m.purge(w, r.name, false, r.verb != "purge")
	}
	m.logf("%s %s through %s: %+v", r.verb, r.name, w.Addr, done)
	for _, name := range dry.LastCopies {
		delete(pulled, name)
	}
	for _, name := range slices.Sorted(maps.Keys(m.tags)) {
		isNamed := name == r.name || strings.HasPrefix(name, repo+":") && m.tags[name].digest.String() == reference
		switch {
		case !isNamed || done.Error != "":
		case r.verb == "delete":
			delete(pulled, name)
			delete(m.tags, name)
		case !isPushedRepo(repo) && m.random.IntN(2) == 0:
			delete(pulled, name)
			m.isUnused[name] = true
		}
	}
	if r.verb == "delete" && done.Error == "" {
		delete(pulled, r.name)
	}
	return dry, done
}

// othersThan describes what the lists show of all other repositories.
func (m *removalModel) othersThan(w *pool, repo string) (lines []string) {
	sizes := m.repositorySizes(w)
	for _, other := range modelRepositories {
		if other == repo {
			continue
		}
		lines = append(lines, fmt.Sprint(other, " has ", sizes[other]))
		for _, row := range m.rows(w, other) {
			lines = append(lines, fmt.Sprintf("%+v", row))
		}
	}
	slices.Sort(lines)
	return lines
}

func (m *removalModel) checkRemoval(r removal) {
	w := m.anyMember()
	repo, _ := splitName(r.name)
	pulled := m.pullAll(w)
	m.settle()
	m.checkAccounted(w)
	others, used := m.othersThan(w, repo), m.diskUse()
	dry, done := m.remove(w, r, pulled)
	if freed := used - m.diskUse(); !reflect.DeepEqual(dry, done) || r.verb != "delete" && freed != done.Bytes {
		m.failf("not true: the dry run said %+v and the response %+v, and %d bytes were freed", dry, done, freed)
	}
	time.Sleep(6 * time.Second) // for events, and for the list of the bucket to expire
	if now := m.othersThan(w, repo); !slices.Equal(now, others) {
		m.failf("not contained: other repositories had %q, and now have %q", linesNotIn(others, now), linesNotIn(now, others))
	}
	m.checkDone(w, r, done)
	m.checkAccounted(w)
	m.checkSafe(w, pulled)
}

func linesNotIn(all, some []string) []string {
	return slices.DeleteFunc(slices.Clone(all), func(x string) bool { return slices.Contains(some, x) })
}

func (m *removalModel) checkDone(w *pool, r removal, done purgeOutcome) {
	repo, reference := splitName(r.name)
	isKept := slices.ContainsFunc(done.KeptFor, func(name string) bool { return strings.HasPrefix(name, repo) })
	if done.Error != "" || isKept || r.verb != "delete" && isPushedRepo(repo) && m.inBucket { // a purge removes nothing from the bucket
		return
	}
	for name, row := range m.rows(w, repo) {
		isRemoved := name == r.name || row.Digest == reference || reference == "*" && (r.verb == "purge" || row.Retention == "deleted")
		isStandIn := row.Retention == "deleted" && !slices.Contains(row.Actions, "purge")
		if isRemoved && !isStandIn {
			m.failf("not done: %+v is still listed", row)
		}
	}
}

func (m *removalModel) checkAccounted(w *pool) {
	var sum int64
	sizes := m.repositorySizes(w)
	maps.DeleteFunc(sizes, func(_ string, size int64) bool { sum += size; return size == 0 })
	// Lists of referrers count in no repository, and neither does a deleted manifest until the next garbage collection. A member also cannot
	// tell whose layer it keeps for a manifest at another member.
	var layers int64
	for _, w := range m.members {
		for d, size := range m.contentOf(w) {
			isNeededElsewhere := func(other *pool) bool {
				return other != w && slices.ContainsFunc(other.store.ParentsOf(d), other.store.Holds)
			}
			if m.isLayer[d] && !(isOrphan(w, d) && slices.ContainsFunc(m.members, isNeededElsewhere)) {
				layers += size
			}
		}
	}
	if sum < layers || len(sizes) == 1 && sum > m.diskUse() {
		m.failf("not accounted: the disks have %d bytes of layers, and the repositories %v; in none: %v", layers, sizes, m.orphans())
	}
}

// checkRemovalWhileAway has a member miss a removal. That member may be the only one that knows a stand-in or a last copy.
func (m *removalModel) checkRemovalWhileAway(r removal) {
	away := m.anyMember()
	pulled := m.pullAll(away)
	m.logf("%s stops", away.Addr)
	away.close()
	m.settle()
	m.remove(m.anyMember(), r, pulled)
	m.connect(&away.plan)
	away.open()
	time.Sleep(2 * time.Minute)
	m.checkSafe(away, pulled)
}

// checkCollection lets retention and garbage collection run, while clients keep pulling one replaced image, and one tag that the retention
// rule covers, by its name or by its digest. Other such images may go.
func (m *removalModel) checkCollection() {
	w := m.anyMember()
	pulled := m.pullAll(w)
	var tags, replaced, used []string
	for _, name := range slices.Sorted(maps.Keys(pulled)) {
		repo, _ := splitName(name)
		switch {
		case strings.Contains(name, ":ci-"):
			tags = append(tags, name)
		case m.rows(w, repo)[name].Retention == "replaced": // a bucket does not show whether an image was replaced or its tag deleted
			replaced = append(replaced, name)
		}
	}
	stays := map[string]bool{}
	if len(tags) > 0 {
		tag := pick(m.random, tags...)
		repo, _ := splitName(tag)
		name := pick(m.random, tag, repo+"@"+pulled[tag])
		if m.tags[tag].digest.String() != pulled[tag] { // a pull of the stand-in's digest is none of the tag
			name = tag
		}
		stays[tag], used = true, append(used, name)
	}
	if len(replaced) > 0 {
		image := pick(m.random, replaced...)
		stays[image], used = true, append(used, image)
	}
	mayGo := func(name string) bool {
		return !stays[name] && (strings.Contains(name, ":ci-") || strings.Contains(name, "@"))
	}
	maps.DeleteFunc(pulled, func(name, _ string) bool { return mayGo(name) })
	maps.DeleteFunc(m.tags, func(name string, _ *build) bool { return mayGo(name) })
	m.logf("hours pass, in which clients pull %v", used)
	m.collect(func() {
		for _, name := range used {
			m.pull(m.anyMember(), name)
		}
	})
	m.checkSafe(w, pulled)
}

func (m *removalModel) checkEviction() {
	w := m.anyMember()
	pulled := m.pullAll(w)
	for name := range pulled {
		if path := strings.TrimPrefix(name, "docker.io/"); path != name && !m.hasUpstreamTag(path) {
			delete(pulled, name)
		}
	}
	m.logf("other images fill the disks")
	m.evict()
	m.checkSafe(w, pulled)
}

func (m *removalModel) hasUpstreamTag(name string) bool {
	return m.members[0].get("http://hub.test"+at(splitName(name))).status == http.StatusOK
}

// removeEverything removes what the lists show, one repository after the other.
func (m *removalModel) removeEverything() {
	w := m.anyMember()
	for _, i := range m.random.Perm(len(modelRepositories)) {
		repo := modelRepositories[i]
		m.settle()
		m.checkAccounted(w)
		for _, isTag := range []bool{true, false, false} { // deleting an index leaves its platforms untagged
			rows := m.rows(w, repo)
			for _, name := range slices.Sorted(maps.Keys(rows)) {
				switch {
				case isTag == strings.Contains(name, "@"):
				case isPushedRepo(repo):
					m.logf("delete %s: %v", name, m.delete(w, name))
				case slices.Contains(rows[name].Actions, "unpin"):
					m.logf("unpin %s", name)
					w.order(http.MethodPost, "/api/v1/unpin", fmt.Sprintf(`{"images":[%q]}`, cmp.Or(rows[name].PinnedAs, name)))
				}
			}
			time.Sleep(6 * time.Second)
		}
		m.logf("purge %s:*: %+v", repo, m.purge(w, repo+":*", false, isPushedRepo(repo) && !m.inBucket))
	}
	if m.inBucket {
		m.collect(func() {})
	}
	m.settle()
	if used, keys := m.diskUse(), m.contentKeys(); used > 0 || len(keys) > 0 {
		m.failf("not complete: the disks have %d bytes, the bucket %v, and the lists show %v; in none: %v", used, keys, m.repositorySizes(w), m.orphans())
	}
}

// isOrphan reports whether a member knows of no repository that has some content.
func isOrphan(w *pool, d content.Digest) bool {
	return !slices.ContainsFunc(modelRepositories, func(name string) bool {
		registry, repo, _ := strings.Cut(name, "/")
		in := content.Ref{Registry: registry, Repo: repo}.Repository()
		_, _, asBlob := w.store.Peek(in.Blob(d), 0)
		_, _, asManifest := w.store.Peek(in.At(d), 0)
		return asBlob == nil || asManifest == nil
	})
}

func (m *removalModel) orphans() (all []string) {
	for _, w := range m.members {
		for d, size := range m.contentOf(w) {
			if isOrphan(w, d) {
				all = append(all, fmt.Sprintf("%.19s (%d bytes) at %s", d, size, w.Addr))
			}
		}
	}
	return all
}
