package proxy

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/retry"
)

// Members connects a Handler to the other members of a cluster. Each repository has one owner, which handles all pushes to it. The other
// members authorize their clients' requests, and then forward them. *cluster.Claims implements Members.
type Members interface {
	// Self returns this member's name.
	Self() string
	// Order returns the members that may have what was pushed to a repository. The first is its owner.
	Order(repo content.Ref) []string
	// Forward has a member respond to a request. An error means that there was no response.
	Forward(member string, w http.ResponseWriter, r *http.Request) error
	// Deleted deletes pushed content at the other members too. path is its path in the distribution API.
	Deleted(ctx context.Context, repo content.Ref, path string)
	// Stored returns when what was pushed to a tag or a digest has the configured number of replicas.
	Stored(ctx context.Context, name content.Ref) error
	// Storing is like Stored, but works in the background.
	Storing(name content.Ref)
	// Repositories returns the other members' repositories in a hosted registry.
	Repositories(ctx context.Context, registry string) []string
}

// memberKey is the context key that marks a request from another member.
type memberKey struct{}

// These headers describe the client of a forwarded request.
const (
	clientHeader        = "Tidepool-Client"         // who an upload counts against
	clientAddressHeader = "Tidepool-Client-Address" // who uses the image, if a virtual upstream serves it from a registry
)

// FromMembers wraps a Handler for the requests that other members forward. They skip authorization, which the forwarding member has done,
// so only authenticated members must be able to reach the result.
func FromMembers(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		ctx := content.WithClient(r.Context(), r.Header.Get(clientAddressHeader))
		h.ServeHTTP(w, r.WithContext(context.WithValue(ctx, memberKey{}, true)))
	})
}

func fromMember(r *http.Request) bool { return r.Context().Value(memberKey{}) != nil }

// forwarder has other members respond to this member's clients.
type forwarder struct {
	members Members // nil on a single server
	store   Store   // knows the recalls
}

// takeOverTimeout is longer than it takes for another member to replace an owner that has died.
const takeOverTimeout = 20 * time.Second

var takeOverPauses = retry.Backoff{First: 100 * time.Millisecond, Longest: 100 * time.Millisecond}

// mayForward reports whether a request may go to another member. No request is forwarded twice.
func (f forwarder) mayForward(r *http.Request) bool { return f.members != nil && !fromMember(r) }

// remoteOwner returns the owner of a repository, unless that is this member.
func (f forwarder) remoteOwner(repo content.Ref) (member string, ok bool) {
	order := f.members.Order(repo)
	if len(order) == 0 || order[0] == f.members.Self() {
		return "", false
	}
	return order[0], true
}

// toOwner forwards a change to the owner of its repository. If done is false, this member must make the change.
func (f forwarder) toOwner(resp *response) (done bool, err error) {
	if !f.mayForward(resp.r) {
		return false, nil
	}
	resp.r.Body = keptOpen{resp.r.Body}
	ctx, cancel := context.WithTimeout(resp.r.Context(), takeOverTimeout)
	defer cancel()
	for range takeOverPauses.Tries(ctx) {
		owner, ok := f.remoteOwner(resp.parsed.ref)
		if !ok {
			return false, nil
		}
		if _, err = f.to(owner, resp, nil); err == nil {
			return true, nil
		}
		if failed, ok := errors.AsType[*net.OpError](err); !ok || failed.Op != "dial" { // only an unsent request is safe to repeat
			return true, fmt.Errorf("it is not known whether another member has stored this change: %w: %w", err, content.ErrUnavailable)
		}
	}
	return true, fmt.Errorf("%w: %w", err, content.ErrUnavailable)
}

// keptOpen is a request body that survives a failed attempt to forward it.
type keptOpen struct{ io.ReadCloser }

func (keptOpen) Close() error { return nil }

// publicUploadID returns an upload's ID as it appears in its URL. In a cluster, that includes the member that has the upload.
func (f forwarder) publicUploadID(id string) string {
	if f.members == nil {
		return id
	}
	return id + "." + f.members.Self()
}

