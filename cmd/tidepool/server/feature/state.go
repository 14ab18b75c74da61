package feature

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache/base/system"
)

// A state file has a small state in the data directory. It may be lost, so an error is logged and stops nothing.

// statisticsEvery is Timing.StateEvery for statistics. Their files are large and change with every request, which would wear out flash storage.
const statisticsEvery = 15 * time.Minute

// maxState is the largest state file that is read.
const maxState = 16 << 20

// ReadState returns the content of a state file; nil if it cannot be read.
func (h *Host) ReadState(name string) []byte {
	path := filepath.Join(h.Config.Data, name)
	f, err := os.OpenFile(path, os.O_RDONLY|system.NonBlock, 0) // the file may have been replaced by a pipe
	if err == nil {
		defer f.Close()
		var b []byte
		if b, err = io.ReadAll(io.LimitReader(f, maxState)); err == nil {
			return b
		}
	}
	if !errors.Is(err, fs.ErrNotExist) {
		h.Log.Warn("cannot read a state file; starting with an empty one", zap.String("file", path), zap.Error(err))
	}
	return nil
}

// PrivateUpstreamsFile lists the upstreams that had credentials in the last configuration.
const PrivateUpstreamsFile = "private-upstreams"

// SavedPrivateUpstreams returns the content of that file.
func (h *Host) SavedPrivateUpstreams() []string {
	return strings.Fields(string(h.ReadState(PrivateUpstreamsFile)))
}

// KeepState saves a state file regularly, and at Close. changed returns its content; nil if the file has that already.
func (h *Host) KeepState(name string, changed func() []byte) {
	h.keepFile(name, h.Timing.StateEvery, changed)
}

// KeepStatistics is KeepState for a file of which a crash may lose minutes.
func (h *Host) KeepStatistics(name string, changed func() []byte) {
	h.keepFile(name, max(h.Timing.StateEvery, statisticsEvery), changed)
}

func (h *Host) keepFile(name string, every time.Duration, changed func() []byte) {
	path := filepath.Join(h.Config.Data, name)
	h.Go(func(ctx context.Context) {
		for last := false; !last; {
			last = system.Sleep(ctx, every) != nil
			if b := changed(); b != nil {
				if err := system.ReplaceFile(path, b, 0o600, nil); err != nil {
					h.Log.Warn("cannot write a state file", zap.String("file", path), zap.Error(err))
				}
			}
		}
	})
}
