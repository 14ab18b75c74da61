package proxy

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"syscall"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/backpressure"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/proxy/access"
)

// PushStore takes what clients push. *cache.Cache implements it.
type PushStore interface {
	StartUpload(repo content.Ref, algorithm string) (*cache.Upload, error)
	Upload(id string) *cache.Upload
	Mount(ctx context.Context, from, to content.Ref) error
	Having(blob content.Digest) []content.Ref
	KeepForPush(ctx context.Context, blob content.Ref) error
	Push(ctx context.Context, p cache.Push) (cache.Pushed, error)
	DeletePushed(ctx context.Context, ref content.Ref) error
	Repositories(registry string) []string
}

// Pushes says what clients may push, and where it goes.
type Pushes struct {
	Store  PushStore
	Hosted []string                    // registries of tidepool's own, in the order in which answers suggest them
	Takes  func(registry string) error // nil if a registry takes pushes, else the reason
	Gaps   func(registry string) bool  // whether an index may name manifests that are not stored
	Sparse bool                        // an image may name blobs that are not stored
	Recent *RecentPushes               // optional

	Members Members // nil: this server is not in a cluster
	// Shared means that a bucket has what is pushed to Hosted registries. All members read it, so none has content that others lack.
	Shared bool
}

var (
	manifestInvalid = errorKind{400, "MANIFEST_INVALID", refused}
	manifestTooBig  = errorKind{413, "MANIFEST_INVALID", refused}
	blobUnknown     = errorKind{400, "MANIFEST_BLOB_UNKNOWN", refused}
	uploadUnknown   = errorKind{404, "BLOB_UPLOAD_UNKNOWN", refused}
	// noRoom is 403 and not 5xx or 413: after those, docker sends the layer again up to five times, and hides the reason.
	noRoom        = errorKind{403, "DENIED", "tidepool; detail=disk"}
	uploadInvalid = errorKind{400, "BLOB_UPLOAD_INVALID", refused}
)

// isPush reports whether a request is a part of a push, or another one that only a registry of tidepool's own can answer.
func (h *Handler) isPush(r *http.Request) bool {
	if h.Pushes == nil {
		return false
	}
	switch r.Method {
	case http.MethodPost, http.MethodPut, http.MethodPatch, http.MethodDelete:
		return true
	case http.MethodGet, http.MethodHead:
		_, _, isUpload := cutUpload(r.URL.Path)
		return isUpload || strings.HasSuffix(r.URL.Path, catalogPath) && (len(h.Pushes.Hosted) > 0 || fromMember(r))
	}
	return false
}

// push answers the requests for which isPush is true.
func (h *Handler) push(a *response) error {
	err := h.withAdvice(a, h.answerPush(a))
	if isStoreInDoubt(err) {
		return storeInDoubt(err)
	}
	if full, ok := errors.AsType[*httpError](err); ok && full.errorKind == noRoom && h.Pushes.Members != nil {
		self := h.Pushes.Members.Self()
		if order := h.Pushes.Members.Order(a.parsed.ref); len(order) == 0 || order[0] == self || a.r.Method == http.MethodHead {
			return refuse(noRoom, "at the member %s: %s", self, full.message)
		}
		err = fmt.Errorf("the disk of the member %s is full, and another member is taking over: %w", self, content.ErrUnavailable)
	}
	if _, answered := errors.AsType[*httpError](err); answered || !errors.Is(err, content.ErrUnavailable) || a.r.Method == http.MethodGet ||
		a.r.Method == http.MethodHead {
		return err
	}
	later := errorKind{clientKindOf(a.r.UserAgent()).laterPush(), "UNAVAILABLE", "tidepool; detail=unavailable"}
	if errors.Is(err, content.ErrMembersMissing) {
		later.cached = membersMissing
	}
	return refuse(later, "%s", sentence(err.Error(), "try again in a moment")).with("Retry-After", "5")
}

func (h *Handler) answerPush(a *response) error {
	ctx, err := h.checkLoop(a.r)
	if err != nil {
		return err
	}
	a.w.Header()["Cache-Status"] = statusLocal
	if err := h.compared(ctx); err != nil {
		return err
	}
	if base, id, ok := cutUpload(a.r.URL.Path); ok && id != "" {
		return h.continueUpload(ctx, a, base, id)
	} else if ok {
		return h.startUpload(ctx, a, base)
	}
	switch a.r.Method {
	case http.MethodPut:
		return h.pushManifest(ctx, a)
	case http.MethodDelete:
		return h.deletePushed(ctx, a)
	case http.MethodGet, http.MethodHead:
		if strings.HasSuffix(a.r.URL.Path, catalogPath) {
			return h.catalog(a)
		}
		return errRoute
	}
	return refuse(routeUnknown, "nothing can be sent to this address by %s", a.r.Method)
}

// readPush parses a request that changes a repository, and checks whether its client may do that.
func (h *Handler) readPush(a *response, action access.Action) (err error) {
	if a.parsed, err = h.Names.read(a.r); err != nil {
		return err
	}
	if a.parsed.root {
		return refuse(routeUnknown, "name the repository to push to")
	}
	return h.selectTarget(a, action)
}

