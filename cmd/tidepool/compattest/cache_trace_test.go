// Every exported identifier of github.com/tidepool-oci/tidepool/cache/trace, used as another program may.
package compattest

import (
	context "context"
	trace "github.com/tidepool-oci/tidepool/cache/trace"
	zap "go.uber.org/zap"
	http "net/http"
)

const _ = trace.Client

var _ trace.Kind
var _ = int(trace.Kind(0))
var _ func(o trace.Options) *trace.Recorder = trace.New
var _ func(ctx context.Context) *trace.Span = trace.Of
var _ trace.Options

func _(v func(ctx context.Context, body []byte) error) func(ctx context.Context, body []byte) error {
	return trace.Options{Post: v}.Post
}
func _(v float64) float64         { return trace.Options{Share: v}.Share }
func _(v string) string           { return trace.Options{Instance: v}.Instance }
func _(v string) string           { return trace.Options{Version: v}.Version }
func _(v *zap.Logger) *zap.Logger { return trace.Options{Log: v}.Log }

var _ trace.Recorder

func _(v trace.Options) trace.Options               { return trace.Recorder{Options: v}.Options }
func _(v *trace.Recorder) func(ctx context.Context) { return v.Run }
func _(v *trace.Recorder) func(req *http.Request, name string) (context.Context, *trace.Span) {
	return v.Start
}

var _ func(req *http.Request, name string, do func(*http.Request) (*http.Response, error)) (*http.Response, error) = trace.RoundTrip

const _ = trace.Server

var _ trace.Span

func _(v string) string                            { return trace.Span{Name: v}.Name }
func _(v *trace.Span) func(err error)              { return v.End }
func _(v *trace.Span) func(status int, err error)  { return v.EndHTTP }
func _(v *trace.Span) func(name string, value any) { return v.Set }
