package scenario

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cache/test/tunetest"
)

// ciFarm builds, signs, promotes and deploys one application.
type ciFarm struct {
	*hostingSite
	random *rand.Rand

	today, commits, dependencies int
	builds                       []*ciBuild
	deployments                  []*deployment
	listed                       []string
	pulls                        int
	pushed, exempt               map[content.Digest]int64 // sizes; exempt is what no rule may remove
}

// ciBuild is a merged index.
type ciBuild struct {
	tag       string
	index     []byte
	platforms [][]byte
	parts     [][]byte // all of its manifests and blobs
}

// deployment runs a build until a day. Its nodes pull again at intervals below the rule's period or, if it is listed, only at the end.
type deployment struct {
	reference       string
	manifest        []byte
	isListed        bool
	nextPull, until int
}

const (
	ciKeepDays = 30
	ciYearDays = 365
)

func (f *ciFarm) pushBlob(b *ciBuild, text string, size int) []byte {
	layer := []byte(text + strings.Repeat(" ", max(0, size-len(text))))
	if f.next().head("/v2/"+ciRepo+"/blobs/"+content.Sum(layer).String(), asCrane...).status != http.StatusOK {
		f.next().blob(ciRepo, layer)
	}
	return f.record(b, layer)
}

func (f *ciFarm) pushManifest(b *ciBuild, tag string, manifest []byte) []byte {
	if tag == "" {
		tag = digestOfManifest(manifest)
	}
	f.next().manifest(ciRepo, tag, manifest).is(f.t, http.StatusCreated)
	return f.record(b, manifest)
}

func (f *ciFarm) record(b *ciBuild, data []byte) []byte {
	b.parts, f.pushed[content.Sum(data)] = append(b.parts, data), int64(len(data))
	return data
}

func (f *ciFarm) exemptAll(b *ciBuild) {
	for _, data := range b.parts {
		f.exempt[content.Sum(data)] = int64(len(data))
	}
}

// build runs the pipeline of one commit. One in thirty fails before its platforms are merged.
func (f *ciFarm) build() {
	f.commits++
	if f.random.IntN(10) == 0 {
		f.dependencies++
	}
	b := &ciBuild{tag: fmt.Sprint("commit-", f.commits)}
	f.pushBlob(b, "{}", 0)
	var entries []desc
	var layers [][]byte
	for _, platform := range []string{"amd64", "arm64"} {
		own := [][]byte{
			f.pushBlob(b, fmt.Sprint("base ", platform, f.today/30), 32<<10),
			f.pushBlob(b, fmt.Sprint("dependencies ", platform, f.dependencies), 16<<10),
			f.pushBlob(b, b.tag+platform, 8<<10),
		}
		image := f.pushManifest(b, "", manifestOf(nil, own...))
		provenance := f.pushManifest(b, "", manifestOf(nil, f.pushBlob(b, "provenance "+b.tag+platform, 0)))
		ofRunner := []desc{descOf(imageType, image), descOf(imageType, provenance)}
		f.pushManifest(b, "", indexOf(nil, ofRunner...))
		entries, layers, b.platforms = append(entries, ofRunner...), append(layers, own...), append(b.platforms, image)
	}
	steps := new(ciBuild)
	config := descOf("application/vnd.buildkit.cacheconfig.v0", f.pushBlob(steps, "steps of "+b.tag, 0))
	f.pushManifest(steps, "buildcache", manifestOf(desc{"config": config}, append(layers, f.pushBlob(steps, "objects of "+b.tag, 16<<10))...))
	if f.random.IntN(30) == 0 {
		f.exemptAll(b)
		return
	}
	b.index = f.pushManifest(b, b.tag, indexOf(nil, entries...))
	f.pushManifest(b, "latest", b.index)
	f.pushManifest(b, "sha256-"+content.Sum(b.index).Hex()+".sig", manifestOf(nil, f.pushBlob(b, "signature of "+b.tag, 0)))
	f.pushManifest(b, "", manifestOf(desc{"subject": descOf(indexType, b.index)}, f.pushBlob(b, "SBOM of "+b.tag, 2<<10)))
	f.builds = append(f.builds, b)
}

// promote moves staging to the last build, and every fourth week prod too.
func (f *ciFarm) promote(isProdKept bool) {
	b := f.builds[len(f.builds)-1]
	f.pushManifest(b, "staging", b.index)
	if f.today%28 != 4 {
		return
	}
	f.pushManifest(b, "prod", b.index)
	if isProdKept {
		f.exemptAll(b)
	}
}

// deploy starts the last build somewhere, for up to four months.
func (f *ciFarm) deploy() {
	b := f.builds[len(f.builds)-1]
	d := &deployment{reference: b.tag, manifest: b.index, nextPull: f.today, until: f.today + f.random.IntN(120), isListed: f.random.IntN(4) == 0}
	switch f.random.IntN(3) {
	case 0:
		d.reference = digestOfManifest(b.index)
	case 1:
		d.reference, d.manifest = digestOfManifest(b.platforms[1]), b.platforms[1]
	}
	if d.isListed {
		d.nextPull = d.until
	}
	f.deployments = append(f.deployments, d)
}