// selectTarget finds the registry that takes the push, among those that the repository's name may mean.
func (h *Handler) selectTarget(a *response, action access.Action) error {
	if h.hasNoUpstream(a.parsed.ref.Registry) {
		if err := h.checkImport(a, action); err != nil {
			return err
		}
		return h.authorize(a, action)
	}
	if len(h.Pushes.Hosted) == 0 && h.Pushes.Takes(a.parsed.ref.Registry) != nil {
		return h.pullsOnly(a, action, errNothingHosted)
	}
	asked := a.parsed.ref
	if err := h.resolveCandidates(a); err != nil {
		return err
	}
	refs := a.parsed.allRefs()
	i := slices.IndexFunc(refs, func(ref content.Ref) bool { return h.Pushes.Takes(ref.Registry) == nil })
	isOwn := h.isHosted(asked.Registry) || i == 0 && h.isHosted(refs[0].Registry) // then pulls of this name get what is pushed
	if asked.Registry == h.Names.Default && !isOwn && !h.Names.namesRegistry(a.parsed.place) {
		a.parsed.ref = asked
		return h.unnamedRegistry(a)
	}
	if i < 0 {
		return h.pullsOnly(a, action, h.Pushes.Takes(refs[0].Registry))
	}
	a.parsed.ref, a.parsed.candidates, a.parsed.behind = refs[i], nil, refs[i+1:]
	return h.authorize(a, action)
}

var errNothingHosted = errors.New("this registry only serves pulls: to host images, start tidepool with --hosted apps.corp and push to " +
	"HOST:PORT/apps.corp/NAME")

// pullsOnly returns the response to a change of a registry that takes none here. reason is for a client that has addressed tidepool itself.
func (h *Handler) pullsOnly(a *response, action access.Action, reason error) error {
	switch {
	case h.isProxied(a.r):
		return refuse(readOnly, "this proxy only serves pulls, so pushes must bypass it: unset HTTPS_PROXY for the push, or add %s to NO_PROXY",
			short(a.r.Host)).with("Allow", "GET, HEAD")
	case action == access.Delete && len(h.Pushes.Hosted) == 0:
		return errMethod
	}
	return refuse(readOnly, "%v", reason).with("Allow", "GET, HEAD")
}

func (h *Handler) isHosted(registry string) bool { return slices.Contains(h.Pushes.Hosted, registry) }

// isLocal reports whether only this server, and other members of its cluster, have what was pushed to a registry.
func (h *Handler) isLocal(registry string) bool {
	return h.Pushes != nil && !h.Pushes.Shared && h.isHosted(registry)
}

// isShared reports whether a bucket has what is pushed to a registry.
func (h *Handler) isShared(registry string) bool {
	return h.Pushes != nil && h.Pushes.Shared && h.isHosted(registry)
}

// unnamedRegistry returns the refusal of a push whose registry is only the default one. It would go to a registry that the
// user does not mean: clients send no registry's name to a mirror.
func (h *Handler) unnamedRegistry(a *response) error {
	right := a.r.Host + "/" + repository(a.parsed.ref)
	if len(h.Pushes.Hosted) > 0 {
		right = a.r.Host + "/" + h.Pushes.Hosted[0] + "/" + a.parsed.name
	}
	return refuse(denied, "%q does not say which registry it is for: push it as %s", a.parsed.name, right)
}

// pushManifest answers PUT NAME/manifests/REFERENCE.
func (h *Handler) pushManifest(ctx context.Context, a *response) error {
	if err := h.readPush(a, access.Push); err != nil {
		return err
	}
	if a.parsed.ref.Kind != content.KindManifest {
		return refuse(routeUnknown, "only manifests can be sent directly to their URL: blob uploads begin with POST %s", uploadsPath)
	}
	tags := a.r.URL.Query()["tag"]
	for _, tag := range tags {
		if !content.ValidTag(tag) || a.parsed.ref.Tag != "" {
			return refuse(tagInvalid, "the parameter tag is %q: it must be a valid tag, for a manifest that is pushed by its digest", tag)
		}
	}
	over, err := a.over()
	if err != nil {
		return err
	}
	sources := h.partSources(a)
	if done, err := h.passOn(a, a.parsed.ref); done {
		return err
	}
	data, err := readManifest(a)
	if err != nil {
		return err
	}
	pushed, err := h.pushWithParts(ctx, sources, cache.Push{Ref: a.parsed.ref, Tags: tags, MediaType: a.r.Header.Get("Content-Type"),
		Data: data, Gaps: h.Pushes.Gaps(a.parsed.ref.Registry), Sparse: h.Pushes.Sparse, Over: over,
		Import: a.r.Header.Get(content.ImportHeader) != ""})
	if err != nil {
		return pushError(err)
	}
	if err := h.stored(ctx, a.parsed.ref, tags); err != nil {
		return err
	}
	if !pushed.Subject.IsZero() {
		a.set("Oci-Subject", pushed.Subject.String())
	}
	if len(tags) > 0 {
		a.w.Header()["Oci-Tag"] = tags
	}
	base := a.r.URL.Path[:strings.LastIndexByte(a.r.URL.Path, '/')+1]
	return a.created(base+pushed.Digest.String(), pushed.Digest)
}

