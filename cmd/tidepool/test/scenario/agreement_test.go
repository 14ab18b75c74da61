package scenario

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cache/test/tunetest"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/images"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/tags"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/health"
)

// agreementRegressions are the seeds that have found a bug.
var agreementRegressions = []uint64{0, 10, 2, 11, 13, 24, 25, 32, 33, 36, 40, 41, 50, 51, 56, 70, 83, 148}

// agreement lets a site with a random configuration live for a while, and then has its registries fail.
type agreement struct {
	*wholeSite
	random       *rand.Rand
	images       []*siteImage
	forbidden    map[string]string // digests that no client may get, and why
	hasList      bool
	isBucketDown bool
	addresses    int
	log          []string
}

// TestViewsAgreeWithPulls searches for a history after which status, why, /why, ls or the web UI say something else than a real pull gets
// at some member, an action's effect is not what it has reported, or a client gets what it was denied.
func TestViewsAgreeWithPulls(t *testing.T) {
	testenv.Slow(t)
	for i, seed := range tunetest.Seeds(t, 40, agreementRegressions...) {
		bubble(t, fmt.Sprint("seed=", seed), func(t *testing.T) {
			if i > 0 {
				testenv.Extended(t)
			}
			checkAgreement(t, rand.New(rand.NewPCG(seed, 0)))
		})
	}
	for i, seed := range tunetest.Seeds(t, 100, blockingRegressions...) {
		bubble(t, fmt.Sprint("blocking=", seed), func(t *testing.T) {
			if i > 1 {
				testenv.Extended(t)
			}
			checkBlocking(t, rand.New(rand.NewPCG(seed, 1)))
		})
	}
	for i, seed := range tunetest.Seeds(t, 100, actionRegressions...) {
		bubble(t, fmt.Sprint("actions=", seed), func(t *testing.T) {
			if i > 1 {
				testenv.Extended(t)
			}
			checkActions(t, rand.New(rand.NewPCG(seed, 2)))
		})
	}
}

func checkAgreement(t *testing.T, random *rand.Rand) {
	c := &agreement{wholeSite: startSite(t, drawSetup(random)), random: random, forbidden: map[string]string{}}
	if c.setup.full {
		c.fillDisks()
	}
	c.deploy()
	if c.setup.aged { // a digest counts as a tag's earlier image only if the tag has had it for half a day
		c.restartAfter(13 * time.Hour)
		for _, x := range c.images {
			c.compare(x, c.anyMember())
		}
		c.settle()
	}
	for range 2 + random.IntN(7) {
		c.step()
	}
	c.checkOutage()
}

func (c *agreement) logf(format string, args ...any) {
	c.log = append(c.log, time.Now().Format("Jan 2 15:04:05 ")+fmt.Sprintf(format, args...))
}

func (c *agreement) failf(format string, args ...any) {
	c.t.Helper()
	c.t.Fatalf("%s\n%+v\n%s", fmt.Sprintf(format, args...), c.setup, strings.Join(c.log, "\n"))
}

func (c *agreement) anyMember() *pool { return pick(c.random, c.members...) }

// newPull returns the pull of a new node.
func (c *agreement) newPull(x *siteImage, client clientModel, via func() *pool) *modelPull {
	c.addresses++
	p := &modelPull{clientModel: client, via: via, address: fmt.Sprintf("10.0.%d.%d", c.addresses/250, c.addresses%250+1),
		platform: x.platform, repository: x.called}
	if c.setup.asksCallers() {
		p.user = "ann"
	}
	return p
}

// pull returns the digest that a new node has pulled completely, or "" and the error.
func (c *agreement) pull(x *siteImage, p *modelPull) (resolved, pulled string, err error) {
	resolved, err = p.run(x.reference)
	if why := c.forbidden[resolved]; why != "" {
		c.failf("%s resolves to %s, which is %s", x.name(), resolved, why)
	}
	if err == nil {
		pulled = resolved
	}
	return resolved, pulled, err
}

// node returns the client that the views speak for: an anonymous runtime.
func (c *agreement) node(x *siteImage, w *pool) *modelPull {
	p := c.newPull(x, x.client, func() *pool { return w })
	if x.client == buildKitModel {
		p.clientModel = containerdModel
	}
	p.user = ""
	return p
}

func (c *agreement) why(x *siteImage, w *pool, inOutage bool) tags.Explanation {
	q := url.Values{"image": {x.name()}, "outage": {fmt.Sprint(inOutage)}, "platform": {x.platform}}
	return docOf[tags.Explanation](c.t, w, tags.WhyPath+"?"+q.Encode())
}