// runDeployments pulls what is due, and sends the list of images in use.
func (f *ciFarm) runDeployments() {
	listed := []string{ciRepo + ":latest"}
	for _, d := range f.deployments {
		if d.nextPull == f.today {
			f.pullWhole(d.reference, d.manifest)
			d.nextPull = min(f.today+1+f.random.IntN(ciKeepDays-1), max(d.until, f.today+1))
		}
		if d.isListed {
			separator := map[bool]string{true: "@", false: ":"}[strings.Contains(d.reference, ":")]
			listed = append(listed, ciRepo+separator+d.reference)
		}
	}
	f.deployments = slices.DeleteFunc(f.deployments, func(d *deployment) bool { return d.until <= f.today })
	if !slices.Equal(listed, f.listed) {
		f.next().replacesList(listOf(listed...))
		f.listed = listed
	}
}

// pullWhole pulls an image and the layers of its first platform, as a tool that keeps nothing else alive.
func (f *ciFarm) pullWhole(reference string, manifest []byte) {
	f.t.Helper()
	f.pulls++
	a := f.next().get("/v2/"+ciRepo+"/manifests/"+reference, asCrane...)
	if a.status != http.StatusOK || manifest != nil && string(a.body) != string(manifest) || !f.exists(ciRepo, reference) {
		f.t.Fatalf("on day %d, the deployed image %s is gone: %v", f.today, reference, a)
	}
	var m struct{ Manifests, Layers []struct{ Digest string } }
	orFatal(f.t, json.Unmarshal(a.body, &m))
	for _, layer := range m.Layers {
		f.next().get("/v2/"+ciRepo+"/blobs/"+layer.Digest).is(f.t, http.StatusOK)
	}
	if len(m.Manifests) > 0 {
		f.pulls--
		f.pullWhole(m.Manifests[0].Digest, nil)
	}
}

func sumOfSizes(sizes map[content.Digest]int64) (n int64) {
	for _, size := range sizes {
		n += size
	}
	return n
}

// TestYearOfCIStaysWithinOneRule checks that the store levels off, that no push is rejected, and that nothing deployed disappears. What
// has been in production and what a failed build has pushed by digest stays, and is left out of the figures.
func TestYearOfCIStaysWithinOneRule(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	// Even in virtual time, a server's timers make a year cost half a minute, and gossip far more. So some runs have days of two minutes.
	const briefDay = 2 * time.Minute
	for _, run := range []struct {
		kind  string
		day   time.Duration
		needs func(*testing.T)
	}{
		{onDisk, briefDay, testenv.Extended},
		{onDisk, day, testenv.NeedsLong}, {inBucket, day, testenv.NeedsLong}, {inCluster, briefDay, testenv.NeedsLong},
	} {
		for _, seed := range tunetest.Seeds(t, 1, 1) {
			bubble(t, fmt.Sprintf("%s/%v/%d", run.kind, run.day, seed), func(t *testing.T) {
				run.needs(t)
				runYearOfCI(t, run.kind, run.day, seed)
			})
		}
	}
}

func runYearOfCI(t *testing.T, kind string, oneDay time.Duration, seed uint64) {
	push := fmt.Sprintf("rules: [{on: '**:prod'}, {on: '%s/**', newest: 10, keep: %v}]", apps, ciKeepDays*oneDay)
	if oneDay != day { // the default periods must shrink too, and then the earlier images of prod expire as well
		push += fmt.Sprintf(", untagged: %v, replaced: %v", oneDay, ciKeepDays*oneDay)
	}
	f := &ciFarm{
		hostingSite: startHostingSite(t, kind, fleetSetup{push: push, disk: "16MiB"}), random: rand.New(rand.NewPCG(seed, 0)),
		pushed: map[content.Digest]int64{}, exempt: map[content.Digest]int64{},
	}
	var peaks [4]int64 // by quarter, for each replica
	for ; f.today < ciYearDays && !t.Failed(); f.today++ {
		for n := f.random.IntN(3); f.today%7 < 5 && n >= 0; n-- {
			f.build()
		}
		if len(f.builds) > 0 && f.today%7 == 4 {
			f.promote(oneDay == day)
			f.deploy()
		}
		f.runDeployments()
		time.Sleep(oneDay)
		quarter := f.today * 4 / ciYearDays
		peaks[quarter] = max(peaks[quarter], f.stored()/int64(max(1, f.replicas))-sumOfSizes(f.exempt))
	}
	total := sumOfSizes(f.pushed)
	t.Logf("%d commits have pushed %d KiB, of which %d KiB are exempt; %d pulls; peak use by quarter: %d, %d, %d and %d KiB",
		f.commits, total>>10, sumOfSizes(f.exempt)>>10, f.pulls, peaks[0]>>10, peaks[1]>>10, peaks[2]>>10, peaks[3]>>10)
	if level := max(peaks[1], peaks[2]); peaks[3] > level*5/4 || peaks[3] > total/5 {
		t.Errorf("use has not leveled off: the peaks by quarter are %d bytes, of %d pushed", peaks, total)
	}
}
