package command

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cache/test/tunetest"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/airgap/bundle"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// TestSiteOverYears simulates the visits to an air-gapped site with the real commands, bundles and servers, and checks the promises of
// docs/air-gap.md after each import. A seed decides what goes wrong, and its remainder by 8 what kind of site it is.
func TestSiteOverYears(t *testing.T) {
	testenv.Slow(t)
	testenv.Extended(t)
	t.Parallel()
	for _, seed := range tunetest.Seeds(t, 16, 1, 86) { // 86 found a bug
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			t.Parallel()
			newYears(t, int(seed)).run()
		})
	}
}

// simDisk is a bundle on its way to the site.
type simDisk struct {
	file        string
	serial      int      // later bundles have higher ones
	list        []string // nil: it is no list
	images      map[string]carried
	onePlatform bool // it was written with --platform
	misdated    bool // by a clock that was ahead
	repairs     bool // it was written with --want
}

// carried is what a bundle has of a release.
type carried struct {
	release *release
	parts   []string
}

// years is one run of the simulation.
type years struct {
	t        *testing.T
	random   *rand.Rand
	calendar *calendar
	upstream *publisher
	from     []string // the flags by which export reaches the upstream
	site     *watchedSite
	dir, key string

	wrongExporter bool // the exporting host's clock is sometimes wrong
	list          []string
	disks         []*simDisk // all that were written
	delayed       []*simDisk
	receipt       string // the last one that came back
	story         []string
	broken        map[string]bool
}

var simRepos = []string{"docker.io/library/app", "lab.test/org/tool"}

func newYears(t *testing.T, seed int) *years {
	y := &years{t: t, random: rand.New(rand.NewPCG(uint64(seed), 0)), calendar: newCalendar(), dir: t.TempDir(), broken: map[string]bool{}}
	y.key = (&airGap{t: t, dir: y.dir}).newKey("sign.key")
	members, disk, siteClock, deltas := 1, "1GiB", time.Duration(0), false
	switch seed % 8 {
	case 1:
		disk = "768KiB"
	case 2:
		members = 3
	case 3, 6:
		y.wrongExporter = true
	case 4:
		deltas = true
	case 5:
		siteClock = time.Duration(y.random.IntN(800)-400) * simDay
	}
	y.upstream = newPublisher(y.random, deltas)
	registry := origintest.Serve(t, y.upstream.origin).URL
	y.from = []string{"--from", registry}
	if deltas {
		file := "missing: 0s\ntags: [{match: '**', fresh: never}]\nupstreams: {lab.test: {endpoints: ['" + registry + "/v2/lab.test']}}\n"
		y.from = startSite(t, time.Now, 1, "1GiB", registry+"/v2/docker.io", file).flags(0)
	}
	y.site = y.newSite(members, disk, siteClock)
	return y
}

func (y *years) newSite(members int, disk string, clockError time.Duration) *watchedSite {
	s := startSite(y.t, y.calendar.offBy(clockError), members, disk, origintest.Dead(y.t), offlineSite)
	return &watchedSite{simSite: s, tight: disk != "1GiB", replacedAt: map[*release]time.Time{}}
}

func (y *years) chance(percent int) bool { return y.random.IntN(100) < percent }

func (y *years) tell(format string, args ...any) {
	y.story = append(y.story, strings.ReplaceAll(fmt.Sprintf(format, args...), y.dir+"/", ""))
}

// violated reports the first violation of each promise.
func (y *years) violated(promise, format string, args ...any) {
	y.tell("VIOLATED: "+format, args...)
	if !y.broken[promise] {
		y.t.Errorf("%s: %s", promise, fmt.Sprintf(format, args...))
	}
	y.broken[promise] = true
}

