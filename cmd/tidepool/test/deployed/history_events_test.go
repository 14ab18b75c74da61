package deployed

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

const (
	historyLength = 16
	untaggedFor   = 3 * time.Minute
	settleTime    = 31 * time.Second // after which no 404 is cached any more
)

var (
	ownRepositories    = []string{"pay/app", "pay/db"}  // only the site has images there
	sharedRepositories = []string{"open/os", "team/ci"} // the registries have images there, and the site may add its own
)

// event changes a site, unless it is impossible in the current state.
type event func(*history) (hasHappened bool)

// events has the more likely ones several times.
var events = []event{
	(*history).push, (*history).push, (*history).push, (*history).publish, (*history).publish, (*history).togglePin, (*history).togglePin,
	(*history).delete, (*history).restart, (*history).toggleOutage, (*history).toggleOutage, (*history).toggleOffline,
	(*history).removeCredentials, (*history).crash, (*history).collect,
}

// run sometimes has events follow each other unobserved, because the reads leave copies at every member.
func (h *history) run(events []event) {
	h.publish()
	h.push()
	for len(h.events) < historyLength {
		if pick(h.random, events)(h) && !h.chance(4) {
			h.settleAndObserve()
		}
	}
	h.settleAndObserve()
}

func (h *history) settleAndObserve() {
	time.Sleep(settleTime)
	h.observeAll()
}

func (h *history) note(format string, args ...any) {
	h.events = append(h.events, fmt.Sprint(len(h.events)+1, ". ", fmt.Sprintf(format, args...)))
}

func (h *history) pickRegistry() string { return pick(h.random, []string{public, public, Private}) }

func (h *history) pickImage(is func(*storedImage) bool) *storedImage {
	candidates := slices.DeleteFunc(slices.Clone(h.images), func(img *storedImage) bool { return !is(img) })
	if len(candidates) == 0 {
		return nil
	}
	return pick(h.random, candidates)
}

func (h *history) isAvailable(registry string) bool {
	isDenied := registry == Private && h.lacksCredentials
	return !h.isOffline && !h.isDown[registry] && !isDenied
}

// publish puts an image into a registry, and pulls it through one member.
func (h *history) publish() bool {
	registry := pick(h.random, []string{public, Private})
	if !h.isAvailable(registry) {
		return false
	}
	img := h.putIntoRegistry(registry, pick(h.random, sharedRepositories))
	h.note("%s:%s is published and pulled", img.repo, img.tag)
	h.pull(h.member(h.random.IntN(h.members)), img)
	return true
}

func (h *history) putIntoRegistry(registry, repo string) *storedImage {
	img := h.newImage(registry+"/"+repo, publicBase)
	for _, b := range img.blobs {
		h.origins[registry].PutBlob(repo, origintest.Bytes(b))
	}
	h.origins[registry].PutManifest(repo, img.tag, ociManifest, origintest.Bytes(img.manifest))
	return img
}

// push pushes or imports an image after the probes of crane and oras at every member. It may replace a tag.
func (h *history) push() bool {
	repo := h.pickRegistry() + "/" + pick(h.random, slices.Concat(ownRepositories, ownRepositories, sharedRepositories))
	replaced := h.pickImage(func(img *storedImage) bool { return img.repo == repo && img.isLivePush() })
	img := h.newImage(repo, pick(h.random, [][][]byte{{publicBase}, {secretBase}, {publicBase, secretBase}})...)
	if replaced != nil && h.chance(3) {
		img.tag = replaced.tag
		replaced.tag = ""
		replaced.isDeleted = true
	}
	verb := "pushed"
	var headers []string
	if h.isOffline || h.chance(4) {
		verb = "imported"
		headers = []string{content.ImportHeader, "1"}
	}
	number := h.random.IntN(h.members)
	h.note("%s is %s as %s:%s at m%d", img.blobs[0], verb, repo, img.tag, number)
	for i := range h.members {
		for _, path := range []string{"/manifests/" + img.tag, img.manifestPath()} {
			h.prepare(h.member(i), request{Operator, http.MethodHead, repo, path}, nil, headers...)()
		}
	}
	h.upload(h.member(number), img, headers...)
	pick(h.random, []func(*storedImage){h.pullAtOnce, h.joinTransfers, func(*storedImage) {}})(img)
	return true
}

func (h *history) upload(m *Instance, img *storedImage, headers ...string) {
	repo := img.repo
	for _, b := range img.blobs {
		h.change(m, http.StatusCreated, request{Operator, http.MethodPost, repo, "/blobs/uploads/?digest=" + content.Sum(b).String()}, b, headers...)
	}
	h.change(m, http.StatusCreated, request{Operator, http.MethodPut, repo, "/manifests/" + img.tag}, img.manifest,
		append(headers, "Content-Type", ociManifest)...)
	img.isPushed = true
}

func (h *history) pullAtOnce(img *storedImage) {
	for _, r := range h.reads(img) {
		if !r.isStrangers {
			h.observe(r)
		}
	}
}

