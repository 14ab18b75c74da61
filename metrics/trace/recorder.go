package trace

import (
	"context"
	"sync"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace"
	"go.opentelemetry.io/otel/sdk/resource"
	sdk "go.opentelemetry.io/otel/sdk/trace"
	otlp "go.opentelemetry.io/proto/otlp/trace/v1"
	"go.uber.org/zap"
	"google.golang.org/protobuf/proto"
)

// Recorder sends spans to a collector in batches, and drops them rather than delay a client.
type Recorder struct {
	provider func() *sdk.TracerProvider // created on first use, because a configuration that is rejected never runs
}

// Options configure a Recorder.
type Options struct {
	Post     func(ctx context.Context, body []byte) error // sends OTLP in protobuf to the collector
	Share    float64                                      // of the requests whose senders have not decided, 0 to 1
	Instance string                                       // names this server
	Version  string
	Log      *zap.Logger
}

// New returns a Recorder whose Run must be called.
func New(o Options) *Recorder {
	return &Recorder{sync.OnceValue(func() *sdk.TracerProvider {
		own := resource.NewSchemaless(attribute.String("service.name", "tidepool"), attribute.String("service.instance.id", o.Instance),
			attribute.String("service.version", o.Version))
		about, _ := resource.Merge(own, resource.Environment()) // only schemas can conflict
		return sdk.NewTracerProvider(sdk.WithBatcher(otlptrace.NewUnstarted(&uploader{Options: o})), sdk.WithResource(about),
			sdk.WithSampler(sdk.ParentBased(sdk.TraceIDRatioBased(o.Share))))
	})}
}

// Run waits until ctx ends, and then sends the spans that are left.
func (r *Recorder) Run(ctx context.Context) {
	<-ctx.Done()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
	defer cancel()
	_ = r.provider().Shutdown(ctx) // the uploader has logged a collector that is down
}

// uploader is the exporter's transport. Unlike otlptracehttp, it links no gRPC, and Post keeps the URL's secrets out of errors.
type uploader struct {
	Options
	hasFailed bool
}

func (*uploader) Start(context.Context) error { return nil }
func (*uploader) Stop(context.Context) error  { return nil }

// UploadTraces logs only the first error in a row. The SDK would print each one.
func (u *uploader) UploadTraces(ctx context.Context, spans []*otlp.ResourceSpans) error {
	body, err := proto.Marshal(&otlp.TracesData{ResourceSpans: spans}) // the same bytes as an ExportTraceServiceRequest
	if err == nil {
		err = u.Post(ctx, body)
	}
	if err != nil && !u.hasFailed {
		u.Log.Warn("traces cannot be sent; spans are lost until this works again", zap.Error(err))
	}
	u.hasFailed = err != nil
	return nil
}
