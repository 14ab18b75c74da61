package activity

import (
	"context"
	"errors"
	"net"
	"net/http"
	"os"
	"sync/atomic"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/config"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/webhook"
	"github.com/tidepool-oci/tidepool/metrics/trace"
	"github.com/tidepool-oci/tidepool/proxy"
)

type traceService struct {
	feature.Base
	*feature.Host
	recorder atomic.Pointer[trace.Recorder] // of the configuration in force; nil: nothing is recorded
}

// NewTraces makes the feature that records requests for OpenTelemetry. Package metrics/trace has the spans.
func NewTraces(h *feature.Host, _ *feature.Wiring) (feature.Feature, error) {
	return &traceService{Host: h}, nil
}

func (s *traceService) Start() error {
	if s.Cluster != nil {
		s.Cluster.Server.Handler = s.tracedMember(s.Cluster.Server.Handler)
	}
	return nil
}

// Serve records the requests of clients. Their spans end with what endSpan says of them.
func (s *traceService) Serve(l *feature.Live, r *feature.Routes) error {
	recorder, next := s.newRecorder(l.Config), r.Clients
	r.Begin(func() { s.recorder.Store(recorder) })
	if recorder == nil {
		return nil
	}
	r.Go(recorder.Run)
	r.Observe(endSpan)
	r.Forwarded.Observe(endSpan)
	r.Clients = http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		req, _ = recorder.Start(req, req.Method) // endSpan ends it
		next.ServeHTTP(w, req)
	})
	return nil
}

// newRecorder creates the recorder of a configuration; nil: there is none.
func (s *traceService) newRecorder(cfg config.Config) *trace.Recorder {
	t := cfg.Traces
	if t.URL.Host == "" {
		return nil
	}
	client := webhook.NewClient(s.Transport())
	post := func(ctx context.Context, body []byte) (*http.Response, error) {
		return webhook.Post(ctx, client, t.URL.String(), t.TokenFile, "application/x-protobuf", body)
	}
	return trace.New(trace.Options{Post: post, Share: t.Part(), Instance: s.instance(), Version: s.Build.Version,
		Log: s.Log.Named("trace").With(zap.String("url", t.URL.Scheme+"://"+t.URL.Host))})
}

// instance returns a name by which operators know this server, and which a restart does not change.
func (s *traceService) instance() string {
	if s.Cluster != nil {
		return s.Cluster.Self()
	}
	host, _ := os.Hostname() // without it, the port is left
	_, port, _ := net.SplitHostPort(s.Addr.String())
	return net.JoinHostPort(host, port)
}

// tracedMember records the requests of other members.
func (s *traceService) tracedMember(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		if req.Header.Get("Traceparent") == "" { // not a part of a client's request
			h.ServeHTTP(w, req)
			return
		}
		req, span := s.recorder.Load().Start(req, "member")
		defer span.End()
		h.ServeHTTP(w, req)
	})
}

// endSpan ends the span of a client's request.
func endSpan(x proxy.Exchange) {
	span, isRecorded := trace.Of(x.Request.Context())
	if !isRecorded {
		return
	}
	if x.Ref.Registry != "" {
		span.SetName(x.Method + " " + x.Ref.Kind.String())
	} else {
		span.SetName(x.Method)
	}
	trace.Set(span, map[string]string{"http.request.method": x.Method, "user_agent.original": feature.Shorten(x.UserAgent),
		"tidepool.registry": x.Ref.Registry, "tidepool.repository": x.Ref.Repo, "tidepool.from": x.Tier, "tidepool.request_id": x.ID})
	err := x.Err
	if err != nil {
		err = errors.New(feature.Reason(x))
	}
	trace.End(span, x.Status, x.Sent, err)
}