// joinTransfers has a stranger ask each member for an image's last layer while that member receives it for a permitted client.
func (h *history) joinTransfers(img *storedImage) {
	reads := h.reads(img)
	permitted := reads[len(reads)-2]
	stranger := reads[len(reads)-1]
	h.isSlow.Store(true)
	defer h.isSlow.Store(false)
	for i := range h.members {
		send := h.prepare(h.member(i), permitted.request, nil)
		done := make(chan struct{})
		go func() {
			defer close(done)
			send()
		}()
		time.Sleep(500 * time.Millisecond)
		h.observeAt(h.member(i), stranger)
		<-done
	}
}

func (h *history) togglePin() bool {
	img := h.pickImage(func(img *storedImage) bool {
		return !img.isLastCopy && (img.isPinned || !img.isPushed && h.isAvailable(registryOf(img.repo)))
	})
	if img == nil {
		return false
	}
	h.setPinned(img, !img.isPinned)
	return true
}

func (h *history) setPinned(img *storedImage, isPinned bool) {
	path := "/api/v1/warm"
	body := `{"images":[%q],"pin":true,"referrers":"never"}`
	if !isPinned {
		path = "/api/v1/unpin"
		body = `{"images":[%q]}`
	}
	img.isPinned = isPinned
	h.note("%s:%s is pinned: %t", img.repo, img.tag, img.isPinned)
	h.order(path, fmt.Sprintf(body, img.repo+":"+img.tag))
}

// order sends an admin request to any member.
func (h *history) order(path, body string) {
	status, text, err := h.Admin(h.member(h.random.IntN(h.members))).Ask(h.T.Context(), http.MethodPost, path, json.RawMessage(body))
	if err != nil || status != http.StatusOK {
		h.T.Fatalf("%s: got %d %s (%v), want 200, after:\n%s", path, status, text, err, strings.Join(h.events, "\n"))
	}
}

func (h *history) delete() bool {
	img := h.pickImage((*storedImage).isLivePush)
	if img == nil {
		return false
	}
	h.note("%s:%s is deleted", img.repo, img.tag)
	h.change(h.member(h.random.IntN(h.members)), http.StatusAccepted, request{Operator, http.MethodDelete, img.repo, img.manifestPath()}, nil)
	img.isDeleted = true
	return true
}

func (h *history) collect() bool {
	h.note("untagged content expires")
	time.Sleep(2 * untaggedFor)
	for _, img := range h.images {
		img.isCollected = img.isDeleted
	}
	return true
}

func (h *history) restart() bool {
	members := h.Members
	if number := h.random.IntN(2 * h.members); number < h.members {
		h.note("m%d restarts", number)
		members = []*Instance{h.member(number)}
	} else {
		h.note("all members restart")
	}
	h.Stop(members...)
	h.Start(members...)
	return true
}

// crash has one or two members lose power, and return after all reads. The single server keeps running.
func (h *history) crash() bool {
	numbers := h.random.Perm(h.members)[:1+h.random.IntN(2)]
	time.Sleep(settleTime) // Earlier changes have their replicas.
	h.note("the members %v crash", numbers)
	if len(h.Members) > 1 {
		h.keepers = map[string][]string{}
		for _, img := range h.images {
			h.keepers[img.repo] = h.Members[0].Hook.Host.Cluster.Claims.Order(refOf(img.repo))[:2]
		}
		for _, number := range numbers {
			h.crashed = append(h.crashed, h.Members[number])
			h.Network.Power(h.Members[number].Host, false)
		}
	}
	began := time.Now()
	h.Stop(h.crashed...)
	time.Sleep(time.Minute - time.Since(began))
	h.observeAll()
	h.note("they return")
	for _, m := range h.crashed {
		h.Network.Power(m.Host, true)
	}
	h.Start(h.crashed...)
	h.crashed = nil
	return true
}

func (h *history) toggleOutage() bool {
	registry := h.pickRegistry()
	h.isDown[registry] = !h.isDown[registry]
	h.hadOutage = true
	h.note("%s is down: %t", registry, h.isDown[registry])
	if h.isDown[registry] {
		h.origins[registry].When().Status(http.StatusServiceUnavailable)
	} else {
		h.origins[registry].Heal()
		time.Sleep(2 * time.Minute) // Each member finds out at its own time.
	}
	return true
}

func (h *history) toggleOffline() bool {
	h.isOffline = !h.isOffline
	h.hadOutage = true
	h.note("offline: %t", h.isOffline)
	for _, m := range h.Members {
		m.Settings["offline"] = h.isOffline
	}
	h.Reload(h.Members...)
	return true
}

func (h *history) removeCredentials() bool {
	if h.lacksCredentials {
		return false
	}
	h.lacksCredentials = true
	time.Sleep(time.Minute) // The last confirmations are clearly older.
	h.note("the credentials for %s are removed", Private)
	for _, m := range h.Members {
		delete(m.Settings.In("upstreams", Private), "credentials")
		delete(m.Settings.In("upstreams", Private), "cleartext_login")
	}
	h.Reload(h.Members...)
	return true
}
