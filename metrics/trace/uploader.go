package trace

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"time"

	otlp "go.opentelemetry.io/proto/otlp/trace/v1"
	"go.uber.org/zap"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
)

// uploader is the exporter's transport. Unlike otlptracehttp, it links no gRPC, and Post keeps the URL's secrets out of errors.
type uploader struct {
	Options
	running    context.Context // ends with the Recorder
	hasFailed  bool
	wasPartial bool
}

func (*uploader) Start(context.Context) error { return nil }
func (*uploader) Stop(context.Context) error  { return nil }

// UploadTraces logs only the first error in a row. The SDK would print each one.
func (u *uploader) UploadTraces(ctx context.Context, spans []*otlp.ResourceSpans) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(u.running, cancel)()
	body, err := proto.Marshal(&otlp.TracesData{ResourceSpans: spans}) // the same bytes as an ExportTraceServiceRequest
	if err == nil {
		err = u.send(ctx, body)
	}
	if err != nil && !u.hasFailed {
		u.Log.Warn("traces cannot be sent; spans are lost until this works again", zap.Error(err))
	}
	u.hasFailed = err != nil
	return nil
}

// retryable are the statuses after which OTLP says to send a batch again.
var retryable = []int{http.StatusTooManyRequests, http.StatusBadGateway, http.StatusServiceUnavailable, http.StatusGatewayTimeout}

const maxResponse = 64 << 10

// send posts a batch until the collector takes or rejects it, or the next attempt would be after the deadline of the export.
func (u *uploader) send(ctx context.Context, body []byte) error {
	for backoff := time.Second; ; backoff *= 2 {
		res, err := u.Post(ctx, body)
		if err != nil {
			return err
		}
		reply, _ := io.ReadAll(io.LimitReader(res.Body, maxResponse)) // the status decides
		_ = res.Body.Close()
		if res.StatusCode < http.StatusMultipleChoices {
			u.logPartialSuccess(reply)
			return nil
		}
		pause := max(backoff, retryAfter(res.Header))
		deadline, hasDeadline := ctx.Deadline()
		if slices.Contains(retryable, res.StatusCode) && (!hasDeadline || pause < time.Until(deadline)) {
			select {
			case <-time.After(pause):
				continue
			case <-ctx.Done():
			}
		}
		return fmt.Errorf("the collector responded with %s", res.Status)
	}
}

// retryAfter returns the pause that a response asks for, which is not positive if it asks for none.
func retryAfter(h http.Header) time.Duration {
	text := h.Get("Retry-After")
	if seconds, err := strconv.ParseInt(text, 10, 32); err == nil {
		return time.Duration(seconds) * time.Second
	}
	at, _ := http.ParseTime(text)
	return time.Until(at)
}

// logPartialSuccess logs the first of a row of ExportTraceServiceResponses that reject spans or have a warning. The generated type for that
// message would link gRPC.
func (u *uploader) logPartialSuccess(response []byte) {
	const partialSuccess, rejectedSpans, errorMessage = 1, 1, 2 // field numbers
	partial, _ := protowire.ConsumeBytes(fieldOf(response, partialSuccess))
	rejected, _ := protowire.ConsumeVarint(fieldOf(partial, rejectedSpans))
	message, _ := protowire.ConsumeString(fieldOf(partial, errorMessage))
	isPartial := rejected > 0 || message != ""
	if isPartial && !u.wasPartial {
		u.Log.Warn("the collector has accepted traces only in part", zap.Uint64("rejected_spans", rejected), zap.String("reason", message))
	}
	u.wasPartial = isPartial
}

// fieldOf returns the encoded value of a field of a protobuf message; nil if it is missing or the message is invalid.
func fieldOf(message []byte, field protowire.Number) []byte {
	for {
		number, _, size := protowire.ConsumeField(message)
		if size < 0 {
			return nil
		}
		if number == field {
			return message[protowire.SizeTag(number):size]
		}
		message = message[size:]
	}
}
