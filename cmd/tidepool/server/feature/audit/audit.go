// Package audit records events for other programs: who has pulled, pushed and ordered what in the audit log, and notifications by webhook.
package audit

import (
	"fmt"
	"net/http"
	"time"
	"unicode"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/config"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/logwriter"
	"github.com/tidepool-oci/tidepool/proxy"
)

// New makes the feature.
func New(h *feature.Host, _ *feature.Wiring) (feature.Feature, error) {
	a, err := open(h.Config, h.Log)
	if a == nil {
		return feature.Base{}, err
	}
	if a.lines != nil {
		others := h.Metrics.Dropped
		h.Metrics.Dropped = func() uint64 { return others() + a.lines.Dropped() }
		h.AtClose(a.close)
	}
	return a, nil
}

func (a *auditLog) Serve(l *feature.Live, r *feature.Routes) error {
	r.Observe(func(x proxy.Exchange) { a.pull(x, l.Guard) })
	r.Operators = a.orders(l.Guard, r.Operators)
	return nil
}

// auditLog writes who did what, one line an event.
type auditLog struct {
	feature.Base
	events *zap.Logger
	log    *zap.Logger       // of the program
	file   *logFile          // nil: the events go to the program's log
	lines  *logwriter.Writer // to the file
}

// open opens the audit log of the configuration; nil: there is none.
func open(cfg config.Config, log *zap.Logger) (*auditLog, error) {
	log = log.Named("audit")
	path, inLog := cfg.Audit()
	if inLog {
		return &auditLog{events: log, log: log}, nil
	}
	if path == "" {
		return nil, nil
	}
	file, err := openFile(path, log)
	if err != nil {
		return nil, config.Unusable(fmt.Errorf("the audit log (access.audit) cannot be opened: %w: "+
			"choose a file in an existing directory that tidepool can write to", err))
	}
	encoder := newEncoder()
	lines := logwriter.New(file, func(lost uint64) []byte { return lostEvents(encoder, lost) })
	return &auditLog{events: zap.New(zapcore.NewCore(encoder, lines, zap.InfoLevel)), log: log, file: file, lines: lines}, nil
}

// newEncoder writes only the time and an event's own fields.
func newEncoder() zapcore.Encoder {
	return zapcore.NewJSONEncoder(zapcore.EncoderConfig{TimeKey: "time", EncodeTime: func(t time.Time, out zapcore.PrimitiveArrayEncoder) {
		out.AppendString(t.UTC().Format("2006-01-02T15:04:05.000Z")) // of one length, so that lines can be sorted
	}})
}

// close writes the events that wait, and gives up if the disk takes none.
func (a *auditLog) close() {
	a.lines.Close()
	if n := a.lines.Dropped(); n > 0 {
		a.log.Warn("audit events were lost since the start", zap.Uint64("lost", n))
	}
	a.file.close()
}

// The values of the field result.
const (
	resultOK      = "ok"
	resultRefused = "refused" // the client may not, or what it sent is wrong
	resultMissing = "missing" // there is no such object; before a push, clients ask for it
	resultFailed  = "failed"  // tidepool or an upstream could not, or the client left
)

// text returns a field of an event. An empty one is left out.
func text(key, value string) zap.Field {
	if value == "" {
		return zap.Skip()
	}
	return zap.String(key, content.Printable(feature.Shorten(value), unicode.ReplacementChar)) // JSON leaves commands for terminals as they are
}

// resultOf returns the result for an HTTP status.
func resultOf(status int) string {
	switch {
	case status < http.StatusBadRequest:
		return resultOK
	case status == http.StatusNotFound:
		return resultMissing
	case status < http.StatusInternalServerError && !feature.IsUnanswered(status):
		return resultRefused
	default:
		return resultFailed
	}
}

// lostEvents returns the line that reports lost events.
func lostEvents(encoder zapcore.Encoder, lost uint64) []byte {
	line, err := encoder.EncodeEntry(zapcore.Entry{Time: time.Now()}, []zap.Field{zap.String("action", "lost"), zap.Uint64("events", lost)})
	if err != nil {
		return nil // of a number in a buffer: there is nothing to fail
	}
	return line.Bytes()
}