func (y *years) run() {
	defer func() {
		if y.t.Failed() {
			y.t.Log(strings.Join(y.story, "\n"))
		}
	}()
	for _, repo := range simRepos {
		y.release(repo)
		y.list = append(y.list, repo+":stable", fmt.Sprintf("%s:1.%d", repo, y.upstream.serial))
	}
	if y.chance(30) { // the first disk comes without a list
		y.deliver(y.site, false, y.export(y.calendar.now, y.list[:2]...))
		y.calendar.skip(simDay)
		y.deliver(y.site, false, y.exportList(y.calendar.now))
	}
	const visits = 12
	sweptAt := 2 + y.random.IntN(visits-2)
	for visit := range visits {
		y.calendar.skip(time.Duration(20+y.random.IntN(30)) * simDay)
		y.tell("--- visit %d", visit)
		if visit == sweptAt {
			y.site.awaitCleanUp(y.calendar)
		}
		y.changeUpstream()
		y.visit()
	}
	y.rebuild()
	y.completeVisit()
}

func (y *years) release(repo string) *release {
	platforms := []string{amd64}
	if repo == simRepos[0] {
		platforms = append(platforms, arm64)
	}
	r := y.upstream.publish(repo, platforms, "stable", fmt.Sprint("1.", y.upstream.serial+1))
	y.tell("release %d is %s", r.serial, r.name())
	return r
}

// changeUpstream plays a month at the registries, and edits the list.
func (y *years) changeUpstream() {
	for _, repo := range simRepos {
		old := y.upstream.tags[repo+":stable"]
		if y.chance(55) {
			r := y.release(repo)
			if y.chance(70) { // the list follows the version
				y.list = slices.DeleteFunc(y.list, func(name string) bool { return strings.HasPrefix(name, repo+":1.") })
				y.list = append(y.list, fmt.Sprintf("%s:1.%d", repo, r.serial))
			}
			if y.chance(15) { // a deployment still needs the old digest
				y.list = append(slices.DeleteFunc(y.list, func(name string) bool { return strings.Contains(name, "@") }), old.name())
			}
			if y.chance(20) {
				y.upstream.loseLayer(r)
				y.tell("it has lost a layer")
			}
		}
		if !slices.Contains(y.list, repo+":stable") && y.chance(50) {
			y.list = append(y.list, repo+":stable")
		}
	}
	pick := func() string { return y.list[y.random.IntN(len(y.list))] }
	if y.chance(60) {
		y.upstream.sign(y.upstream.find(pick()))
	}
	if y.chance(30) {
		y.upstream.attest(y.upstream.find(pick()))
	}
	if y.chance(20) {
		y.upstream.untag(pick())
	}
	if y.chance(20) {
		y.upstream.repair()
	}
	if len(y.list) > 2 && y.chance(25) {
		y.list = without(y.list, []string{pick()})
	}
}

// export writes a bundle, and reads what it has; nil: nothing could be exported.
func (y *years) export(now func() time.Time, args ...string) *simDisk {
	y.calendar.skip(time.Minute)
	d := &simDisk{file: filepath.Join(y.dir, fmt.Sprint(len(y.disks), ".tar")), serial: len(y.disks), images: map[string]carried{},
		repairs: slices.Contains(args, "--want"), misdated: now().Sub(y.calendar.now()) > simDay}
	code, output := commandAt(y.t.Context(), now, slices.Concat([]string{"export", "-o", d.file, "--sign-key", y.key}, y.from, args)...)
	y.tell("export %v: exit %d\n%s", args, code, output)
	if code != 0 && code != partlyDone {
		return nil
	}
	if strings.Contains(output, "clock") && y.calendar.now().Sub(now()) > simDay {
		return y.export(y.calendar.now, args...) // the operator heeds the warning
	}
	b, err := bundle.Open(d.file, nil)
	y.site.must(err)
	defer b.Close()
	for _, i := range b.Images {
		ref, _ := i.Ref()
		c := carried{release: y.upstream.releases[ref.At(i.Digest).String()]}
		has := func(objects []bundle.Object, d content.Digest) bool {
			return slices.ContainsFunc(objects, func(o bundle.Object) bool { return o.Digest == d })
		}
		for _, platform := range c.release.platforms {
			if len(i.Platforms) == 0 || platform == amd64 {
				c.parts = append(c.parts, platform)
			}
		}
		for _, s := range c.release.signatures {
			if has(i.Blobs, s.Digest) {
				c.parts = append(c.parts, s.Digest.String())
			}
		}
		for _, referrer := range c.release.referrers {
			if has(i.Manifests, referrer) {
				c.parts = append(c.parts, referrer.String())
			}
		}
		d.images[i.Name] = c
	}
	d.onePlatform = slices.ContainsFunc(b.Images, func(i bundle.Image) bool { return len(i.Platforms) > 0 })
	y.disks = append(y.disks, d)
	return d
}

