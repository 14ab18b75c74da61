package scenario

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/images"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/newimages"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/recalls"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/health"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// blockingRegressions are the seeds of checkBlocking that run by default, or have found a bug.
var blockingRegressions = []uint64{0, 1, 21, 118, 119}

// blocking follows one tag under an admit rule through a random series of moves, signatures, scans, commands, outages and restarts.
type blocking struct {
	*agreement
	image    *siteImage
	unsigned map[string]bool
	recalled map[string]bool
	rejected map[string]string // the finding, by digest, unless the image was admitted afterwards
	outage   *origintest.Rule  // nil: the registry is up
	pulled   string            // what the last pull of the tag got
}

func checkBlocking(t *testing.T, random *rand.Rand) {
	setup := siteSetup{members: pick(random, 1, 3), names: "direct", access: "anonymous", bucket: "none"}
	rule := pick(random, "age", "signature", "allowlist", "age and signature", "allowlist and signature")
	setup.aged = strings.Contains(rule, "age")
	setup.signed = strings.Contains(rule, "signature")
	setup.allowlist = strings.Contains(rule, "allowlist")
	c := &blocking{
		agreement: &agreement{wholeSite: startSite(t, setup), random: random, forbidden: map[string]string{}},
		unsigned:  map[string]bool{}, recalled: map[string]bool{}, rejected: map[string]string{},
	}
	c.image = &siteImage{origin: c.hub, registry: "docker.io", repo: "team/app", called: "docker.io/team/app", reference: "1",
		client: containerdModel, platform: "linux/amd64", arrival: "pulled"}
	c.move(true)
	c.checkViews()
	if setup.allowlist {
		c.admit(c.image)
	}
	for range 14 {
		c.step()
		c.checkViews()
	}
}

func (c *blocking) step() {
	versions := c.image.versions
	newest := versions[len(versions)-1]
	some := pick(c.random, newest, newest, pick(c.random, versions...))
	switch pick(c.random, "move", "move", "move", "sign", "scan", "scan", "admit", "admit", "admit", "recall", "recall", "outage", "restart") {
	case "move":
		c.move(c.random.IntN(3) > 0)
	case "sign":
		c.sign(some)
	case "scan":
		c.reject(some)
	case "admit":
		c.admit(pick(c.random, c.image, c.byDigest(some)))
	case "recall":
		c.recall(some.String())
	case "outage":
		c.toggleOutage()
	case "restart":
		pause := pick(c.random, time.Minute, 13*time.Hour, 4*aDay)
		c.logf("all members restart after %v", pause)
		c.restartAfter(pause)
	}
}

func (c *blocking) byDigest(d content.Digest) *siteImage {
	x := *c.image
	x.reference = d.String()
	return &x
}

// forbid updates whether any pull may get a digest.
func (c *blocking) forbid(digest string) {
	switch {
	case c.recalled[digest]:
		c.forbidden[digest] = "recalled"
	case c.unsigned[digest] && c.setup.signed:
		c.forbidden[digest] = "unsigned"
	default:
		delete(c.forbidden, digest)
	}
}

func (c *blocking) move(isSigned bool) {
	c.publish(c.image, isSigned)
	c.unsigned[c.image.versions[len(c.image.versions)-1].String()] = !isSigned
	c.settle()
}

func (c *blocking) sign(d content.Digest) {
	c.logf("%.19s is signed", d)
	c.signer.signIn(c.hub, c.image.repo, d)
	c.unsigned[d.String()] = false
	c.forbid(d.String())
	time.Sleep(61 * time.Second) // until an unsigned image is checked again
}

func (c *blocking) toggleOutage() {
	if c.outage == nil {
		c.logf("the registry is down")
		c.outage = c.hub.When().Status(http.StatusServiceUnavailable)
		c.settle()
		return
	}
	c.logf("the registry is back")
	c.outage.End()
	c.outage = nil
	c.restartAfter(time.Hour) // after all backoffs
}

func (c *blocking) reject(d content.Digest) {
	finding := fmt.Sprintf("CVE-%d-X", len(c.log))
	c.logf("the scanner rejects %.19s for %s", d, finding)
	x := c.byDigest(d)
	a := c.anyMember().reportScan(x.name(), "rejected", finding)
	a.is(c.t, http.StatusOK)
	c.rejected[d.String()] = finding
	var said struct{ Served bool }
	_ = json.Unmarshal(a.body, &said) // then it has not said so
	if resolved, _ := c.pullNow(x); said.Served != (resolved != "") && c.outage == nil {
		c.failf("a pull of %s resolves to %q, but the scanner was told %s", x.name(), resolved, a.body)
	}
}

