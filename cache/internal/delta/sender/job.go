package sender

import (
	"context"
	"crypto/sha256"
	"errors"
	"io"
	"time"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/delta"
	"github.com/tidepool-oci/tidepool/cache/internal/disk"
)

// job makes one delta for all who ask for it.
type job struct {
	done     chan struct{}
	unwanted *time.Timer // ends the job when nobody has asked for a while; nil once it has a processor. Guarded by Sender.mu
}

const (
	// unwantedAfter is how long a job goes on waiting without a request. Those who need the delta ask every few seconds.
	unwantedAfter = 30 * time.Second
	// A job that has a processor ends after minTime and a second for each slowestRate bytes of its layers. It needs a twentieth of that.
	minTime, slowestRate = time.Minute, 1 << 20
	// maxPercent is the size of the largest delta that is kept, compared with its layer.
	maxPercent = 90
)

var errTooLarge = errors.New("the delta is nearly as large as the layer")

// start begins to make a delta, unless that has begun. It returns a channel that is closed at the end; nil: there are too many jobs.
func (s *Sender) start(ctx context.Context, d content.Delta) <-chan struct{} {
	name := nameOf(d)
	s.mu.Lock()
	defer s.mu.Unlock()
	if j := s.jobs[name]; j != nil {
		if j.unwanted != nil {
			j.unwanted.Reset(unwantedAfter)
		}
		return j.done
	}
	if len(s.jobs) == maxJobs || s.closing.Err() != nil {
		return nil
	}
	ctx, cancel := context.WithCancel(content.RequestOf(ctx, d.Layer).Context(s.closing))
	j := &job{make(chan struct{}), time.AfterFunc(unwantedAfter, cancel)}
	s.jobs[name] = j
	s.running.Go(func() {
		defer close(j.done)
		defer cancel()
		s.finish(ctx, d, j, s.run(ctx, d, j))
	})
	return j.done
}

// finish records how a job has ended.
func (s *Sender) finish(ctx context.Context, d content.Delta, j *job, err error) {
	name := nameOf(d)
	isFinal := errors.Is(err, delta.ErrUnfit) || errors.Is(err, errTooLarge)
	if isFinal {
		s.cache.LeaveHint(hintKey(name), noDelta)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.jobs, name)
	j.stopTimer()
	if err != nil && ctx.Err() == nil {
		s.failed.Add(name, time.Now())
		s.log.Info("no delta was made: the layer is sent whole", zap.Stringer("ref", d.Layer), zap.Error(err))
	}
}

func (j *job) stopTimer() {
	if j.unwanted != nil {
		j.unwanted.Stop()
		j.unwanted = nil
	}
}

// run fetches the layers, waits for a processor, and makes the delta.
func (s *Sender) run(ctx context.Context, d content.Delta, j *job) error {
	if file, err := s.stored(ctx, d); err == nil { // another job has ended since the request looked
		return file.Close()
	}
	var layers []delta.Layer
	limit := minTime
	for _, digest := range append([]content.Digest{d.Layer.Digest}, d.From...) {
		layer, open, err := s.cache.Fetch(ctx, d.Layer.Blob(digest))
		if err != nil {
			return err
		}
		defer func() { _ = open.Close() }()
		if len(layers) == 0 && !delta.IsGzip(layer) {
			return delta.ErrUnfit
		}
		layers, limit = append(layers, layer), limit+time.Duration(layer.Size/slowestRate)*time.Second
	}
	select {
	case s.processors <- struct{}{}:
		defer func() { <-s.processors }()
	case <-ctx.Done():
		return ctx.Err()
	}
	s.mu.Lock()
	j.stopTimer()
	s.mu.Unlock()
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	return s.store(ctx, d, layers[0], layers[1:])
}

// store makes a delta, and stores it under its digest.
func (s *Sender) store(ctx context.Context, d content.Delta, layer delta.Layer, old []delta.Layer) error {
	began, name := time.Now(), nameOf(d)
	part, _, _, err := s.disk.StartPartial(disk.Key{Digest: name, Partial: disk.RegistryMark(d.Layer.Registry)})
	if err != nil {
		return err
	}
	file, err := part.OpenToWrite()
	out, sum := &output{part: part, file: file, limit: layer.Size * maxPercent / 100}, sha256.New()
	if err == nil {
		err = delta.Make(ctx, io.MultiWriter(out, sum), layer, delta.Target{Digest: d.Layer.Digest, Size: layer.Size}, old)
		err = errors.Join(err, file.Close())
	}
	if err != nil {
		part.Discard()
		return err
	}
	digest := content.SHA256([sha256.Size]byte(sum.Sum(nil)))
	part.CommitAs(digest, out.size)
	s.cache.LeaveHint(hintKey(name), digest.String())
	s.made.Add(1)
	s.log.Info("made a delta", zap.Stringer("ref", d.Layer), zap.Int64("layer_bytes", layer.Size), zap.Int64("bytes", out.size),
		zap.Duration("took", time.Since(began)))
	return nil
}

// output writes a delta within the disk budget.
type output struct {
	part        *disk.Partial
	file        disk.File
	size, limit int64
}

func (o *output) Write(p []byte) (int, error) {
	switch {
	case o.size+int64(len(p)) > o.limit:
		return 0, errTooLarge
	case !o.part.EnsureReserved(int64(len(p))):
		return 0, content.ErrNoRoom
	}
	n, err := o.file.WriteAt(p, o.size)
	o.size += int64(n)
	return n, err
}