func (y *years) exportList(now func() time.Time, flags ...string) *simDisk {
	d := y.export(now, slices.Concat([]string{"--list", "plant"}, flags, y.list)...)
	if d != nil {
		d.list = slices.Clone(y.list)
	}
	return d
}

// visit writes this month's bundles, and brings those to the site that arrive.
func (y *years) visit() {
	now, flags := y.calendar.now, []string{}
	if y.wrongExporter && y.chance(20) {
		now = y.calendar.offBy(time.Duration(2*y.random.IntN(2)-1) * 1000 * simDay)
	}
	if y.receipt != "" {
		flags = append(flags, "--have", y.receipt)
	}
	if y.chance(8) {
		flags = append(flags, "--platform", amd64)
	}
	var written []*simDisk
	if want := filepath.Join(y.dir, "want.txt"); y.chance(70) && os.Rename(want, want+".old") == nil {
		written = append(written, y.export(y.calendar.now, "--want", want+".old"))
	}
	written = append(written, y.exportList(now, flags...))
	arriving := y.delayed
	y.delayed = nil
	for _, d := range written {
		switch fate := y.random.IntN(100); {
		case d == nil || fate < 8:
		case fate < 25:
			y.delayed = append(y.delayed, d)
		default:
			arriving = append(arriving, d)
		}
	}
	if len(y.disks) > 0 && y.chance(20) {
		arriving = append(arriving, y.disks[y.random.IntN(len(y.disks))])
	}
	y.random.Shuffle(len(arriving), func(a, b int) { arriving[a], arriving[b] = arriving[b], arriving[a] })
	for _, d := range arriving {
		y.arrive(d)
	}
}

// arrive imports a disk, which may be damaged. The import may be interrupted, and its receipt lost.
func (y *years) arrive(d *simDisk) {
	removes := y.chance(75)
	receipt := filepath.Join(y.dir, fmt.Sprint("receipt-", len(y.story)))
	flags := []string{"--receipt", receipt, "--sign-key", y.key}
	switch fate := y.random.IntN(100); {
	case fate < 10:
		data, err := os.ReadFile(d.file)
		y.site.must(err)
		data[len(data)/2+y.random.IntN(len(data)/2)]++
		damaged := *d
		damaged.file += ".damaged"
		y.site.must(os.WriteFile(damaged.file, data, 0o600))
		y.load(y.t.Context(), y.site, removes, append(flags, "--keep-going"), &damaged)
	case fate < 25:
		y.interrupt(d, removes)
		if y.chance(50) {
			break
		}
		fallthrough
	default:
		y.deliverWith(y.site, removes, flags, d)
	}
	if _, err := os.Stat(receipt); err == nil && y.chance(80) {
		y.receipt = receipt
	}
}

// interrupt ends an import before one of its first writes.
func (y *years) interrupt(d *simDisk, removes bool) {
	ctx, cancel := context.WithCancel(y.t.Context())
	defer cancel()
	var writes atomic.Int32
	limit := int32(y.random.IntN(30))
	forward := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: y.site.members[0].Addr.String()})
	forward.Transport = y.site.client.Transport
	forward.ErrorHandler = func(http.ResponseWriter, *http.Request, error) {}
	front := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodGet && r.Method != http.MethodHead && writes.Add(1) > limit {
			cancel()
			panic(http.ErrAbortHandler)
		}
		forward.ServeHTTP(w, r)
	}))
	defer front.Close()
	y.load(ctx, y.site, removes, []string{"--listen", front.Listener.Addr().String()}, d)
}