// over returns what a tag must stand for to be moved, by the headers If-Match and If-None-Match; nil: whatever it is.
func (a *response) over() (*content.Digest, error) {
	match, none := a.r.Header.Get("If-Match"), a.r.Header.Get("If-None-Match")
	switch {
	case match == "" && none == "":
		return nil, nil
	case match == "" && none == "*":
		return &content.Digest{}, nil
	}
	d, err := content.ParseDigest(strings.Trim(match, `"`))
	if err != nil || none != "" {
		return nil, refuse(paramInvalid, `a tag is moved with If-Match: "DIGEST", with If-None-Match: *, or with neither`)
	}
	return &d, nil
}

// created answers that content was stored, and where it can be read.
func (a *response) created(location string, d content.Digest) error {
	a.digest = d.String()
	a.set("Docker-Content-Digest", a.digest)
	a.set("Location", location)
	return a.send(http.StatusCreated, nil)
}

func readManifest(a *response) ([]byte, error) {
	data, err := a.readDocument(content.MaxManifest + 1)
	switch {
	case errors.Is(err, backpressure.ErrExhausted):
		return nil, err
	case err != nil:
		return nil, fmt.Errorf("the manifest is truncated: %w", err)
	case len(data) > content.MaxManifest:
		return nil, refuse(manifestTooBig, "the manifest is larger than %d bytes", content.MaxManifest)
	}
	return data, nil
}

// deletePushed answers DELETE of a manifest, a tag or a blob.
func (h *Handler) deletePushed(ctx context.Context, a *response) error {
	if err := h.readPush(a, access.Delete); err != nil {
		return err
	}
	if a.parsed.ref.Kind != content.KindManifest && a.parsed.ref.Kind != content.KindBlob {
		return refuse(readOnly, "a list cannot be deleted: delete the manifests in it").with("Allow", "GET, HEAD")
	}
	if done, err := h.passOn(a, a.parsed.ref); done {
		return err
	}
	if err := h.deleteEverywhere(ctx, a); errors.Is(err, content.ErrNoRoom) {
		return refuse(noRoom, "the disk of this registry is so full that it cannot record a deletion: remove 2 MiB of other files from it")
	} else if err != nil {
		return pushError(err)
	}
	return a.send(http.StatusAccepted, nil)
}

// keepForPush makes sure that a blob that a client has found stays until it has pushed the manifest.
func (h *Handler) keepForPush(ctx context.Context, a *response) error {
	if h.Pushes == nil || a.parsed.ref.Kind != content.KindBlob || a.r.Method != http.MethodHead ||
		h.Pushes.Takes(a.parsed.ref.Registry) != nil {
		return nil
	}
	if _, may := h.mayPush(a, a.parsed.ref); !may {
		return nil
	}
	if err := h.Pushes.Store.KeepForPush(ctx, a.parsed.ref); err != nil {
		return pushError(err)
	}
	return nil
}

// mayPush reports who the client of a pull is, if that was asked, and whether it could push to a repository.
func (h *Handler) mayPush(a *response, ref content.Ref) (*access.Identity, bool) {
	if h.Guard == nil || fromMember(a.r) {
		return nil, true
	}
	r := h.guarded(a, access.Push)
	id, err := h.Guard.Identify(r.Request, r.Own)
	return id, err == nil && h.Guard.Decide(id, access.Push, ref.Registry, ref.Repo).Allowed
}

// pushError returns the response for an error of a PushStore.
func pushError(err error) error {
	var missing *cache.MissingError
	switch {
	case errors.As(err, &missing):
		r := refuse(blobUnknown, "%s", sentence(missing.Error(), ""))
		for _, d := range missing.Digests {
			r.details = append(r.details, map[string]string{"digest": d.String()})
		}
		return r
	case errors.As(err, new(*cache.InUseError)), errors.As(err, new(*cache.ImmutableError)), errors.As(err, new(*cache.UploadsError)):
		return refuse(denied, "%s", sentence(err.Error(), ""))
	case errors.Is(err, content.ErrCorrupt):
		return refuse(digestInvalid, "%s", sentence(err.Error(), "nothing was stored"))
	case errors.Is(err, content.ErrUnsupported):
		return refuse(manifestInvalid, "%s", sentence(err.Error(), ""))
	case errors.Is(err, content.ErrNoRoom):
		if cause, ok := errors.AsType[syscall.Errno](err); ok && cause != syscall.ENOSPC && cause != syscall.EDQUOT {
			return refuse(noRoom, "this registry cannot write to its disk (%v), so it accepts no pushes: its log has the path", cause)
		}
		return refuse(noRoom, "the disk of this registry is full, so it accepts no pushes: free space or raise disk (--disk)")
	}
	return err
}
