package scenario

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// actionRegressions are the seeds of checkActions that run by default, or have found a bug.
var actionRegressions = []uint64{0, 1, 22, 36, 51, 67, 91, 97, 110, 113, 189}

const (
	actedOn = "docker.io/team/app"
	// unpredicted is expected of a tag if what its clients get depends on the upstream.
	unpredicted = "unknown"
)

// acting applies an operator's actions to two tags of one repository, and compares the effect of each with the pulls that follow.
type acting struct {
	*agreement
	tags      []*siteImage
	versions  []content.Digest
	platforms map[content.Digest]content.Digest // the amd64 image of each version
	upstream  map[*siteImage]content.Digest     // what the registry names
	expected  map[string]string                 // by the tag's name: the digest that a pull resolves to, "" or unpredicted
	left      map[*siteImage]string             // the image that a rollback took the tag away from
	isOffline bool
}

type tagEffect struct{ Image, Before, After, State string }

// actionResponse has what the responses to all actions have in common.
type actionResponse struct {
	Error  string
	Images json.RawMessage
	Effect struct {
		Tags []tagEffect
		Text []string
	}
}

func (r actionResponse) hasFailed() bool {
	return r.Error != "" || bytes.Contains(r.Images, []byte(`"error"`))
}

// startActing starts a site whose two tags have one image. It is served, whatever the rule.
func startActing(t *testing.T, random *rand.Rand, setup siteSetup) *acting {
	setup.names, setup.access, setup.bucket = "direct", "anonymous", "none"
	c := &acting{
		agreement: &agreement{wholeSite: startSite(t, setup), random: random, forbidden: map[string]string{}},
		platforms: map[content.Digest]content.Digest{}, upstream: map[*siteImage]content.Digest{}, expected: map[string]string{},
		left: map[*siteImage]string{},
	}
	for _, tag := range []string{"stable", "edge"} {
		c.tags = append(c.tags, &siteImage{origin: c.hub, registry: "docker.io", repo: "team/app", called: actedOn, reference: tag,
			client: containerdModel, platform: "linux/amd64", arrival: "pulled"})
	}
	c.move(c.tags[0], c.newVersion())
	c.move(c.tags[1], c.versions[0])
	if setup.allowlist || setup.ifNone == "refuse" {
		c.admit(c.tags[0].name())
	}
	return c
}

func checkActions(t *testing.T, random *rand.Rand) {
	setup := siteSetup{members: pick(random, 1, 3)}
	switch pick(random, "none", "age", "age", "allowlist") {
	case "age":
		setup.aged, setup.ifNone = true, pick(random, "serve", "refuse")
	case "allowlist":
		setup.allowlist = true
	}
	c := startActing(t, random, setup)
	for range 20 {
		c.step()
	}
}

func (c *acting) step() {
	x := pick(c.random, c.tags[0], c.tags[0], c.tags[1])
	version := pick(c.random, c.versions[len(c.versions)-1], pick(c.random, c.versions...))
	image := actedOn + "@" + version.String()
	platform := actedOn + "@" + c.platforms[version].String()
	switch pick(c.random, "move", "move", "move", "move back", "delete", "offline", "restart", "admit", "admit", "recall", "recall", "undo", "undo",
		"roll back", "roll back", "release", "release", "pin", "pin", "unpin", "purge", "purge", "purge twice", "refresh") {
	case "move":
		c.move(x, c.newVersion())
	case "move back":
		c.move(x, version)
	case "delete":
		c.move(x, content.Digest{})
	case "offline":
		c.setOffline(!c.isOffline)
	case "restart":
		c.restart(pick(c.random, time.Minute, 13*time.Hour, 4*aDay))
	case "admit":
		c.admit(pick(c.random, x.name(), image))
	case "recall":
		c.recall(pick(c.random, image, image, platform), false)
	case "undo":
		c.recall(pick(c.random, image, platform), true)
	case "roll back":
		c.rollBack(x, version)
	case "release":
		c.release(x)
	case "pin":
		c.pin(pick(c.random, x.name(), x.name(), image))
	case "unpin":
		c.unpin(pick(c.random, x.name(), x.name(), image))
	case "refresh":
		c.act("refresh", desc{"image": x.name()})
		c.checkPulls()
	case "purge twice": // a pull in between would restore what the first one has removed
		c.purge(x.name())
		fallthrough
	case "purge":
		c.purge(pick(c.random, x.name(), image, image))
		c.checkPulls()
	}
}

