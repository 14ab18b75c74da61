package bundle

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"syscall"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/airgap/scratch"
)

// applied is how a layer of which an archive has a delta came into a repository.
type applied struct {
	sent, saved int64
	err         error
}

// deltaError says why a delta does not give its layer, so that the layer must be brought whole.
type deltaError struct{ why string }

func (e *deltaError) Error() string { return e.why + ": " + errLacks.Error() }
func (e *deltaError) Unwrap() error { return errLacks }

func lacksOld(d Delta, old Object) error {
	const why = "the delta of %s needs the old layer %s, which the site does not have in %s"
	return &deltaError{fmt.Sprintf(why, d.Layer.Digest, old.Digest, old.From)}
}

// delta returns the delta of a layer that no archive has whole, and the archive that has it; nil: none has.
func (im *Importer) delta(layer content.Digest) (Delta, Archive) {
	for _, a := range im.From {
		file, ok := a.(withDeltas)
		if !ok {
			continue
		}
		if d, ok := file.Delta(layer); ok && im.archive(layer) == nil {
			return d, a
		}
	}
	return Delta{}, nil
}

// brings reports whether an archive has a blob, whole or as a delta.
func (im *Importer) brings(d content.Digest) bool {
	_, withDelta := im.delta(d)
	return withDelta != nil || im.archive(d) != nil
}

// applyDeltas pushes the layers of which the archives have deltas, one at a time. It runs before any tag moves, because a registry may
// delete the old layers then.
func (im *Importer) applyDeltas(ctx context.Context) {
	im.applied = map[content.Ref]applied{}
	var layers []Object
	lacking := map[content.Digest][]content.Ref{}
	im.each(ctx, func(i Image) {
		name, err := i.Ref()
		if err != nil {
			return // it is reported when the image is imported
		}
		for _, o := range i.Blobs {
			ref := name.Blob(o.Digest)
			if _, a := im.delta(o.Digest); a == nil || slices.Contains(lacking[o.Digest], ref) {
				continue
			}
			if there, err := im.there(ctx, ref); there || err != nil {
				im.applied[ref] = applied{err: err}
				continue
			}
			if lacking[o.Digest] == nil {
				layers = append(layers, o)
			}
			lacking[o.Digest] = append(lacking[o.Digest], ref)
		}
	})
	for _, o := range layers {
		im.applyDelta(ctx, o, lacking[o.Digest])
	}
}

// applyDelta pushes a layer into the repositories that lack it.
func (im *Importer) applyDelta(ctx context.Context, o Object, lacking []content.Ref) {
	d, a := im.delta(o.Digest)
	layer, err := im.rebuild(ctx, d, a, len(im.From))
	if err != nil {
		for _, ref := range lacking {
			im.applied[ref] = applied{err: err}
		}
		return
	}
	defer func() { _ = layer.Discard() }()
	saved := d.Saved()
	for _, ref := range lacking {
		sent, err := im.push(ctx, ref, o, layer)
		im.applied[ref], saved = applied{sent, saved, err}, 0
	}
}

// takeApplied returns what applyDeltas has done for a blob. Its bytes count for the first image that asks.
func (im *Importer) takeApplied(ref content.Ref) applied {
	im.mu.Lock()
	defer im.mu.Unlock()
	done, ok := im.applied[ref]
	if ok {
		im.applied[ref] = applied{err: done.err}
	}
	return done
}