// pullNow pulls an image through any member, without giving the members time to catch up.
func (c *blocking) pullNow(x *siteImage) (resolved, pulled string) {
	w := c.anyMember()
	resolved, pulled, err := c.pull(x, c.node(x, w))
	c.logf("a node pulls %.40s through %s: %.19s, %v", x.name(), w.Addr, resolved, err)
	return resolved, pulled
}

// admit checks that what the command prints, with and without --dry-run, is what the next pull gets.
func (c *blocking) admit(x *siteImage) {
	for _, isDryRun := range []bool{true, false} {
		a := c.anyMember().order(http.MethodPost, "/api/v1/admit", fmt.Sprintf(`{"image":%q,"because":"tested","dry_run":%t}`, x.name(), isDryRun))
		c.logf("admit %.40s, dry run %t: %s", x.name(), isDryRun, a.body)
		var said newimages.Admitted
		if a.status != http.StatusOK || json.Unmarshal(a.body, &said) != nil {
			continue
		}
		if finding := c.rejected[said.Digest]; !strings.Contains(string(a.body), finding) {
			c.failf("admit does not name the scanner's finding %s", finding)
		}
		if _, pulled := c.pullNow(x); pulled != said.Served {
			c.failf("admit said that clients get %q, but a pull gets %q", said.Served, pulled)
		}
		if said.Admitted {
			delete(c.rejected, said.Digest)
		}
	}
	if _, pulled := c.pullNow(c.image); pulled == "" && c.pulled != "" {
		c.failf("the tag gave %s before the admission, and now its pulls fail", c.pulled)
	}
}

// recall recalls an image or undoes that, and checks that the command names the tag if it changes, and predicts its new image.
func (c *blocking) recall(digest string) {
	if c.recalled[digest] {
		c.logf("the recall of %.19s is undone", digest)
		c.anyMember().recall(c.image.called, digest, `,"undo":true`)
		c.recalled[digest] = false
		c.forbid(digest)
		c.settle()
		return
	}
	plan := c.anyMember().recall(c.image.called, digest, `,"dry_run":true`)
	done := c.anyMember().recall(c.image.called, digest, "")
	c.logf("%.19s is recalled: the plan has %+v, and the result %+v", digest, plan.Tags, done.Tags)
	c.recalled[digest] = true
	c.forbid(digest)
	_, pulled := c.pullNow(c.image)
	for _, said := range []recalls.Recalled{plan, done} {
		predicted := c.pulled
		if len(said.Tags) > 0 {
			predicted = said.Tags[0].Now
		}
		if predicted != pulled {
			c.failf("recall (dry run: %t) let the operator expect %q, but a pull gets %q", said.DryRun, predicted, pulled)
		}
	}
}

// checkViews compares all views with a pull, including what they say about quarantine and scans.
func (c *blocking) checkViews() {
	w := c.anyMember()
	c.pulled = c.compare(c.image, w)
	name := url.QueryEscape(c.image.name())
	for _, x := range docOf[health.Status](c.t, w, "/api/v1/status").Waiting {
		if x.Image != c.image.name() {
			continue
		}
		if x.Served != c.pulled && c.outage == nil {
			c.failf("a pull gets %q, but status has %+v", c.pulled, x)
		}
		if c.recalled[x.Newest] || w.head(at(c.image.called, x.Newest)).status == http.StatusOK {
			c.failf("status lists %+v as quarantined, but that image is recalled or served by its digest", x)
		}
		if finding := c.rejected[x.Newest]; finding != "" && !c.setup.signed && c.outage == nil {
			c.checkNamed(finding, map[string]answered{"why": w.admin("/api/v1/why?image=" + name), "/why": w.get("/why?image=" + name)})
		}
	}
	versions := docOf[images.History](c.t, w, "/api/v1/history?image="+name).Places[0].Was
	if i := slices.IndexFunc(versions, func(v images.HistoryVersion) bool { return v.Served }); c.pulled != "" && versions[max(i, 0)].Digest != c.pulled {
		c.failf("a pull gets %q, but history has %+v", c.pulled, versions)
	}
	if finding := c.rejected[c.pulled]; finding != "" {
		views := map[string]answered{"/why": w.get("/why?image=" + name)}
		for _, path := range []string{"why?image=" + name, "history?image=" + name, "image?image=" + name, "images?here=false", "tags", "status"} {
			views[path] = w.admin("/api/v1/" + path)
		}
		warnings := c.node(c.image, w).request(http.MethodHead, at(c.image.called, "1")).header["Warning"]
		views["a pull's warning"] = answered{body: fmt.Append(nil, warnings)}
		c.checkNamed(finding, views)
	}
}

func (c *blocking) checkNamed(finding string, views map[string]answered) {
	for view, a := range views {
		if !strings.Contains(string(a.body), finding) {
			c.failf("%s does not name the scanner's finding %s: %.1000s", view, finding, a.body)
		}
	}
}
