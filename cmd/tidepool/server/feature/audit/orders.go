package audit

import (
	"bytes"
	"encoding/json"
	"io"
	"net"
	"net/http"
	"strings"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature"
	"github.com/tidepool-oci/tidepool/proxy/access"
)

// orders returns a handler that calls h, and writes who gave orders to it.
func (a *auditLog) orders(g *access.Guard, h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodGet || r.Method == http.MethodHead {
			h.ServeHTTP(w, r)
			return
		}
		var body orderStart
		r.Body = struct {
			io.Reader
			io.Closer
		}{io.TeeReader(r.Body, &body), r.Body}
		answer := &orderAnswer{ResponseWriter: w, status: http.StatusOK}
		defer func() { a.order(g, r, body, answer) }()
		h.ServeHTTP(answer, r)
	})
}

// orderStart keeps the beginning of a request's body. A restore sends whole images after its order.
type orderStart []byte

const maxOrderStart = 4 << 20

func (s *orderStart) Write(p []byte) (int, error) {
	*s = append(*s, p[:min(len(p), maxOrderStart-len(*s))]...)
	return len(p), nil
}

// order writes an event for each image of an order, or one.
func (a *auditLog) order(g *access.Guard, r *http.Request, body []byte, answer *orderAnswer) {
	var said struct {
		Images  []string `json:"images"`
		Image   string   `json:"image"`
		Pin     bool     `json:"pin"`
		DryRun  bool     `json:"dry_run"`
		Offline bool     `json:"offline"`
		Because string   `json:"because"`
		Undo    bool     `json:"undo"`
		Member  string   `json:"member"`
	}
	_ = json.NewDecoder(bytes.NewReader(body)).Decode(&said) // the answer says what is wrong
	client, result := r.RemoteAddr, resultOf(answer.status)
	if host, _, err := net.SplitHostPort(client); err == nil {
		client = host
	}
	order, registry, path := "", "", r.URL.Path
	if rest, ok := strings.CutPrefix(path, "/api/v1/"); ok {
		order, registry, _ = strings.Cut(rest, "/")
		path = ""
	}
	switch {
	case order == "warm" && said.Pin:
		order = "pin"
	case said.Undo:
		order = "undo " + order
	case order == "offline" && !said.Offline && result == resultOK:
		order = "online"
	}
	by, user := whoOrders(g, r)
	event := a.events.With(text("action", "admin"), text("result", result), text("reason", answer.reason()),
		text("identified_by", by), text("user", user), text("client", client), text("registry", registry),
		text("path", path), text("order", order), text("because", said.Because), text("user_agent", r.UserAgent()),
		zap.Int("status", answer.status), zap.Int64("bytes", answer.sent))
	if said.Member != "" {
		event = event.With(text("member", said.Member))
	}
	if said.DryRun {
		event = event.With(zap.Bool("dry_run", true))
	}
	if said.Image != "" || len(said.Images) == 0 {
		said.Images = []string{said.Image}
	}
	for _, image := range said.Images {
		event.Info("event", text("image", image))
	}
}

// whoOrders returns who gave an order.
func whoOrders(g *access.Guard, r *http.Request) (by, user string) {
	if g.HasLogins() {
		if id, err := g.Identify(r, true); err == nil {
			return id.Name()
		}
	}
	return "none", ""
}

// orderAnswer remembers how an order ended.
type orderAnswer struct {
	http.ResponseWriter
	status int
	sent   int64
	err    []byte // the body of a refusal
}

func (w *orderAnswer) WriteHeader(status int) {
	w.status = status
	w.ResponseWriter.WriteHeader(status)
}

func (w *orderAnswer) Write(b []byte) (int, error) {
	if w.status >= http.StatusBadRequest {
		w.err = append(w.err, b[:min(len(b), feature.MaxText)]...)
	}
	n, err := w.ResponseWriter.Write(b)
	w.sent += int64(n)
	return n, err
}

// Unwrap lets http.ResponseController set deadlines and flush.
func (w *orderAnswer) Unwrap() http.ResponseWriter { return w.ResponseWriter }

// reason returns the message of a refusal.
func (w *orderAnswer) reason() string {
	var doc struct{ Error string }
	if json.Unmarshal(w.err, &doc) == nil {
		return doc.Error
	}
	return string(w.err)
}