// newVersion publishes an image without moving a tag.
func (c *acting) newVersion() content.Digest {
	data := attestedIndex(c.hub, "team/app", fmt.Sprint(len(c.versions)))
	index, _ := content.ReadManifest(data) // attestedIndex has written it
	version := c.hub.PutManifest("team/app", "", indexType, origintest.Bytes(data)).Digest()
	c.versions, c.platforms[version] = append(c.versions, version), index.Manifests[2].Digest
	c.logf("version %d is %.19s, with the platform %.19s", len(c.versions), version, c.platforms[version])
	return version
}

// move points a tag at a version upstream, or deletes it there.
func (c *acting) move(x *siteImage, version content.Digest) {
	c.logf("upstream, %s moves to %.19s", x.name(), version)
	if c.upstream[x] = version; version.IsZero() {
		c.hub.Untag(x.repo, x.reference)
	} else {
		c.hub.Tag(x.repo, x.reference, version)
	}
	c.afterEvent()
}

func (c *acting) setOffline(isOffline bool) {
	c.logf("offline: %t", isOffline)
	c.isOffline = isOffline
	c.anyMember().order(http.MethodPut, "/api/v1/offline", fmt.Sprintf(`{"offline":%t}`, isOffline)).is(c.t, http.StatusOK)
	c.afterEvent()
}

func (c *acting) restart(pause time.Duration) {
	c.logf("all members restart after %v", pause)
	c.restartAfter(pause)
	c.isOffline = false
	c.afterEvent()
}

// afterEvent finds out what clients get after something that reports no effect.
func (c *acting) afterEvent() {
	c.settle()
	for _, x := range c.tags {
		c.expected[x.name()] = unpredicted
	}
	c.checkPulls()
}

func (c *acting) admit(image string) actionResponse {
	defer c.checkPulls()
	return c.act("admit", desc{"image": image, "because": "tested"})
}

func (c *acting) pin(image string) actionResponse {
	defer c.checkPulls()
	return c.act("warm", desc{"images": []string{image}, "pin": true})
}

func (c *acting) unpin(image string) actionResponse {
	defer c.checkPulls()
	return c.act("unpin", desc{"images": []string{image}})
}

func (c *acting) rollBack(x *siteImage, version content.Digest) actionResponse {
	defer c.checkPulls()
	before := c.expected[x.name()]
	r := c.act("tag", desc{"image": actedOn + "@" + version.String(), "tag": x.reference})
	if !r.hasFailed() && c.left[x] == version.String() {
		delete(c.left, x)
	}
	if !r.hasFailed() && before != version.String() {
		c.left[x] = before
	}
	return r
}

func (c *acting) release(x *siteImage) actionResponse {
	r := c.act("tag", desc{"image": x.name(), "tag": ""})
	c.checkPulls()
	if left := c.left[x]; left != "" && left == c.expected[x.name()] && left != c.upstream[x].String() && !r.hasFailed() {
		c.failf("the release has returned to %s, which was rolled back, and which the upstream no longer names", left)
	}
	delete(c.left, x)
	return r
}

// recall recalls an image or undoes that. Its dry run must have the same effect.
func (c *acting) recall(image string, undo bool) actionResponse {
	defer c.checkPulls()
	order := desc{"images": []string{image}, "because": "tested", "undo": undo, "dry_run": true}
	planned := c.send("recall", order)
	order["dry_run"] = false
	done := c.act("recall", order)
	if !slices.Equal(planned.Effect.Tags, done.Effect.Tags) {
		c.failf("the dry run had the effect %+v, but the order has %+v", planned.Effect.Tags, done.Effect.Tags)
	}
	clear(c.left) // a recall may leave no other image
	return done
}

