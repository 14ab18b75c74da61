package run

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"syscall"
	"time"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache/base/system"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/config"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server"
)

// reloader reads the configuration again upon SIGHUP or an admin request, and when its file changes if that is wanted.
type reloader struct {
	load     func() (config.Loaded, error)
	log      *zap.Logger
	hangups  chan os.Signal
	requests chan chan<- reloadResult
	stopped  chan struct{} // closed when run returns
	terminal bool          // the server ends with the terminal that it was started in
	file     string        // from which the configuration in force was read; "": none
	watch    *fileWatch    // nil: a change of the file is not looked for
}

// fileWatch notices that a file has changed and is stable again. One that is still written may be valid, and lack its end.
type fileWatch struct {
	read, last system.State // when the file was last read, and at the last look
	same       int          // for how many looks it has been as at the last one
}

const (
	lookEvery = time.Second
	// stableLooks is for how many looks a changed file must stay the same. Kubernetes takes a minute to change it.
	stableLooks = 5
)

// isDue takes a look at the file, and reports whether it should be read.
func (w *fileWatch) isDue(now system.State) bool {
	if now != w.last {
		w.last, w.same = now, 0
		return false
	}
	w.same++
	return now != w.read && w.same >= stableLooks
}

// newReloader takes SIGHUP from now on. A process that was started by nohup goes on when its terminal is closed.
func newReloader(load func() (config.Loaded, error), cfg config.Loaded, log *zap.Logger) *reloader {
	r := &reloader{load: load, log: log, hangups: make(chan os.Signal, 1), terminal: hasTerminal() && !signal.Ignored(syscall.SIGHUP)}
	r.file, r.requests, r.stopped = cfg.File, make(chan chan<- reloadResult), make(chan struct{})
	if cfg.ReloadOnChange && cfg.File != "" {
		r.watch = &fileWatch{read: system.Look(cfg.File)}
	}
	signal.Notify(r.hangups, syscall.SIGHUP)
	return r
}

// hasTerminal reports whether the process has a terminal that is open.
func hasTerminal() bool {
	f, err := os.OpenFile("/dev/tty", os.O_RDWR, 0)
	if err != nil {
		return false
	}
	_ = f.Close()
	return true
}

// run reloads the configuration of s upon each signal until ctx ends. A terminal that is closed sends the same signal: then
// it returns, and the server should stop.
func (r *reloader) run(ctx context.Context, s *server.Server) (closed bool) {
	defer close(r.stopped)
	var look <-chan time.Time
	if r.watch != nil {
		look = time.Tick(lookEvery)
	}
	for {
		select {
		case <-ctx.Done():
			return false
		case <-look:
			if r.watch.isDue(system.Look(r.file)) {
				r.reload(s)
			}
			continue
		case result := <-r.requests:
			result <- r.reload(s)
			continue
		case <-r.hangups:
		}
		if r.terminal && !hasTerminal() {
			r.log.Info("the terminal was closed")
			return true
		}
		r.reload(s)
	}
}

// read reads the configuration. The file of the running one must not be gone: then another file, or the defaults, would take its place.
func (r *reloader) read() (config.Loaded, error) {
	if r.file == "stdin" {
		return config.Loaded{}, errors.New("the configuration came from stdin, which cannot be read again: restart tidepool, or use a file")
	}
	before := system.Look(r.file) // before it is read, so that a change in between is noticed
	if r.watch != nil {
		r.watch.read = before
	}
	cfg, err := r.load()
	if err != nil || r.file == "" {
		return cfg, err
	}
	if cfg.File != r.file {
		f, err := os.Open(r.file)
		if err != nil {
			return cfg, fmt.Errorf("%w: restore the file, or restart tidepool if this is intended", err)
		}
		return cfg, f.Close()
	}
	if system.Look(r.file) != before {
		return cfg, fmt.Errorf("%s changed while it was being read: reload when it is complete", r.file)
	}
	return cfg, nil
}

type reloadResult struct {
	restart, warnings []string
	err               error
}

// request has run reload the configuration, and waits for the result. It implements server.Environment.Reload.
func (r *reloader) request(ctx context.Context) (restart, warnings []string, err error) {
	done := make(chan reloadResult, 1)
	select {
	case r.requests <- done:
	case <-r.stopped:
		return nil, nil, errors.New("the server is shutting down")
	case <-ctx.Done():
		return nil, nil, ctx.Err()
	}
	select {
	case result := <-done:
		return result.restart, result.warnings, result.err
	case <-ctx.Done():
		return nil, nil, ctx.Err()
	}
}

func (r *reloader) reload(s *server.Server) reloadResult {
	cfg, err := r.read()
	warnings := cfg.Warnings
	for _, w := range warnings {
		r.log.Warn(w)
	}
	var waiting []string
	if err == nil {
		waiting, err = s.Reload(cfg.Config)
	} else {
		s.Refuse(err)
	}
	if err != nil {
		r.log.Error("the configuration was not reloaded; the previous one stays in effect", zap.Error(err))
		return reloadResult{err: err}
	}
	r.file = cfg.File
	r.log.Info("configuration reloaded", zap.String("config", cfg.File))
	if len(waiting) > 0 {
		r.log.Warn("some changed keys take effect only after a restart", zap.Strings("keys", waiting))
	}
	return reloadResult{restart: waiting, warnings: warnings}
}