// rebuild writes the layer of a delta into a temporary file, and verifies it. An old layer may be a delta in another archive, so there
// may be a chain of as many deltas as there are archives.
func (im *Importer) rebuild(ctx context.Context, d Delta, a Archive, chain int) (*scratch.File, error) {
	if err := a.Check(d.Delta.Digest, func(int) {}); err != nil {
		return nil, err
	}
	var old []cache.DeltaLayer
	for _, o := range d.Old {
		if other := im.archive(o.Digest); other != nil {
			old = append(old, cache.DeltaLayer{ReaderAt: other.Object(o.Digest), Size: o.Size})
			continue
		}
		f, err := im.oldLayer(ctx, d, o, chain)
		if err != nil {
			return nil, err
		}
		defer func() { _ = f.Discard() }()
		old = append(old, cache.DeltaLayer{ReaderAt: f, Size: o.Size})
	}
	return writeTemp(ctx, func(w io.Writer) error {
		sum, target := d.Layer.Digest.Hash(), cache.DeltaTarget{Digest: d.Layer.Digest, Size: d.Layer.Size}
		codec := cache.DeltaCodec{NewTempFile: func() (cache.DeltaTempFile, error) { return newTempFile(ctx) }}
		err := codec.Apply(ctx, io.MultiWriter(w, sum), a.Object(d.Delta.Digest), target, old)
		if errors.Is(err, cache.ErrDeltaDamaged) || errors.Is(err, cache.ErrDeltaUnfit) || err == nil && !d.Layer.Digest.Matches(sum) {
			return &deltaError{fmt.Sprintf("the delta of %s does not reproduce that layer from the old layers at the site", d.Layer.Digest)}
		}
		return err
	})
}

// findOld finds an old layer of a delta that no archive has whole. It returns its name at the registry, or else its own delta.
func (im *Importer) findOld(ctx context.Context, d Delta, old Object, chain int) (ref content.Ref, its Delta, a Archive, err error) {
	if ref, err = old.ref(); err != nil {
		return ref, its, nil, err
	}
	there, err := im.there(ctx, ref)
	if there || err != nil && !errors.Is(err, content.ErrRecalled) {
		return ref, its, nil, err
	}
	if its, a = im.delta(old.Digest); a == nil || chain <= 1 {
		return ref, its, nil, lacksOld(d, old)
	}
	return ref, its, a, nil
}

// oldLayer writes an old layer into a temporary file, because a delta reads it in any order.
func (im *Importer) oldLayer(ctx context.Context, d Delta, old Object, chain int) (*scratch.File, error) {
	ref, its, a, err := im.findOld(ctx, d, old, chain)
	switch {
	case err != nil:
		return nil, err
	case a != nil:
		return im.rebuild(ctx, its, a, chain-1)
	}
	open := func(want content.Want) (content.Answer, error) { return im.To.Open(ctx, ref, want) }
	from := download{name: ref, open: open, size: old.Size, moved: func() {}}
	f, err := writeTemp(ctx, func(w io.Writer) error { return from.copyTo(ctx, w) })
	if content.IsAbsent(err) || errors.Is(err, content.ErrCorrupt) {
		return nil, lacksOld(d, old)
	}
	return f, err
}

// checkOld returns the error that rebuild would return for a missing old layer.
func (im *Importer) checkOld(ctx context.Context, d Delta, chain int) error {
	for _, old := range d.Old {
		if im.archive(old.Digest) != nil {
			continue
		}
		_, its, a, err := im.findOld(ctx, d, old, chain)
		if a != nil {
			err = im.checkOld(ctx, its, chain-1)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// tempFile is a file into which a delta unpacks its old layers.
type tempFile struct{ *scratch.File }

func newTempFile(ctx context.Context) (tempFile, error) {
	f, err := scratch.Create(ctx, "tidepool-unpacked-")
	if err == nil {
		f.Unlink()
	}
	return tempFile{f}, err
}

func (f tempFile) Close() error { return f.Discard() }

// writeTemp returns a temporary file with what write has written.
func writeTemp(ctx context.Context, write func(io.Writer) error) (*scratch.File, error) {
	f, err := scratch.Create(ctx, "tidepool-layer-")
	if err != nil {
		return nil, err
	}
	f.Unlink()
	if err = write(f); err == nil {
		return f, nil
	}
	if errors.Is(err, syscall.ENOSPC) {
		err = fmt.Errorf("%w: a delta needs space in $TMPDIR for its old layers and its new one", err)
	}
	_ = f.Discard()
	return nil, err
}
