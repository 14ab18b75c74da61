package proxy

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/proxy/access"
)

// uploadsPath follows a repository's name in the address of its uploads.
const uploadsPath = "/blobs/uploads"

// cutUpload splits the address of an upload. base is the path of its repository. id is "" for a new upload.
func cutUpload(path string) (base, id string, ok bool) {
	i := strings.LastIndex(path, uploadsPath)
	if i < 0 {
		return "", "", false
	}
	id = path[i+len(uploadsPath):]
	if id != "" && id[0] != '/' || strings.Count(id, "/") > 1 {
		return "", "", false // a part of a repository's name
	}
	return path[:i], strings.TrimPrefix(id, "/"), true
}

// startUpload answers POST NAME/blobs/uploads/: it mounts a blob, takes a whole one, or begins an upload.
func (h *Handler) startUpload(ctx context.Context, a *response, base string) (err error) {
	if a.r.Method != http.MethodPost {
		return refuse(readOnly, "an upload begins with POST").with("Allow", "POST")
	}
	if a.parsed, err = h.Names.readUpload(a.r, base); err != nil {
		return err
	}
	if err := h.selectTarget(a, access.Push); err != nil {
		return err
	}
	h.Pushes.Recent.add(a.parsed.ref)
	query := a.r.URL.Query()
	var sources []content.Ref
	if query.Has("mount") {
		sources = h.mountSources(a, query.Get("from"))
	}
	if done, err := h.passOn(a, a.parsed.ref); done {
		return err
	}
	if d, err := content.ParseDigest(query.Get("mount")); err == nil && h.mount(ctx, a, sources, query.Get("from") == "", d) {
		return a.created(base+"/blobs/"+d.String(), d)
	}
	algorithm := query.Get("digest-algorithm")
	if algorithm != "" && algorithm != "sha256" && algorithm != "sha512" {
		return refuse(digestInvalid, "the digest algorithm %q is not supported: use sha256 or sha512", algorithm)
	}
	u, err := h.newUpload(a, algorithm)
	if err != nil {
		return pushError(err)
	}
	if query.Has("digest") {
		return h.finishUpload(ctx, a, u, base)
	}
	return h.uploadState(a, http.StatusAccepted, u, base)
}

// clientHeader tells another member of the cluster who began an upload.
const clientHeader = "Tidepool-Client"

// newUpload begins an upload in the name of the client: its login, or else its address.
func (h *Handler) newUpload(a *response, algorithm string) (*cache.Upload, error) {
	store, ok := h.Pushes.Store.(clientUploader)
	if !ok {
		return h.Pushes.Store.StartUpload(a.parsed.ref, algorithm)
	}
	return store.StartUploadOf(a.client(), a.parsed.ref, algorithm)
}

// client returns the client's login, or else its address.
func (a *response) client() string {
	if fromMember(a.r) {
		return a.r.Header.Get(clientHeader)
	}
	if a.identity != nil && !a.identity.Anonymous() {
		by, name := a.identity.Name()
		return by + " " + name
	}
	host, _, _ := net.SplitHostPort(a.r.RemoteAddr)
	return host
}

// mount makes a blob of another repository a part of the requested one. Without a name, any repository that the client may read
// can have it. mount reports whether it has. Otherwise the client uploads the blob, so there is no error.
func (h *Handler) mount(ctx context.Context, a *response, sources []content.Ref, anywhere bool, d content.Digest) bool {
	if anywhere && !fromMember(a.r) { // another member does not know what the client may read
		sources = slices.DeleteFunc(h.Pushes.Store.Having(d), func(source content.Ref) bool { return !h.mayPull(a, source) })
	}
	for _, source := range sources {
		source.Kind, source.Digest = content.KindBlob, d
		if h.Pushes.Store.Mount(ctx, source, a.parsed.ref) == nil {
			return h.blobStored(ctx, a.parsed.ref.Repository().At(d)) == nil
		}
	}
	return false
}

// mountHeader tells another member of the cluster from which repositories the client may mount.
const mountHeader = "Tidepool-Mount"

// mountSources returns the repositories that the name in a mount may mean, if the client may read them. Clients leave the registry
// out if it is that of the repository that they push to.
func (h *Handler) mountSources(a *response, from string) (sources []content.Ref) {
	if fromMember(a.r) {
		for _, name := range strings.Fields(a.r.Header.Get(mountHeader)) {
			registry, repo, _ := strings.Cut(name, "/")
			sources = append(sources, content.Ref{Registry: registry, Repo: repo})
		}
		return sources
	}
	a.r.Header.Del(mountHeader)
	if from == "" {
		return nil
	}
	add := func(registry, repo string) {
		source := content.Ref{Registry: registry, Repo: repo}
		if checkRepo(repo, from) == nil && h.mayPull(a, source) {
			sources = append(sources, source)
			a.r.Header.Set(mountHeader, strings.TrimSpace(a.r.Header.Get(mountHeader)+" "+repository(source)))
		}
	}
	if registry, repo, err := h.Names.resolve(place{byHost: a.parsed.byHost, name: from}); err == nil {
		add(registry, repo)
	}
	add(a.parsed.ref.Registry, from)
	return sources
}

// mayPull reports whether the client of a may read a repository. The client must be identified already.
func (h *Handler) mayPull(a *response, ref content.Ref) bool {
	return h.Guard == nil || fromMember(a.r) || a.identity != nil && h.Guard.Decide(a.identity, access.Pull, ref.Registry, ref.Repo).Allowed
}

