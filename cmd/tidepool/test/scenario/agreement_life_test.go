package scenario

import (
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/inuse"
	"github.com/tidepool-oci/tidepool/proxy/admin"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// siteImage is an image that the site uses.
type siteImage struct {
	origin         *origintest.Origin
	registry, repo string
	called         string // its repository as clients name it
	reference      string // a tag or a digest
	client         clientModel
	platform       string
	isPrivate      bool
	arrival        string // pulled, resolved by a client that has the layers, listed, warmed or pinned
	versions       []content.Digest
	isTouched      bool // something has happened to it since it arrived
	isDeleted      bool
	isRolledBack   bool
}

func (x *siteImage) isTag() bool { return content.ValidTag(x.reference) }

func (x *siteImage) suffix() string {
	if x.isTag() {
		return ":" + x.reference
	}
	return "@" + x.reference
}

func (x *siteImage) name() string      { return x.called + x.suffix() }
func (x *siteImage) canonical() string { return x.registry + "/" + x.repo + x.suffix() }

func (c *agreement) isByCaller(x *siteImage) bool { return x.origin == c.corp && c.setup.asksCallers() }

// fillDisks pulls more one-offs than fit, and lets them get old.
func (c *agreement) fillDisks() {
	for i := range 12 * len(c.members) {
		build := c.hub.PutImage(repo, fmt.Sprint(i), origintest.Spec{Seed: uint64(i), Layers: []origintest.Layer{{Size: siteDisk / 10, Form: origintest.Raw}}})
		c.anyMember().runs(fmt.Sprint(i), build)
		time.Sleep(time.Second)
	}
	c.restartAfter(20 * aDay)
}

func (c *agreement) deploy() {
	for i := range 6 {
		x := &siteImage{origin: c.hub, registry: "docker.io", repo: fmt.Sprint("team/app", i), reference: "1",
			client: pick(c.random, containerdModel, dockerModel, podmanModel, buildKitModel), platform: pick(c.random, "linux/amd64", "linux/arm/v7"),
			arrival: pick(c.random, "pulled", "pulled", "resolved", "resolved", "listed", "listed", "warmed", "pinned")}
		if i < 2 {
			x.origin = c.corp
			x.registry = "corp.test"
			x.isPrivate = i == 0 && c.setup.access != "anonymous"
		}
		x.called = map[string]string{"direct": x.registry, "alias": "corp.test", "virtual": "all", "hosted": "all"}[c.setup.names] + "/" + x.repo
		c.publish(x, true)
		if i == 5 {
			x.reference = x.versions[0].String()
		}
		if x.isPrivate {
			c.corp.Private(x.repo)
		}
		if i == 1 && c.setup.names != "direct" { // what an outage of corp.test must not hand to clients
			c.forbidden[publishAttested(c.hub, x.repo, "impostor").String()] = "of another registry"
		}
		c.images = append(c.images, x)
		c.arrive(x)
	}
	c.sendList()
	c.settle()
}

func (c *agreement) arrive(x *siteImage) {
	if c.isByCaller(x) && x.arrival != "resolved" {
		x.arrival = "pulled"
	}
	switch x.arrival {
	case "pulled", "resolved":
		p := c.newPull(x, x.client, c.anyMember)
		p.hasLayers = x.arrival == "resolved"
		if _, err := p.run(x.reference); err != nil {
			c.failf("the first pull of %s: %v", x.name(), err)
		}
	case "listed":
		x.client = containerdModel
	default:
		x.client = containerdModel
		ends, _ := c.anyMember().warms(admin.WarmOrder{Images: []string{x.name()}, Platforms: []string{x.platform}, Pin: x.arrival == "pinned"})
		if e := ends[x.canonical()]; e.State != "fetched" {
			c.failf("%s was not %s: %+v", x.name(), x.arrival, ends)
		}
	}
	c.logf("%s is %s, for %.10s on %s", x.name(), x.arrival, x.client.agent, x.platform)
}

func (c *agreement) sendList() {
	o := inuse.ListOrder{Images: []string{"unconfigured.test/app:1"}, Details: map[string]inuse.ImageDetails{}}
	for _, x := range c.images {
		if x.arrival == "listed" {
			o.Images = append(o.Images, x.name())
			o.Details[x.name()] = inuse.ImageDetails{Platforms: []string{x.platform}}
		}
	}
	if c.hasList = len(o.Images) > 1; c.hasList {
		c.anyMember().replacesList(o)
	}
}

func (c *agreement) publish(x *siteImage, isSigned bool) {
	d := publishAttested(x.origin, x.repo, fmt.Sprint(len(x.versions)))
	x.versions = append(x.versions, d)
	c.logf("%s/%s:1 has %.19s; signed: %t", x.registry, x.repo, d, isSigned)
	if isSigned {
		c.signer.signIn(x.origin, x.repo, d)
	} else if c.setup.signed {
		c.forbidden[d.String()] = "unsigned"
	}
}

// step is something that happens in ordinary life.
func (c *agreement) step() {
	x := pick(c.random, c.images[:5]...)
	newest := x.versions[len(x.versions)-1].String()
	switch event := pick(c.random, "poll", "poll", "roll out", "roll out", "recall", "roll back", "delete", "list", "restart"); {
	case event == "restart":
		c.logf("all members restart a day later")
		c.restartAfter(30 * time.Hour)
		return
	case event == "list":
		c.logf("the list is sent again")
		c.sendList()
	case x.isDeleted || x.isRolledBack:
		return
	case event == "poll":
		c.publish(x, c.random.IntN(3) > 0)
		c.logf("a scanner reads the index of %s", x.name())
		c.newPull(x, clientModel{agent: "trivy/0.67"}, c.anyMember).request(http.MethodGet, "/v2/"+x.called+"/manifests/1")
	case event == "roll out":
		c.publish(x, c.random.IntN(3) > 0)
		c.compare(x, c.anyMember())
	case event == "recall":
		c.logf("%.19s is recalled", newest)
		c.anyMember().recall(x.registry+"/"+x.repo, newest, "")
		c.forbidden[newest] = "recalled"
	case event == "roll back" && !c.isByCaller(x) && c.forbidden[x.versions[0].String()] == "":
		c.logf("%s is rolled back", x.name())
		x.isRolledBack = true
		c.anyMember().order(http.MethodPost, "/api/v1/tag", fmt.Sprintf(`{"image":"%s@%s","tag":"1"}`, x.called, x.versions[0])).is(c.t, http.StatusOK)
	case event == "delete" && slices.Index(c.images, x) != 1: // the impostor would rightly take over
		c.logf("%s is deleted upstream", x.name())
		x.origin.Untag(x.repo, "1")
		x.isDeleted = true
		c.compare(x, c.anyMember())
	}
	x.isTouched = true
	c.settle()
}
