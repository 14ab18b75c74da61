package audit

import (
	"bytes"
	"errors"
	"io"
	"os"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache/base/system"
)

// logFile is a file to which lines are appended. When it was renamed or removed, it is made anew. One goroutine writes;
// another may close the file meanwhile, because a write to a stuck disk does not return.
type logFile struct {
	path   string
	file   atomic.Pointer[os.File]
	log    *zap.Logger
	warned time.Time
}

// warnEvery limits the warnings about a file that cannot be written.
const warnEvery = time.Minute

func openFile(path string, log *zap.Logger) (*logFile, error) {
	f, err := appendTo(path)
	if err != nil {
		return nil, err
	}
	a := &logFile{path: path, log: log}
	a.file.Store(f)
	return a, nil
}

// appendTo opens a file, and a pipe only if somebody reads it: otherwise tidepool would wait for that.
func appendTo(path string) (*os.File, error) {
	return os.OpenFile(path, os.O_APPEND|os.O_CREATE|os.O_WRONLY|system.NonBlock, 0o600)
}

// Write appends lines. It looks for a new file each time, so that nobody has to tell tidepool of a rotation.
func (a *logFile) Write(lines []byte) (int, error) {
	a.followRotation()
	n, err := a.file.Load().Write(lines)
	if err != nil {
		a.removePart(lines[:n])
		a.warn("audit events are being lost: the audit log cannot be written", err)
	}
	return n, err
}

// followRotation opens the file at the path if that is another one by now. If it cannot, the old one is still used.
func (a *logFile) followRotation() {
	ours, err := a.file.Load().Stat()
	if errors.Is(err, os.ErrClosed) {
		return // the server has ended, and a write that was stuck goes on
	}
	if there, failed := os.Stat(a.path); err == nil && failed == nil && os.SameFile(there, ours) {
		return
	}
	f, err := appendTo(a.path)
	if err != nil {
		a.warn("the audit log was moved and cannot be recreated: events still go to the old file", err)
		return
	}
	_ = a.file.Swap(f).Close() // nothing is buffered
}

// removePart removes the start of a line that a full disk cut off. The next line would continue it.
func (a *logFile) removePart(written []byte) {
	part := int64(len(written) - 1 - bytes.LastIndexByte(written, '\n'))
	if part == 0 {
		return
	}
	if end, err := a.file.Load().Seek(0, io.SeekEnd); err == nil && end >= part {
		_ = a.file.Load().Truncate(end - part) // a pipe has no end
	}
}

func (a *logFile) warn(what string, err error) {
	if time.Since(a.warned) >= warnEvery {
		a.warned = time.Now()
		a.log.Warn(what, zap.Error(err))
	}
}

func (a *logFile) close() { _ = a.file.Load().Close() } // nothing is buffered
