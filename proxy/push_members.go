package proxy

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/retry"
)

// Members passes requests on to other members of the cluster. A repository of tidepool's own, and all pushes, are the business
// of one member. The others pass their clients' requests on after they have checked who sends them.
type Members interface {
	Self() string // this member's name
	// Order returns the members that may have what was pushed to a repository. The first one takes its pushes.
	Order(repo content.Ref) []string
	// Forward has a member answer the request. An error means that nothing was answered.
	Forward(member string, w http.ResponseWriter, r *http.Request) error
	// Deleted deletes pushed content at the others too. path is its address.
	Deleted(ctx context.Context, repo content.Ref, path string)
	// Stored returns when as many members as configured have stored what was pushed to a tag or a digest.
	Stored(ctx context.Context, name content.Ref) error
	// Storing begins to do the same in the background.
	Storing(name content.Ref)
	// Repositories returns the repositories of a hosted registry that other members have.
	Repositories(ctx context.Context, registry string) []string
}

// memberKey is the context key of requests that another member has passed on.
type memberKey struct{}

// clientAddressHeader has the client of a forwarded request. A virtual upstream's later members may serve it, and then its image is in use.
const clientAddressHeader = "Tidepool-Client-Address"

// FromMembers serves requests that other members of the cluster pass on. Their clients were checked there.
func FromMembers(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		ctx := content.WithClient(r.Context(), r.Header.Get(clientAddressHeader))
		h.ServeHTTP(w, r.WithContext(context.WithValue(ctx, memberKey{}, true)))
	})
}

func fromMember(r *http.Request) bool { return r.Context().Value(memberKey{}) != nil }

// copyHeader marks a request of a member that is only about the copy here.
const copyHeader = "Tidepool-Copy"

// hasMembers reports whether a request may be the business of another member.
func (h *Handler) hasMembers(a *response) bool {
	return h.Pushes != nil && h.Pushes.Members != nil && !fromMember(a.r)
}

// takeOverPauses lie between the tries to reach the member that takes the pushes.
var takeOverPauses = retry.Backoff{First: 100 * time.Millisecond, Longest: 100 * time.Millisecond}

// passOn has another member answer a push if it is the one that takes the pushes to a repository. It reports whether it is.
func (h *Handler) passOn(a *response, repo content.Ref) (done bool, err error) {
	if !h.hasMembers(a) {
		return false, nil
	}
	a.r.Body = keptOpen{a.r.Body}
	ctx, cancel := context.WithTimeout(a.r.Context(), takeOverTimeout)
	defer cancel()
	for range takeOverPauses.Tries(ctx) {
		order := h.Pushes.Members.Order(repo)
		if len(order) == 0 || order[0] == h.Pushes.Members.Self() {
			return false, nil
		}
		if _, err = h.passTo(a, order[0], nil); err == nil {
			return true, nil
		}
		if !notSent(err) {
			return true, fmt.Errorf("it is not known whether another member has stored this change: %w: %w", err, content.ErrUnavailable)
		}
	}
	return true, fmt.Errorf("%w: %w", err, content.ErrUnavailable)
}

// takeOverTimeout is longer than it takes until another member takes the pushes of a dead one.
const takeOverTimeout = 20 * time.Second

// keptOpen is the body of a request that may be sent to another member if the first one does not take it.
type keptOpen struct{ io.ReadCloser }

func (keptOpen) Close() error { return nil }

// notSent reports whether a request did not reach a member, so that another one can have it.
func notSent(err error) bool {
	var failed *net.OpError
	return errors.As(err, &failed) && failed.Op == "dial"
}

// readAmongMembers answers a request for pushed content without claims. After a change of the members, others than the first may have it. If one
// does not answer, it is not known that there is nothing. Only a client that is about to push a blob can go on then.
func (h *Handler) readAmongMembers(ctx context.Context, a *response) (err error) {
	order, self := h.Pushes.Members.Order(a.parsed.ref), h.Pushes.Members.Self()
	if !slices.Contains(order, self) {
		order = append(order, self)
	}
	var missing, silent error
	for i, m := range order {
		last := i == len(order)-1 && silent == nil
		if m == self {
			if err = h.reply(ctx, a); a.status == 0 && errors.Is(err, content.ErrNotFound) {
				missing = err
				continue
			}
			return err
		}
		goesOn := !last || h.hasNoUpstream(a.parsed.ref.Registry) // refuseIfNothingImported answers for all
		missed, err := h.passTo(a, m, func(status int) bool { return goesOn && status == http.StatusNotFound })
		switch {
		case missed:
			missing = fmt.Errorf("%s: %w", a.parsed.ref, content.ErrNotFound)
		case err == nil || a.headerSent:
			return nil
		case errors.Is(err, content.ErrRecalled):
			return err
		default:
			silent = err
		}
	}
	if missing != nil && (silent == nil || a.parsed.ref.Kind == content.KindBlob && a.r.Method == http.MethodHead) {
		return missing
	}
	return fmt.Errorf("%s: a cluster member that may have it is not responding: %w: %w", a.parsed.ref, silent, content.ErrUnavailable)
}