// toUploader forwards a request to the member that has its upload. If done is false, that is this member, and id is the Store's ID for it.
func (f forwarder) toUploader(resp *response, publicID string) (id string, done bool, err error) {
	id, member, hasMember := strings.Cut(publicID, ".")
	if !hasMember || !f.mayForward(resp.r) || member == f.members.Self() {
		return id, false, nil
	}
	if _, err := f.to(member, resp, nil); err != nil && !resp.headerSent {
		return id, true, refuse(uploadUnknown, "the cluster member that has this upload is not responding; begin a new one")
	}
	return id, true, nil
}

// to forwards a request to a member and relays the response, unless the optional withhold returns true for its status. An image that is
// recalled here is not relayed either, but becomes an error: the member may not know of the recall yet, or be too old for recalls.
func (f forwarder) to(member string, resp *response, withhold func(status int) bool) (withheld bool, err error) {
	defer func() {
		if v := recover(); v == http.ErrAbortHandler { // the member's response was truncated
			resp.aborted = true
			err = nil
		} else if v != nil {
			panic(v)
		}
	}()
	ownHeader := maps.Clone(resp.w.Header())
	clear(resp.w.Header())
	r := resp.r.Clone(resp.r.Context())
	r.Header.Set("X-Request-Id", resp.id)
	r.Header.Set(clientHeader, resp.client())
	r.Header.Set(clientAddressHeader, content.ClientOf(resp.r.Context()))
	var recalled error
	relay := &relayWriter{resp: resp, withhold: func(status int) bool {
		recalled = f.checkRecalled(resp, status)
		return recalled != nil || withhold != nil && withhold(status)
	}}
	err = f.members.Forward(member, relay, r)
	if !resp.headerSent {
		clear(resp.w.Header())
		maps.Copy(resp.w.Header(), ownHeader)
	}
	if recalled != nil {
		return false, recalled
	}
	return relay.withheld, err
}

// checkRecalled returns an error if another member responds to a pull with content that is recalled here.
func (f forwarder) checkRecalled(resp *response, status int) error {
	if status >= http.StatusBadRequest || !isRead(resp.r) {
		return nil
	}
	ref := resp.parsed.ref
	if d, err := content.ParseDigest(resp.w.Header().Get("Docker-Content-Digest")); err == nil && ref.Tag != "" {
		ref.Digest = d
	}
	if ref.Kind != content.KindManifest && ref.Kind != content.KindBlob || ref.Digest.IsZero() {
		return nil
	}
	if store, ok := f.store.(recallChecker); ok {
		return store.Recalled(ref)
	}
	// A wrapper hides that shortcut, but its Stat reports recalls too.
	if _, err := f.store.Stat(resp.r.Context(), ref.At(ref.Digest)); errors.Is(err, content.ErrRecalled) {
		if recalled, ok := errors.AsType[*content.RecalledError](err); ok {
			return fmt.Errorf("%s: %w", ref, recalled) // without the ErrNotFound for content that is stored elsewhere
		}
		return err
	}
	return nil
}

// relayWriter is the http.ResponseWriter that passes another member's response on to the client.
type relayWriter struct {
	resp     *response
	withhold func(status int) bool
	withheld bool
}

func (w *relayWriter) Header() http.Header { return w.resp.w.Header() }

func (w *relayWriter) WriteHeader(status int) {
	if status < http.StatusOK { // informational
		w.resp.w.WriteHeader(status)
		return
	}
	if w.withheld = w.withhold(status); w.withheld {
		return
	}
	w.resp.status = status
	w.resp.size, _ = strconv.ParseInt(w.Header().Get("Content-Length"), 10, 64)
	w.resp.digest = w.Header().Get("Docker-Content-Digest")
	w.resp.sendHeader()
}

func (w *relayWriter) Write(b []byte) (int, error) {
	if w.withheld {
		return len(b), nil
	}
	if w.resp.status == 0 {
		w.resp.status = http.StatusOK
	}
	return w.resp.Write(b)
}

// FlushError does nothing before the header is sent, because flushing would send it with the wrong status.
func (w *relayWriter) FlushError() error {
	if !w.resp.headerSent {
		return nil
	}
	return http.NewResponseController(w.resp.w).Flush()
}
