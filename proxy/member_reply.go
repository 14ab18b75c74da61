package proxy

import (
	"bytes"
	"cmp"
	"encoding/json"
	"maps"
	"net/http"
	"strconv"
	"strings"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/content"
)

// memberReply is the http.ResponseWriter for another member's response. It relays a success to the client, if that is wanted, and keeps
// anything else. Errors become this member's own again, so that aliases, logs and the audit log treat them as on a single server.
type memberReply struct {
	resp *response
	// accept is called with the header of a success, which it may change. If it is nil or returns an error, nothing is relayed.
	accept func(header http.Header) error

	status    int
	header    http.Header
	body      bytes.Buffer // unless it is relayed
	isRelayed bool
	rejection error // from accept
}

func (w *memberReply) Header() http.Header { return w.header }

func (w *memberReply) WriteHeader(status int) {
	if status < http.StatusOK { // informational
		return
	}
	w.status = status
	if status >= http.StatusBadRequest || w.accept == nil {
		return
	}
	if w.rejection = w.accept(w.header); w.rejection != nil {
		return
	}
	w.isRelayed = true
	resp := w.resp
	w.header.Del("Oci-Namespace") // it confirms this member's parameter, not the client's
	maps.Copy(resp.w.Header(), w.header)
	resp.status = status
	resp.size, _ = strconv.ParseInt(w.header.Get("Content-Length"), 10, 64)
	resp.digest = w.header.Get("Docker-Content-Digest")
	if isRead(resp.r) && w.header.Get("Etag") != "" {
		resp.tier, resp.isStreaming = cache.FromPeer.String(), true
		resp.mediaType = w.header.Get("Content-Type")
		resp.describeAlias()
	}
	resp.sendHeader()
}

func (w *memberReply) Write(b []byte) (int, error) {
	if w.status == 0 {
		w.WriteHeader(http.StatusOK)
	}
	switch {
	case w.isRelayed:
		return w.resp.Write(b)
	case w.rejection != nil:
		return len(b), nil
	}
	return w.body.Write(b)
}

// FlushError does nothing unless the response is relayed, because flushing would send a header with the wrong status.
func (w *memberReply) FlushError() error {
	if !w.isRelayed {
		return nil
	}
	return http.NewResponseController(w.resp.w).Flush()
}

// memberError is another member's error response. Its cause is one of the kinds in errors.go, or else an *httpError.
type memberError struct {
	text  string
	cause error
}

func (e *memberError) Error() string { return e.text }
func (e *memberError) Unwrap() error { return e.cause }

// err reverses what the member has done to turn its error into a response. It returns nil for a success.
func (w *memberReply) err() error {
	if w.status < http.StatusBadRequest {
		return w.rejection
	}
	r, ref := w.decode(), w.resp.parsed.ref
	for _, row := range kinds {
		if row.status != r.status || row.cached != r.cached {
			continue
		}
		if r.message == "" {
			return &memberError{ref.String() + ": " + row.kind.Error(), row.kind}
		}
		return &memberError{strings.TrimSuffix(referenceFirst(r.message, ref), "; "+row.advice), row.kind}
	}
	r.code = cmp.Or(r.code, internal.code)
	r.message = cmp.Or(r.message, http.StatusText(r.status))
	return &memberError{r.message, r}
}

// decode reads an error response. That to a HEAD request has no code and no message.
func (w *memberReply) decode() *httpError {
	r := &httpError{status: w.status, cached: w.header.Get("Cache-Status"), received: w.header.Get("Range")}
	for _, key := range []string{"Allow", "Content-Range", "Location", "Retry-After"} {
		if value := w.header.Get(key); value != "" {
			r.with(key, value)
		}
	}
	var doc struct {
		Errors []struct {
			Code, Message string
			Detail        any
		}
	}
	_ = json.Unmarshal(w.body.Bytes(), &doc)
	for _, one := range doc.Errors {
		r.code = one.Code
		r.message = one.Message
		if one.Detail != nil {
			r.details = append(r.details, one.Detail)
		}
	}
	return r
}

// referenceFirst undoes reasonFirst.
func referenceFirst(message string, ref content.Ref) string {
	i := strings.LastIndex(message, " ("+repository(ref))
	if i < 0 || !strings.HasSuffix(message, ")") {
		return message
	}
	return message[i+len(" ("):len(message)-len(")")] + ": " + message[:i]
}
