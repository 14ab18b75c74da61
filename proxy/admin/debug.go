package admin

import (
	"errors"
	"fmt"
	"net/http"
	"runtime/pprof"
	"strconv"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"github.com/tidepool-oci/tidepool/cache/base/system"
)

// LogLevel is the lowest level that is logged. *zap.AtomicLevel implements it.
type LogLevel interface {
	Level() zapcore.Level
	SetLevel(zapcore.Level)
}

var _ LogLevel = (*zap.AtomicLevel)(nil)

func (h Handler) logLevel(w http.ResponseWriter, _ *http.Request) {
	writeJSON(w, http.StatusOK, struct {
		Schema int    `json:"schema"`
		Level  string `json:"level"`
	}{1, h.LogLevel.Level().String()})
}

// setLogLevel changes the level until the next change or start. It responds with the new state.
func (h Handler) setLogLevel(w http.ResponseWriter, r *http.Request) {
	var said struct {
		Level string `json:"level"`
	}
	if err := read(r.Body, &said); err != nil {
		writeError(w, http.StatusBadRequest, errors.New(`the body must specify a level, as in {"level": "debug"}`))
		return
	}
	level, err := zapcore.ParseLevel(said.Level)
	if err != nil || level < zapcore.DebugLevel || level > zapcore.ErrorLevel {
		writeError(w, http.StatusBadRequest, fmt.Errorf("%q is not one of debug, info, warn and error", said.Level))
		return
	}
	h.LogLevel.SetLevel(level)
	h.logLevel(w, r)
}

// maxProfile is the longest time for which the processor's use is recorded.
const maxProfile = time.Minute

// profile sends what the process does: its goroutines as text, or a profile for go tool pprof.
func (h Handler) profile(w http.ResponseWriter, r *http.Request) {
	name := r.PathValue("name")
	switch name {
	case "goroutines":
		w.Header().Set("Content-Type", "text/plain; charset=utf-8")
		_ = pprof.Lookup("goroutine").WriteTo(w, 1) // an error means that the client left
	case "heap", "allocs", "mutex", "block":
		w.Header().Set("Content-Type", "application/octet-stream")
		_ = pprof.Lookup(name).WriteTo(w, 0)
	case "cpu":
		h.processor(w, r)
	default:
		writeError(w, http.StatusNotFound, fmt.Errorf("%q is not one of goroutines, heap, allocs, mutex, block and cpu", name))
	}
}

// processor records the use of the processor for ?seconds=.
func (h Handler) processor(w http.ResponseWriter, r *http.Request) {
	seconds, err := strconv.Atoi(r.URL.Query().Get("seconds"))
	d := time.Duration(seconds) * time.Second
	if err != nil || d <= 0 || d > maxProfile {
		writeError(w, http.StatusBadRequest, fmt.Errorf("specify a duration, as in cpu?seconds=10; at most %d", maxProfile/time.Second))
		return
	}
	w.Header().Set("Content-Type", "application/octet-stream")
	if err := pprof.StartCPUProfile(w); err != nil {
		writeError(w, http.StatusConflict, errors.New("another profile is being recorded: try again when it has ended"))
		return
	}
	defer pprof.StopCPUProfile()
	_ = system.Sleep(r.Context(), d) // the profile is complete up to here, also if its client has gone
}
