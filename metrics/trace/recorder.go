package trace

import (
	"context"
	"encoding/json"
	"strconv"
	"time"

	"go.uber.org/zap"
)

// Recorder sends spans to a collector, by OTLP over HTTP in JSON. Create it with New. A nil Recorder records nothing.
type Recorder struct {
	Options
	spans chan *Span
}

// Options configure a Recorder.
type Options struct {
	Post     func(ctx context.Context, body []byte) error // sends JSON to the collector
	Share    float64                                      // of the requests whose senders have not decided, 0 to 1
	Instance string                                       // names this server
	Version  string
	Log      *zap.Logger
}

const (
	maxQueue  = 4096 // spans that wait; further ones are dropped
	maxBatch  = 512
	sendEvery = 5 * time.Second
)

// New returns a recorder whose Run must be called.
func New(o Options) *Recorder { return &Recorder{Options: o, spans: make(chan *Span, maxQueue)} }

func (r *Recorder) add(s *Span) {
	select {
	case r.spans <- s:
	default: // clients are not to wait for the collector
	}
}

// Run sends the spans until ctx ends, and then those that are left.
func (r *Recorder) Run(ctx context.Context) {
	if r == nil {
		return
	}
	every := time.NewTicker(sendEvery)
	defer every.Stop()
	var batch []*Span
	failed := false
	send := func(ctx context.Context) {
		if len(batch) == 0 {
			return
		}
		err := r.send(ctx, batch)
		if err != nil && !failed {
			r.Log.Warn("traces cannot be sent; spans are lost until this works again", zap.Error(err))
		}
		failed, batch = err != nil, batch[:0]
	}
	for {
		select {
		case s := <-r.spans:
			if batch = append(batch, s); len(batch) >= maxBatch {
				send(ctx)
			}
		case <-every.C:
			send(ctx)
		case <-ctx.Done():
			for len(r.spans) > 0 && len(batch) < maxBatch {
				batch = append(batch, <-r.spans)
			}
			ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
			send(ctx)
			cancel()
			return
		}
	}
}

func (r *Recorder) send(ctx context.Context, batch []*Span) error {
	body, err := json.Marshal(r.document(batch))
	if err != nil {
		return err
	}
	return r.Post(ctx, body)
}

type object = map[string]any

// document is an ExportTraceServiceRequest of OTLP.
func (r *Recorder) document(batch []*Span) object {
	spans := make([]object, len(batch))
	for i, s := range batch {
		spans[i] = object{
			"traceId": s.trace, "spanId": s.id, "name": s.Name, "kind": s.kind, "attributes": attributes(s.attributes),
			"startTimeUnixNano": nanos(s.began), "endTimeUnixNano": nanos(s.began.Add(s.took)),
		}
		if s.parent != "" {
			spans[i]["parentSpanId"] = s.parent
		}
		if s.failure != "" {
			spans[i]["status"] = object{"code": 2, "message": s.failure}
		}
	}
	about := attributes(object{"service.name": "tidepool", "service.instance.id": r.Instance, "service.version": r.Version})
	return object{"resourceSpans": []object{{
		"resource":   object{"attributes": about},
		"scopeSpans": []object{{"scope": object{"name": "tidepool"}, "spans": spans}},
	}}}
}

func attributes(all map[string]any) []object {
	list := make([]object, 0, len(all))
	for name, value := range all {
		v := object{"stringValue": value}
		switch n := value.(type) {
		case int:
			v = object{"intValue": strconv.Itoa(n)}
		case int64:
			v = object{"intValue": strconv.FormatInt(n, 10)}
		}
		list = append(list, object{"key": name, "value": v})
	}
	return list
}
