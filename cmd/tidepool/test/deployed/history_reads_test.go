package deployed

import (
	"bytes"
	"fmt"
	"net/http"
	"slices"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// read is a request that is repeated after each event, and what is known about its content.
type read struct {
	request
	what string
	want []byte

	isTag          bool
	isStrangers    bool // the client knows only the digest, and asks for it under a repository that it may pull
	isPublic       bool // a registry has it without credentials
	isSecret       bool // the client must never get it
	isInRepository bool // it belongs to an image that the repository has
	isPushed       bool // such an image was pushed, and still has its tag
	wasDeleted     bool // it belongs only to deleted or replaced images
	isRescued      bool // it belongs to a last copy that is pinned or kept
	isExpiring     bool // one of those was deleted recently
}

// observation is a member's response to a read.
type observation struct {
	read
	event  int
	member string
	status int
	text   []byte

	hasKeeper     bool // a member runs that keeps what is pushed to the repository
	hasRegistry   bool // the registry would supply it
	followsOutage bool // a registry was down, or the site offline, at some time
	lacksMembers  bool
}

func (o observation) String() string {
	return fmt.Sprintf("after event %d, %s: %s %s in %s for %s: %d %.150s",
		o.event, o.member, o.method, o.what, o.repo, o.who, o.status, bytes.TrimSpace(o.text))
}

// reads returns the requests for an image's tag and parts, and those of a stranger who knows their digests.
func (h *history) reads(img *storedImage) (all []read) {
	if img.tag != "" {
		r := h.newRead(img.repo, "/manifests/"+img.tag, "the tag "+img.tag, img.manifest)
		r.isTag = true
		all = append(all, r)
	}
	for i, part := range img.parts() {
		path := "/blobs/" + content.Sum(part).String()
		what := fmt.Sprintf("the blob %.16s", part)
		if i == 0 {
			path = img.manifestPath()
			what = fmt.Sprintf("the manifest of %s", img.blobs[0])
		}
		stranger := h.newRead(registryOf(img.repo)+"/open/other", path, what, part)
		stranger.who = anonymous
		stranger.isStrangers = true
		stranger.isSecret = !stranger.isPublic
		all = append(all, h.newRead(img.repo, path, what, part), stranger)
	}
	return all
}

func (h *history) newRead(repo, path, what string, want []byte) read {
	r := read{request: request{Developer, http.MethodGet, repo, path}, what: what, want: want}
	isServable := false // as a part of an image that the repository has
	for _, img := range h.images {
		if !slices.ContainsFunc(img.parts(), func(part []byte) bool { return bytes.Equal(part, want) }) {
			continue
		}
		r.isPublic = r.isPublic || !img.isPushed && registryOf(img.repo) == public && registryOf(repo) == public
		if img.repo == repo {
			r.isInRepository = r.isInRepository || !img.isDeleted
			isWithdrawn := h.lacksCredentials && registryOf(repo) == Private && !img.isPushed && !img.isPinned
			isServable = isServable || !img.isDeleted && !isWithdrawn
			r.isRescued = r.isRescued || img.isRescued
			r.isPushed = r.isPushed || img.isLivePush()
			r.wasDeleted = r.wasDeleted || img.isDeleted
			endsAtOnce := img.tag != "" && bytes.Equal(want, img.manifest)
			r.isExpiring = r.isExpiring || img.isDeleted && !img.isCollected && !endsAtOnce
		}
	}
	r.wasDeleted = r.wasDeleted && !r.isInRepository
	r.isExpiring = r.isExpiring && !isServable
	return r
}

// observeAll makes every read at every member, in a random order, because one member's request can change what the next one gets.
func (h *history) observeAll() {
	var all []read
	for _, img := range h.images {
		for _, r := range h.reads(img) {
			if !slices.ContainsFunc(all, func(x read) bool { return x.request == r.request }) {
				all = append(all, r)
			}
		}
	}
	h.random.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	for _, r := range all {
		h.observe(r)
	}
}

// observe makes a read at every member, or as often at a single server.
func (h *history) observe(r read) {
	first := h.random.IntN(h.members)
	for i := range h.members {
		r.method = pick(h.random, []string{http.MethodGet, http.MethodGet, http.MethodHead})
		h.observeAt(h.member(first+i), r)
	}
}

func (h *history) observeAt(m *Instance, r read) {
	registry := registryOf(r.repo)
	o := observation{read: r, event: len(h.events), member: nameOf(m), hasRegistry: h.isAvailable(registry),
		followsOutage: h.hadOutage, lacksMembers: len(h.crashed) > 0}
	isRunning := func(name string) bool {
		return !slices.ContainsFunc(h.crashed, func(m *Instance) bool { return nameOf(m) == name })
	}
	o.hasKeeper = !o.lacksMembers || slices.ContainsFunc(h.keepers[r.repo], isRunning)
	o.status, o.text = h.prepare(m, r.request, nil)()
	if o.status == http.StatusOK {
		if r.method == http.MethodGet && !bytes.Equal(o.text, r.want) {
			o.status = otherContent
		}
		o.text = nil
	}
	h.seen = append(h.seen, o)
}

// otherContent stands for the status of a response that has other bytes than were pushed or published.
const otherContent = -1

func nameOf(m *Instance) string {
	if cluster, ok := m.Settings["cluster"].(Settings); ok {
		return cluster["name"].(string)
	}
	return "the single server"
}