// passTo has a member answer the request. An answer for whose status withheld returns true is not sent. It may be nil.
// Neither is an image that is recalled here, and the error says so: the member may not know that yet, or run a version without recalls.
func (h *Handler) passTo(a *response, member string, withheld func(status int) bool) (missed bool, err error) {
	defer func() {
		if v := recover(); v != nil && v != http.ErrAbortHandler {
			panic(v)
		} else if v != nil { // the answer was cut off
			a.aborted, err = true, nil
		}
	}()
	before := maps.Clone(a.w.Header())
	clear(a.w.Header())
	r := a.r.Clone(a.r.Context())
	r.Header.Set("X-Request-Id", a.id)
	r.Header.Set(clientHeader, a.client())
	r.Header.Set(clientAddressHeader, content.ClientOf(a.r.Context()))
	var recalled error
	answer := &passedAnswer{a: a, withheld: func(status int) bool {
		recalled = h.checkRecalled(a, status)
		return recalled != nil || withheld != nil && withheld(status)
	}}
	err = h.Pushes.Members.Forward(member, answer, r)
	if !a.headerSent {
		clear(a.w.Header())
		maps.Copy(a.w.Header(), before)
	}
	if recalled != nil {
		return false, recalled
	}
	return answer.missed, err
}

// checkRecalled returns an error if another member answers a pull with content that is recalled here.
func (h *Handler) checkRecalled(a *response, status int) error {
	if status >= http.StatusBadRequest || a.r.Method != http.MethodGet && a.r.Method != http.MethodHead {
		return nil
	}
	ref := a.parsed.ref
	if d, err := content.ParseDigest(a.w.Header().Get("Docker-Content-Digest")); err == nil && ref.Tag != "" {
		ref.Digest = d
	}
	if ref.Kind != content.KindManifest && ref.Kind != content.KindBlob || ref.Digest.IsZero() {
		return nil
	}
	if store, ok := h.Store.(recallChecker); ok {
		return store.Recalled(ref)
	}
	// A wrapper hides that shortcut, but its Stat reports recalls too.
	if _, err := h.Store.Stat(a.r.Context(), ref.At(ref.Digest)); errors.Is(err, content.ErrRecalled) {
		if recalled, ok := errors.AsType[*content.RecalledError](err); ok {
			return fmt.Errorf("%s: %w", ref, recalled) // without the ErrNotFound for content that is stored elsewhere
		}
		return err
	}
	return nil
}

// passedAnswer writes another member's answer as the own one.
type passedAnswer struct {
	a        *response
	withheld func(status int) bool
	missed   bool
}

func (p *passedAnswer) Header() http.Header { return p.a.w.Header() }

func (p *passedAnswer) WriteHeader(status int) {
	if status < http.StatusOK { // informational
		p.a.w.WriteHeader(status)
		return
	}
	if p.missed = p.withheld(status); p.missed {
		return
	}
	p.a.status = status
	p.a.size, _ = strconv.ParseInt(p.a.w.Header().Get("Content-Length"), 10, 64)
	p.a.digest = p.a.w.Header().Get("Docker-Content-Digest")
	p.a.sendHeader()
}

func (p *passedAnswer) Write(b []byte) (int, error) {
	if p.missed {
		return len(b), nil
	}
	if p.a.status == 0 {
		p.a.status = http.StatusOK
	}
	return p.a.Write(b)
}

// FlushError sends what was written. Before that there is nothing to send: a header would have the wrong status.
func (p *passedAnswer) FlushError() error {
	if !p.a.headerSent {
		return nil
	}
	return http.NewResponseController(p.a.w).Flush()
}

// passUpload has the member that began an upload continue it. Its name follows the ID in the address.
func (h *Handler) passUpload(a *response, id string) (rest string, done bool, err error) {
	id, member, named := strings.Cut(id, ".")
	if !named || h.Pushes.Members == nil || member == h.Pushes.Members.Self() || fromMember(a.r) {
		return id, false, nil
	}
	if _, err := h.passTo(a, member, nil); err != nil && !a.headerSent {
		return id, true, refuse(uploadUnknown, "the cluster member that has this upload is not responding; begin a new one")
	}
	return id, true, nil
}

// uploadID returns the ID of an upload as it is in its address.
func (h *Handler) uploadID(id string) string {
	if h.Pushes.Members == nil {
		return id
	}
	return id + "." + h.Pushes.Members.Self()
}

// copyLayerTimeout is how long the answer to an uploaded blob waits for its copies. Clients wait for 30 seconds.
const copyLayerTimeout = 15 * time.Second

// blobStored returns when as many members as configured have a blob, so that the push goes on if one of them dies. The copies of a
// large blob go on afterwards; its manifest waits for them.
func (h *Handler) blobStored(ctx context.Context, blob content.Ref) error {
	if h.Pushes.Members == nil || h.isShared(blob.Registry) {
		return nil
	}
	if claims := h.claims(blob.Registry); claims != nil {
		return pushError(claims.StoreBlob(ctx, blob))
	}
	ctx, cancel := context.WithTimeout(ctx, copyLayerTimeout)
	defer cancel()
	if h.Pushes.Members.Stored(ctx, blob) != nil {
		h.Pushes.Members.Storing(blob)
	}
	return nil
}

// stored returns when the other members have the manifest that was pushed as ref, or to these tags.
func (h *Handler) stored(ctx context.Context, ref content.Ref, tags []string) error {
	if h.Pushes.Members == nil || h.isShared(ref.Registry) || h.claims(ref.Registry) != nil {
		return nil
	}
	var all error
	for _, tag := range tags {
		name := content.Ref{Registry: ref.Registry, Repo: ref.Repo, Kind: ref.Kind, Tag: tag}
		all = errors.Join(all, h.Pushes.Members.Stored(ctx, name))
	}
	if len(tags) == 0 {
		all = h.Pushes.Members.Stored(ctx, ref)
	}
	if all != nil {
		return fmt.Errorf("it has fewer replicas than configured: %w: %w", all, content.ErrUnavailable)
	}
	return nil
}