// continueUpload answers requests for an upload that was begun. Whoever knows its ID may continue it: the ID is a secret, and
// a login may end before the upload does.
func (h *Handler) continueUpload(ctx context.Context, a *response, base, id string) error {
	id, done, err := h.passUpload(a, id)
	if done {
		return err
	}
	u := h.Pushes.Store.Upload(id)
	if u == nil || u.HasEnded() && a.r.Method != http.MethodPut { // its end may be asked for again
		return refuse(uploadUnknown, "there is no such upload: it was finished, canceled or idle for too long; begin a new one")
	}
	a.parsed.ref = u.Repo()
	a.parsed.ref.Kind = content.KindBlob
	switch a.r.Method {
	case http.MethodGet, http.MethodHead:
		return h.uploadState(a, http.StatusNoContent, u, base)
	case http.MethodPut:
		return h.finishUpload(ctx, a, u, base)
	case http.MethodDelete:
		if err := u.Cancel(ctx); err != nil {
			return h.uploadError(err, u, base)
		}
		return a.send(http.StatusNoContent, nil)
	case http.MethodPatch:
		at, err := firstByte(a.r)
		if err != nil {
			return h.uploadError(err, u, base)
		}
		body := newBody(a)
		defer body.done()
		if err := u.Append(ctx, body, at, body.stop); err != nil {
			return h.uploadError(err, u, base)
		}
		return h.uploadState(a, http.StatusAccepted, u, base)
	}
	return refuse(readOnly, "an upload is continued by PATCH and finished by PUT").with("Allow", "GET, PATCH, PUT, DELETE")
}

// finishUpload takes the last bytes of a blob, if there are any, and stores it.
func (h *Handler) finishUpload(ctx context.Context, a *response, u *cache.Upload, base string) error {
	text := a.r.URL.Query().Get("digest")
	d, err := content.ParseDigest(text)
	if err != nil {
		return refuse(digestInvalid, "the parameter digest is %q: %v", text, err)
	}
	a.parsed.ref.Digest = d
	at, err := firstByte(a.r)
	if err != nil {
		return h.uploadError(err, u, base)
	}
	if claims := h.claims(u.Repo().Registry); claims != nil { // a refusal comes before the bytes
		if err := claims.Await(ctx, u.Repo()); err != nil {
			return err
		}
	}
	body := newBody(a)
	defer body.done()
	if err := u.Finish(ctx, body, at, d, body.stop); err != nil {
		return h.uploadError(err, u, base)
	}
	if err := h.blobStored(ctx, u.Repo().At(d)); err != nil {
		return err
	}
	return a.created(base+"/blobs/"+d.String(), d)
}

// uploadState answers with the state of an upload. Its address has no host, so no proxy in between can make it wrong.
func (h *Handler) uploadState(a *response, status int, u *cache.Upload, base string) error {
	a.set("Location", base+uploadsPath+"/"+h.uploadID(u.ID))
	a.set("Range", received(u.Size()))
	a.set("Docker-Upload-Uuid", u.ID)
	return a.send(status, nil)
}

// received returns the range of n bytes from the first on. An empty upload looks like one byte, because there is no other way
// to say it.
func received(n int64) string { return "0-" + strconv.FormatInt(max(0, n-1), 10) }

var errContentRange = errors.New("the header Content-Range cannot be read, or does not fit the body: write it as 0-99")

// firstByte returns where the body belongs, by its Content-Range: "0-99" as registries use it, or "bytes 0-99/200" as in
// HTTP. It is negative if there is none.
func firstByte(r *http.Request) (int64, error) {
	text := r.Header.Get("Content-Range")
	if text == "" {
		return -1, nil
	}
	text, _, _ = strings.Cut(strings.TrimPrefix(text, "bytes "), "/")
	first, last, ok := strings.Cut(text, "-")
	from, err := strconv.ParseInt(first, 10, 64)
	to, err2 := strconv.ParseInt(last, 10, 64)
	if !ok || err != nil || err2 != nil || from < 0 || r.ContentLength > 0 && to-from+1 != r.ContentLength {
		return 0, errContentRange
	}
	return from, nil
}

// uploadError returns the response for an error during an upload.
func (h *Handler) uploadError(err error, u *cache.Upload, base string) error {
	var wrong *cache.RangeError
	switch {
	case errors.As(err, &wrong), errors.Is(err, errContentRange):
		r := refuse(rangeInvalid, "%v", err).with("Location", base+uploadsPath+"/"+h.uploadID(u.ID))
		r.received = received(u.Size())
		return r
	case errors.Is(err, content.ErrNotFound):
		return refuse(uploadUnknown, "%v; begin a new one", err)
	case errors.Is(err, io.ErrUnexpectedEOF):
		return refuse(uploadInvalid, "the body ended early; query the upload's state with GET, and continue from there")
	}
	return pushError(err)
}

// body is the body of a request that may take any time, as long as bytes arrive.
type body struct {
	a       *response
	control *http.ResponseController
	renewed time.Time
	stopped atomic.Bool
}

func newBody(a *response) *body { return &body{a: a, control: http.NewResponseController(a.w)} }

func (b *body) Read(p []byte) (int, error) {
	if now := time.Now(); now.Sub(b.renewed) > grace/4 {
		b.renewed = now
		_ = b.control.SetReadDeadline(now.Add(grace)) // not supported in some tests
	}
	if b.stopped.Load() {
		return 0, errInterrupted
	}
	return b.a.r.Body.Read(p)
}

var errInterrupted = refuse(uploadInvalid, "another request continues this upload")

// stop makes a running Read return. It may be called by another goroutine until the request ends.
func (b *body) stop() {
	b.stopped.Store(true)
	_ = b.control.SetReadDeadline(time.Now())
}

// done removes the time limit, which would otherwise cancel the rest of the request.
func (b *body) done() { _ = b.control.SetReadDeadline(time.Time{}) }