// purge checks that the dry run warns of each tag that changes, and that the disks gain what is reported.
func (c *acting) purge(image string) actionResponse {
	order := desc{"images": []string{image}, "dry_run": true}
	planned := c.send("purge", order)
	order["dry_run"] = false
	before := c.diskBytes()
	done := c.act("purge", order)
	for _, tag := range done.Effect.Tags {
		isNamed := slices.ContainsFunc(planned.Effect.Tags, func(p tagEffect) bool {
			return p.Image == tag.Image && (p.State == unpredicted || p.After == tag.After)
		})
		if !isNamed {
			c.failf("the dry run had the effect %+v, but the purge has %+v", planned.Effect.Tags, done.Effect.Tags)
		}
	}
	var purged []purgeOutcome
	_ = json.Unmarshal(done.Images, &purged) // a refused order has none
	if freed := before - c.diskBytes(); len(purged) > 0 && (purged[0].Bytes > 0) != (freed > 0) {
		c.failf("the purge reports %d bytes, but the disks have gained %d", purged[0].Bytes, freed)
	}
	return done
}

func (c *acting) diskBytes() (n int64) {
	for _, w := range c.members {
		n += w.store.Stats().DiskBytes
	}
	return n
}

func (c *acting) send(action string, order desc) (r actionResponse) {
	body, _ := json.Marshal(order) // it has only strings and booleans
	w := c.anyMember()
	a := w.order(http.MethodPost, "/api/v1/"+action, string(body))
	lines := bytes.Split(bytes.TrimSpace(a.body), []byte("\n"))
	if action != "warm" {
		lines = [][]byte{a.body}
	}
	if err := json.Unmarshal(lines[len(lines)-1], &r); err != nil || a.status != http.StatusOK {
		r.Error = string(a.body)
	}
	c.logf("%s %s at %s: %s %s %+v", action, body, w.Addr, r.Error, r.Images, r.Effect)
	return r
}

// act carries out an action, and expects its effect. A tag that the effect leaves out must not change.
func (c *acting) act(action string, order desc) actionResponse {
	r := c.send(action, order)
	text := strings.Join(r.Effect.Text, " ")
	for _, tag := range r.Effect.Tags {
		before, isWatched := c.expected[tag.Image]
		switch {
		case !isWatched:
			continue
		case before != unpredicted && tag.Before != before:
			c.failf("clients of %s got %q before, but the effect has %+v", tag.Image, before, tag)
		case tag.Before != tag.After && tag.Before != "" && !strings.Contains(text, tag.Image):
			c.failf("the text does not mention %+v", tag)
		}
		if c.expected[tag.Image] = tag.After; tag.State == unpredicted {
			c.expected[tag.Image] = unpredicted
		}
	}
	return r
}

// checkPulls pulls each tag through each member at once, and then compares the views of one member with another pull.
func (c *acting) checkPulls() {
	for _, x := range c.tags {
		for _, w := range c.members {
			resolved, _, err := c.pull(x, c.node(x, w))
			c.logf("a node pulls %s through %s: %.19s, %v", x.name(), w.Addr, resolved, err)
			if want := c.expected[x.name()]; want != resolved && want != unpredicted {
				c.failf("a pull of %s through %s resolves to %q (%v), want %q", x.name(), w.Addr, resolved, err, want)
			}
			c.expected[x.name()] = resolved
		}
	}
	w := c.anyMember()
	c.compare(pick(c.random, c.tags...), w)
	if c.pinFault(w) != "" { // the replica of a pin that has just moved follows in the background
		c.settle()
	}
	if fault := c.pinFault(w); fault != "" {
		c.failf("%s", fault)
	}
}

// pinFault checks that the list and the pages call an image pinned only if some member's disk has a pin for it.
func (c *acting) pinFault(w *pool) string {
	for _, row := range docOf[struct{ Tags []imageRow }](c.t, w, "/api/v1/tags?untagged=true&repository="+url.QueryEscape(actedOn)).Tags {
		if row.Retention == "pinned" && !c.isPinned(row.Digest) {
			return fmt.Sprintf("no member has a pin for %+v", row)
		}
		path := "/api/v1/image?image=" + url.QueryEscape(row.Image)
		if w.admin(path).status != http.StatusOK {
			continue
		}
		if page := docOf[imageRow](c.t, w, path); page.Digest == row.Digest && page.Retention != row.Retention {
			return fmt.Sprintf("the list has %+v, but the page %+v", row, page)
		}
	}
	return ""
}

func (c *acting) isPinned(digest string) bool {
	return slices.ContainsFunc(c.members, func(w *pool) bool {
		return slices.ContainsFunc(w.store.Pins(), func(p cache.Pin) bool {
			return slices.ContainsFunc(p.Parts, func(part cache.Part) bool { return cmp.Or(part.Digest, part.Ref.Digest).String() == digest })
		})
	})
}
