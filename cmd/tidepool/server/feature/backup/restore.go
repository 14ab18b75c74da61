package backup

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/imagename"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/guard"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/node"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/shared"
	"github.com/tidepool-oci/tidepool/proxy/access"
	"github.com/tidepool-oci/tidepool/proxy/admin"
)

// RestorePath is the route that takes an Order.
const RestorePath = "/api/v1/restore"

const addHistoriesPath = "/backup/add-histories" // Histories → nothing

// Order restores one part of a backup that the registry API would not take. Exactly one of Decisions, Manifest and Pin is set.
type Order struct {
	Image     string            `json:"image,omitempty"` // for the audit log
	Decisions *Decisions        `json:"decisions,omitempty"`
	Manifest  *RecalledManifest `json:"manifest,omitempty"`
	Pin       *feature.Pin      `json:"pin,omitempty"`
	// WithContent says that the parts of Pin follow the order, concatenated and cut into JSON strings in base64. The admin API takes only JSON.
	WithContent bool `json:"with_content,omitempty"`
}

// RecalledManifest is a push that a recall would reject.
type RecalledManifest struct {
	Manifest
	Type string `json:"type"` // see WithPushTime
	Data []byte `json:"data"`
}

// Restored is the response to an Order.
type Restored struct {
	Schema int      `json:"schema"`
	Wanted []string `json:"wanted,omitempty"` // the keys of the pins that are to be sent
	Newer  bool     `json:"newer,omitempty"`  // the tag of the manifest was pushed again since, and stays
	Silent []string `json:"silent,omitempty"`
}

func (s *service) serveRestore(l *feature.Live, r *feature.Routes) {
	r.Proxy.Pushes.Store = restoringStore{s.Store, l}
	r.Members.Handle("POST "+addHistoriesPath, shared.Answer(s.addHistories))
	r.Handle("POST "+RestorePath, func(w http.ResponseWriter, req *http.Request) {
		admin.Answered(http.StatusBadRequest, func(req *http.Request) (Restored, error) {
			ctx, cancel := context.WithCancel(req.Context())
			defer cancel()
			defer context.AfterFunc(s.Ends, cancel)() // a shutdown does not wait for it
			doc, err := s.restore(ctx, l, newOrderReader(ctx, w, req.Body))
			doc.Schema = feature.Schema
			return doc, err
		})(w, req)
	})
}

func (s *service) restore(ctx context.Context, l *feature.Live, body *orderReader) (doc Restored, err error) {
	var o Order
	if err := body.next(&o); err != nil {
		return doc, fmt.Errorf("the body is not a part of a backup: %w", err)
	}
	switch {
	case o.Decisions != nil:
		return s.restoreDecisions(ctx, *o.Decisions)
	case o.Manifest != nil:
		return s.pushRecalled(ctx, l, *o.Manifest)
	case o.Pin != nil && o.WithContent:
		return doc, s.Pins.Apply(ctx, *o.Pin, func(cache.Part) (io.ReadCloser, error) { return io.NopCloser(body), nil })
	case o.Pin != nil:
		return doc, s.Pins.Apply(ctx, *o.Pin, nil)
	}
	return doc, errors.New("specify decisions, a manifest or a pin, or use tidepool import --decisions")
}

func (s *service) restoreDecisions(ctx context.Context, d Decisions) (doc Restored, err error) {
	wanted, err := s.Pins.Offer(ctx, d.Pins)
	if err != nil {
		return doc, err
	}
	for _, p := range wanted {
		doc.Wanted = append(doc.Wanted, p.Of)
	}
	delete(d.Lists, feature.PinsList)
	if doc.Silent, err = s.Lists.Restore(ctx, d.Lists); err != nil {
		return doc, err
	}
	shared.AskAll[struct{}](ctx, s.Cluster, memberTimeout, addHistoriesPath, d.Histories) // Silent already names those that do not respond
	_, err = s.addHistories(ctx, d.Histories)
	return doc, err
}

func (s *service) addHistories(_ context.Context, all Histories) (struct{}, error) {
	for name, history := range all {
		tag := imagename.TagOf(name)
		if err := tag.Check(); err != nil {
			return struct{}{}, fmt.Errorf("the history of %.200q: %w", name, err)
		}
		versions := make([]cache.TagVersion, len(history))
		for i, v := range history {
			versions[i] = cache.TagVersion(v)
		}
		s.Store.AddHistory(tag, versions)
	}
	return struct{}{}, nil
}

func (s *service) pushRecalled(ctx context.Context, l *feature.Live, m RecalledManifest) (Restored, error) {
	ref := m.Ref()
	if err := cmp.Or(ref.Check(), l.TakesPushes(ref.Registry), guard.CheckOperator(ctx, l.Guard, access.Push, ref)); err != nil {
		return Restored{}, err
	}
	if s.Cluster != nil && !feature.IsFromMember(ctx) {
		if owners := s.Cluster.Claims.Order(ref); len(owners) > 0 && owners[0] != s.Cluster.Name {
			return node.PassOn[Restored](ctx, s.Cluster, owners[0], RestorePath, Order{Manifest: &m})
		}
	}
	p := cache.Push{Ref: ref, MediaType: m.Type, Data: m.Data, Import: true, Sparse: l.Config.Push.Gaps,
		Gaps: l.Config.AllowsImportedGaps(ref.Registry)}
	_, err := s.Store.PushRecalled(ctx, restoringStore{s.Store, l}.withPushTime(p))
	if errors.Is(err, content.ErrChanged) {
		return Restored{Newer: true}, nil
	}
	return Restored{}, err
}

const (
	maxValue     = 64 << 20 // as large as a bundle's table of contents
	valueTimeout = 2 * time.Minute
)

// orderReader reads the JSON values of a request, each within its own limits. Read returns the content that follows the order.
type orderReader struct {
	ctx        context.Context
	connection *http.ResponseController
	body       *io.LimitedReader
	values     *json.Decoder
	chunk      []byte
}

func newOrderReader(ctx context.Context, w http.ResponseWriter, body io.Reader) *orderReader {
	limited := &io.LimitedReader{R: body}
	return &orderReader{ctx: ctx, connection: http.NewResponseController(w), body: limited, values: json.NewDecoder(limited)}
}

func (r *orderReader) next(value any) error {
	r.body.N = maxValue
	_ = r.connection.SetReadDeadline(time.Now().Add(valueTimeout)) // otherwise the listener's own limit applies
	err := r.values.Decode(value)
	_ = r.connection.SetReadDeadline(time.Time{})
	return cmp.Or(r.ctx.Err(), err)
}

func (r *orderReader) Read(p []byte) (int, error) {
	for len(r.chunk) == 0 {
		if err := r.next(&r.chunk); err != nil {
			return 0, err
		}
	}
	n := copy(p, r.chunk)
	r.chunk = r.chunk[n:]
	return n, nil
}