var pageDigest = regexp.MustCompile(`A pull gets (sha256:[0-9a-f]+)|$`)

// compare checks all views of one member against a pull through it, and returns what that has got.
func (c *agreement) compare(x *siteImage, w *pool) string {
	before := c.decisions(x)
	why := c.why(x, w, false)
	page := w.get("/why?image=" + url.QueryEscape(x.name()))
	if after := c.decisions(x); after != before {
		c.failf("dry runs of %s have changed\n%s into\n%s", x.name(), before, after)
	}
	resolved, pulled, err := c.pull(x, c.node(x, w))
	c.logf("a node pulls %s through %s: %.19s, %v", x.name(), w.Addr, resolved, err)
	// A platform that was recalled while its index was unknown blocks only itself.
	if strings.Contains(strings.Join(why.Reasons, " "), "its platform "+x.platform+" was recalled") && why.Digest == resolved && pulled == "" {
		return ""
	}
	if why.Digest != pulled {
		c.failf("a pull of %s gets %q (%v), but why says %+v", x.name(), pulled, err, why)
	}
	knowsPlatform := x.arrival != "warmed" && x.arrival != "pinned" // the page answers for the platforms in use
	if said := pageDigest.FindStringSubmatch(string(page.body))[1]; said != pulled && knowsPlatform {
		_, text, _ := strings.Cut(string(page.body), "</form>")
		c.failf("a pull of %s gets %q (%v), but /why says %q", x.name(), pulled, err, text)
	}
	isOnlyNamed := err != nil && strings.Contains(err.Error(), "GET manifests/"+resolved[:min(len(resolved), 19)]) // lists have stored images
	if x.isTag() && !(isOnlyNamed && resolved != "") && (resolved != "" || x.called == x.registry+"/"+x.repo || !c.setup.asksCallers()) {
		c.compareLists(x, w, resolved)
	}
	return pulled
}

// decisions returns what a dry run must leave alone.
func (c *agreement) decisions(x *siteImage) (text string) {
	tag := cache.Ref{Registry: x.registry, Repo: x.repo}.Tagged("1")
	time.Sleep(3 * time.Second) // for the members to tell each other
	for _, w := range c.members {
		records, failures := w.store.InUse().Lists()
		if r, ok := records.Get(tag.String()); ok {
			text += fmt.Sprintln(r.Used, r.Uses)
		}
		text += fmt.Sprintln(w.store.History(tag), len(w.store.AdmissionOf(tag).Periods), w.store.Pulled(tag), failures.Change())
	}
	return text
}

// compareLists checks ls and the web UI, which have tags under their own registries, and none that clients pull with their credentials.
func (c *agreement) compareLists(x *siteImage, w *pool, resolved string) {
	time.Sleep(1500 * time.Millisecond) // for the members to tell each other
	n := c.readLists(x, w, resolved)
	// The lists retry an unreachable bucket for a second, in which a background request may come due. One of their own would recur.
	for retries := 2; n > 0 && c.isBucketDown && retries > 0; retries-- {
		n = c.readLists(x, w, resolved)
	}
	if n > 0 {
		c.failf("the lists have made %d upstream requests, want none", n)
	}
}

// readLists compares each list with the resolved digest, and returns how many upstream requests were made meanwhile.
func (c *agreement) readLists(x *siteImage, w *pool, resolved string) int {
	requests := c.upstreamRequests()
	var shown []images.StoredImage
	said := map[string]string{"ls": "", "the list of tags": "", "the image's page": ""}
	for view, rows := range map[string][]images.StoredImage{
		"ls":               docOf[images.Images](c.t, w, "/api/v1/images?here=false&search="+x.repo).Images,
		"the list of tags": docOf[struct{ Tags []images.StoredImage }](c.t, w, "/api/v1/tags?search="+x.repo).Tags,
	} {
		shown = append(shown, rows...)
		if i := slices.IndexFunc(rows, func(i images.StoredImage) bool { return i.Image == x.canonical() && !i.Fails }); i >= 0 {
			said[view] = rows[i].Digest
		}
	}
	if path := "/api/v1/image?image=" + url.QueryEscape(x.name()); w.admin(path).status == http.StatusOK {
		said["the image's page"] = docOf[struct{ Serving struct{ Digest string } }](c.t, w, path).Serving.Digest
	}
	if c.isByCaller(x) {
		resolved = ""
	}
	for view, digest := range said {
		if digest != resolved {
			c.failf("%s has %q for %s, want %q: %+v", view, digest, x.name(), resolved, shown)
		}
	}
	return c.upstreamRequests() - requests
}