func (y *years) deliver(s *watchedSite, removes bool, disks ...*simDisk) importRun {
	return y.deliverWith(s, removes, nil, disks...)
}

// deliverWith imports disks, and follows the advice that import gives.
func (y *years) deliverWith(s *watchedSite, removes bool, flags []string, disks ...*simDisk) importRun {
	run := y.load(y.t.Context(), s, removes, flags, disks...)
	if run.code == failed && y.deleteAsAdvised(s, run) {
		run = y.load(y.t.Context(), s, removes, flags, disks...)
	}
	if run.code != 0 && run.names("--as-newest") && s == y.site && disks[0] == y.disks[len(y.disks)-1] {
		run = y.load(y.t.Context(), s, removes, append(flags, "--as-newest"), disks...)
	}
	return run
}

// deleteAsAdvised runs the tidepool delete that an import has printed, and reports whether there was one.
func (y *years) deleteAsAdvised(s *watchedSite, run importRun) bool {
	_, advice, ok := strings.Cut(run.output, "  tidepool delete ")
	if ok {
		images, _, _ := strings.Cut(advice, "\n")
		code, output := commandAt(y.t.Context(), s.now, slices.Concat([]string{"delete", "--yes"}, s.flags(0)[:2], strings.Fields(images))...)
		y.tell("delete %s: exit %d\n%s", images, code, output)
		s.view = y.look(s, nil)
	}
	return ok
}

// load runs tidepool import, and checks the site afterwards.
func (y *years) load(ctx context.Context, s *watchedSite, removes bool, flags []string, disks ...*simDisk) importRun {
	y.calendar.skip(time.Minute)
	for _, d := range disks {
		flags = append(slices.Clip(flags), d.file)
	}
	if removes {
		flags = append(flags, "--remove", "--yes")
	}
	local := s.flags(y.random.IntN(3))
	if slices.Contains(flags, "--listen") {
		local = local[2:]
	}
	run := importRun{disks: disks, removes: removes}
	run.code, run.output = commandAt(ctx, s.now,
		slices.Concat([]string{"import", "--verify-key", y.key, "--want", filepath.Join(y.dir, "want.txt")}, local, flags)...)
	y.tell("import %v: exit %d\n%s", flags, run.code, run.output)
	y.check(s, run)
	return run
}

// rebuild fills two empty sites from all disks: one in a single import, and one disk by disk before that, in other orders.
func (y *years) rebuild() {
	shuffled := func() []*simDisk {
		all := slices.Clone(y.disks)
		y.random.Shuffle(len(all), func(a, b int) { all[a], all[b] = all[b], all[a] })
		return all
	}
	var results [2][]string
	for n := range results {
		y.tell("--- rebuild %d", n)
		s := y.newSite(1, "1GiB", 0)
		for _, d := range shuffled()[:n*len(y.disks)/2] {
			y.deliver(s, false, d)
		}
		y.deliver(s, true, shuffled()...)
		results[n] = s.view.describe(y.list)
		s.stop()
	}
	if !slices.Equal(results[0], results[1]) {
		y.violated(anyOrder, "one site has %q, the other %q", without(results[0], results[1]), without(results[1], results[0]))
	}
}

// completeVisit brings the whole list without a fault, and waits until all that it has replaced is due.
func (y *years) completeVisit() {
	y.tell("--- complete visit")
	y.upstream.repair()
	d := y.exportList(y.calendar.now)
	for n := range 2 {
		run := y.deliver(y.site, true, d)
		if n == 1 { // a copy of the first disk, which has no list, may have brought an image back
			y.deleteAsAdvised(y.site, run)
		}
		if run.code != 0 {
			y.violated(staysBounded, "a complete visit exits with %d", run.code)
		}
		y.calendar.skip(31 * simDay)
	}
	var departures []string
	for range 5 { // signatures go after their images, and each member cleans up by itself
		y.site.awaitCleanUp(y.calendar)
		if departures = y.departuresFromList(y.site); departures == nil {
			return
		}
	}
	y.violated(staysBounded, "%s", departures[0])
}
