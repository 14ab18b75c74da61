package proxy

import (
	"context"
	"errors"
	"io"
	"slices"
	"strings"
	"sync"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/content"
)

// A client that pushes to a virtual upstream does not send what any member of that has. So the registry that takes the push gets these
// parts from the others.

// partSources returns the repositories in which the client may have found parts of its image.
func (h *Handler) partSources(a *response) (sources []content.Ref) {
	if fromMember(a.r) {
		return h.mountSources(a, "")
	}
	var names []string
	for _, ref := range a.parsed.behind {
		if h.mayPull(a, ref) {
			sources, names = append(sources, ref.Repository()), append(names, repository(ref))
		}
	}
	a.r.Header.Set(mountHeader, strings.Join(names, " "))
	return sources
}

// pushWithParts stores a manifest, and before that the parts that only the sources have.
func (h *Handler) pushWithParts(ctx context.Context, sources []content.Ref, p cache.Push) (cache.Pushed, error) {
	pushed, err := h.Pushes.Store.Push(ctx, p)
	missing, ok := errors.AsType[*cache.MissingError](err)
	if !ok || len(sources) == 0 {
		return pushed, err
	}
	doc, _ := p.Parse() // Push has done so too
	for _, k := range doc.Children {
		if !slices.Contains(missing.Digests, k.Digest) {
			continue
		}
		part := p.Ref.Repository().At(k.Digest)
		part.Kind = k.Kind
		if err := h.copyPart(ctx, sources, part); err != nil {
			return pushed, err
		}
	}
	return h.Pushes.Store.Push(ctx, p)
}

// copyPart copies a blob or a manifest from the first source that has it. It is no error if none has.
func (h *Handler) copyPart(ctx context.Context, sources []content.Ref, part content.Ref) error {
	for _, source := range sources {
		source.Kind, source.Digest = part.Kind, part.Digest
		b, err := h.Store.Open(ctx, source, content.Whole)
		if content.IsAbsent(err) {
			continue
		}
		if err != nil {
			return err
		}
		if part.Kind == content.KindManifest {
			_, err = h.pushWithParts(ctx, sources, cache.Push{Ref: part, Data: b.Bytes(), Gaps: h.Pushes.Gaps(part.Registry), Sparse: h.Pushes.Sparse})
		} else {
			err = h.copyBlob(ctx, b, part)
		}
		return errors.Join(err, b.Close())
	}
	return nil
}

func (h *Handler) copyBlob(ctx context.Context, from *cache.Blob, to content.Ref) error {
	u, err := h.Pushes.Store.StartUpload(to, to.Digest.Algorithm())
	if err != nil {
		return err
	}
	r, w := io.Pipe()
	var sending sync.WaitGroup
	sending.Go(func() {
		err := from.SendRange(ctx, w, 0, -1)
		w.CloseWithError(err)
	})
	err = u.Finish(ctx, r, 0, to.Digest, func() {})
	_ = r.Close()
	sending.Wait()
	if err != nil {
		_ = u.Cancel(context.WithoutCancel(ctx)) // fails if it has ended
	}
	return err
}