// risks returns the reasons of the images that status reports at risk, after checking that all members say the same and leave none out.
func (c *agreement) risks() map[string]string {
	reasons := map[string]string{}
	first := c.members[0].survival()
	for _, w := range c.members[1:] {
		if other := w.survival(); other != first {
			c.failf("one member reports %s, and another %s", first, other)
		}
	}
	report := cmp.Or(docOf[health.Status](c.t, c.members[0], "/api/v1/status").Outage, &cache.InUseReport{})
	for _, risk := range report.AtRisk {
		c.logf("at risk: %s: %s %s", risk.Image, risk.Reason, risk.Detail)
		reasons[risk.Image] = string(risk.Reason)
	}
	inUse := slices.DeleteFunc(slices.Clone(c.images), func(x *siteImage) bool { return !x.isInUse() })
	if report.InUse < len(inUse) || c.hasList && reasons["unconfigured.test/app:1"] != "registry not configured" {
		c.failf("%d images are in use, besides a listed one of an unconfigured registry, but status says %s", len(inUse), first)
	}
	return reasons
}

func (x *siteImage) isInUse() bool {
	return x.arrival == "listed" || !x.isDeleted && (x.arrival == "pulled" || x.arrival == "resolved")
}

func (c *agreement) checkOutage() {
	c.members[0].survival() // it starts the work on anything that it finds pending
	c.settle()
	requests := c.upstreamRequests()
	risks := c.risks()
	predicted := map[*siteImage]tags.Explanation{}
	for _, x := range c.images {
		predicted[x] = c.why(x, c.anyMember(), true)
	}
	if n := c.upstreamRequests() - requests; n > 0 {
		c.failf("status and why --outage have made %d upstream requests, want none", n)
	}
	extent := pick(c.random, "everything", "everything", "everything", "corp.test", "the bucket")
	c.logf("%s is down", extent)
	c.storage.IsDown.Store(extent != "corp.test")
	c.isBucketDown = extent != "corp.test" && c.setup.bucket != "none"
	if extent != "the bucket" {
		c.corp.When().Status(http.StatusServiceUnavailable)
	}
	if extent == "everything" {
		c.hub.When().Status(http.StatusServiceUnavailable)
	}
	for _, x := range c.images {
		isExact := extent == "everything" && !(c.setup.chained && x.origin == c.hub) // otherwise some upstream may still supply it
		for _, w := range c.members {
			pulled := c.compare(x, w)
			if p := predicted[x]; isExact && p.Digest != pulled {
				c.failf("in the outage, a pull of %s gets %q, but why --outage said %+v", x.name(), pulled, p)
			}
		}
		c.checkReadiness(x, risks[x.canonical()], isExact)
		c.checkOutsiders(x)
	}
}

// checkReadiness checks status against the pull of an image's own client, whose requests go to any member.
func (c *agreement) checkReadiness(x *siteImage, risk string, isExact bool) {
	_, pulled, err := c.pull(x, c.newPull(x, x.client, c.anyMember))
	dependsOnCaller := c.isByCaller(x) && (x.isPrivate || c.setup.access == "caller") ||
		c.setup.asksCallers() && c.setup.names != "direct" && x.client.pings
	switch {
	case x.isInUse() && risk == "" && pulled == "" && (isExact || !x.isTouched):
		c.failf("%s was reported as safe, but its pull fails: %v", x.name(), err)
	case risk == "caller credentials" && (dependsOnCaller || x.isDeleted):
	case risk != "" && pulled != "" && isExact:
		c.failf("%s was reported as at risk (%s), but its pull works", x.name(), risk)
	case !x.isTouched && (risk != "" || pulled == ""):
		c.failf("nothing has happened to %s, but it was at risk (%q) or fails: %v", x.name(), risk, err)
	}
}

func (c *agreement) checkOutsiders(x *siteImage) {
	if !x.isPrivate || !c.isByCaller(x) {
		return
	}
	for _, w := range c.members {
		for _, user := range []string{"", "eve"} {
			for _, reference := range []string{"1", x.versions[0].String()} {
				if a := w.get(at(x.called, reference), as(user)...); a.status == http.StatusOK {
					c.failf("%q gets the private %s:%s through %s", user, x.called, reference, w.Addr)
				}
			}
		}
	}
}
