package trace

import (
	"context"
	"net/http"
	"sync"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace"
	"go.opentelemetry.io/otel/sdk/resource"
	sdk "go.opentelemetry.io/otel/sdk/trace"
	"go.uber.org/zap"
)

// Recorder sends spans to a collector in batches, and drops them rather than delay a client.
type Recorder struct {
	provider func() *sdk.TracerProvider // created on first use, because a configuration that is rejected never runs
	abort    context.CancelFunc         // ends the current upload
}

// Options configure a Recorder.
type Options struct {
	Post     func(ctx context.Context, body []byte) (*http.Response, error) // sends OTLP in protobuf to the collector
	Share    float64                                                        // of the requests whose senders have not decided, 0 to 1
	Instance string                                                         // names this server
	Version  string
	Log      *zap.Logger
}

// New returns a Recorder whose Run must be called.
func New(o Options) *Recorder {
	running, abort := context.WithCancel(context.Background())
	return &Recorder{abort: abort, provider: sync.OnceValue(func() *sdk.TracerProvider {
		own := resource.NewSchemaless(attribute.String("service.name", "tidepool"), attribute.String("service.instance.id", o.Instance),
			attribute.String("service.version", o.Version))
		about, _ := resource.Merge(own, resource.Environment()) // only schemas can conflict
		return sdk.NewTracerProvider(sdk.WithBatcher(otlptrace.NewUnstarted(&uploader{Options: o, running: running})), sdk.WithResource(about),
			sdk.WithSampler(sdk.ParentBased(sdk.TraceIDRatioBased(o.Share))))
	})}
}

// Run waits until ctx ends, and then sends the spans that are left.
func (r *Recorder) Run(ctx context.Context) {
	<-ctx.Done()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
	defer cancel()
	defer r.abort()
	_ = r.provider().Shutdown(ctx) // the uploader has logged a collector that is down
}
