package bucket

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/manifest"
)

// Resolve implements content.Source.
func (b *Bucket) Resolve(ctx context.Context, ref content.Ref, want content.Want) (content.Answer, error) {
	switch {
	case want.HeldOnly:
		return content.Answer{}, content.ErrNotHeld
	case ref.Kind == content.KindTags || ref.Kind == content.KindReferrers:
		return b.Open(ctx, ref, want)
	case ref.Tag != "":
		t := b.tag(ref, nil)
		if err := t.read(ctx, shortPatience); err != nil {
			return content.Answer{}, err
		}
		if t.Digest.IsZero() {
			return content.Answer{}, missing(ref)
		}
		return unlessKnown(content.Answer{MediaType: t.MediaType, Digest: t.Digest, Size: t.Size}, nil, want)
	case ref.Kind == content.KindManifest:
		doc, err := b.manifest(ctx, ref, shortPatience)
		if err != nil {
			return content.Answer{}, err
		}
		return content.Answer{Desc: doc.Desc}, nil
	}
	return b.resolveBlob(ctx, ref)
}

// resolveBlob always asks the bucket: a client that is told that it has a blob does not upload it.
func (b *Bucket) resolveBlob(ctx context.Context, ref content.Ref) (content.Answer, error) {
	b.has.Remove(ref)
	var bytesError error
	var both sync.WaitGroup
	both.Go(func() { _, bytesError = b.statWithin(ctx, b.blobKey(ref.Digest), shortPatience) })
	size, err := b.sizeOf(ctx, ref, shortPatience)
	both.Wait()
	return content.Answer{Digest: ref.Digest, Size: size}, cmp.Or(err, bytesError)
}

// Open implements content.Source.
func (b *Bucket) Open(ctx context.Context, ref content.Ref, want content.Want) (content.Answer, error) {
	switch {
	case want.HeldOnly:
		return content.Answer{}, content.ErrNotHeld
	case ref.Kind == content.KindTags:
		a, err := b.openTags(ctx, ref)
		return unlessKnown(a, err, want)
	case ref.Kind == content.KindReferrers:
		a, err := b.openReferrers(ctx, ref)
		return unlessKnown(a, err, want)
	case ref.Kind == content.KindBlob:
		return b.openBlob(ctx, ref, want)
	case ref.Tag != "":
		a, err := b.Resolve(ctx, ref, want)
		if err != nil {
			return a, err
		}
		ref = ref.At(a.Digest)
	}
	doc, err := b.manifest(ctx, ref, shortPatience)
	if err != nil {
		return content.Answer{}, err
	}
	return answer(doc.Desc, doc.Data), nil
}

// unlessKnown returns an answer, or ErrUnchanged if the caller has it.
func unlessKnown(a content.Answer, err error, want content.Want) (content.Answer, error) {
	if err == nil && a.Digest == want.Known {
		return content.Answer{}, content.ErrUnchanged
	}
	return a, err
}

func answer(d content.Desc, data []byte) content.Answer {
	return content.Answer{Desc: d, Body: io.NopCloser(bytes.NewReader(data))}
}

func missing(ref content.Ref) error {
	return fmt.Errorf("%s: nothing was pushed under this name: %w", ref, content.ErrNotFound)
}

func (b *Bucket) openBlob(ctx context.Context, ref content.Ref, want content.Want) (content.Answer, error) {
	size, err := b.sizeOf(ctx, ref, shortPatience)
	if err != nil {
		return content.Answer{}, err
	}
	if size == 0 {
		return answer(content.Desc{Digest: ref.Digest}, nil), nil
	}
	var o Object
	err = b.try(ctx, shortPatience, func(ctx context.Context) (err error) {
		o, err = b.Objects.Get(ctx, b.blobKey(ref.Digest), want.Off, want.N)
		return err
	})
	if err != nil {
		return content.Answer{}, err
	}
	return content.Answer{Digest: ref.Digest, Size: o.Size, Off: want.Off, Body: unavailableBody{o.Body}}, nil
}

// unavailableBody says that the bucket is the cause if reading fails.
type unavailableBody struct{ io.ReadCloser }

func (u unavailableBody) Read(p []byte) (int, error) {
	n, err := u.ReadCloser.Read(p)
	if err != nil && err != io.EOF {
		err = fmt.Errorf("the bucket: %w: %w", err, content.ErrUnavailable)
	}
	return n, err
}

// sizeOf returns the size of a blob. The error is ErrNotFound if its repository does not have it, whoever else does.
func (b *Bucket) sizeOf(ctx context.Context, blob content.Ref, patience time.Duration) (int64, error) {
	if size, ok := b.has.Get(blob); ok {
		return size, nil
	}
	data, _, err := b.read(ctx, b.hasKey(blob), patience)
	if errors.Is(err, content.ErrNotFound) {
		return 0, missing(blob)
	}
	if err != nil {
		return 0, err
	}
	size, err := strconv.ParseInt(string(data), 10, 64)
	if err != nil {
		return 0, fmt.Errorf("the size of %s in the bucket is %.20q: %w", blob, data, content.ErrUnavailable)
	}
	b.knows(blob, size)
	return size, nil
}

// manifest returns a manifest by its digest.
func (b *Bucket) manifest(ctx context.Context, ref content.Ref, patience time.Duration) (*manifest.Document, error) {
	data, _, err := b.read(ctx, b.repo(ref).manifest(ref.Digest), patience)
	if errors.Is(err, content.ErrNotFound) {
		return nil, missing(ref)
	}
	if err != nil {
		return nil, err
	}
	if !ref.Digest.Names(data) {
		return nil, content.Corrupt(ref, "the bucket returned %d bytes with a different digest", len(data))
	}
	doc, err := manifest.Parse(content.KindManifest, data)
	doc.Digest = ref.Digest
	return &doc, err
}

// maxKnownManifest is the size of the largest manifest that stays in memory for lists.
const maxKnownManifest = 64 << 10

// knownManifest is manifest for lists, which ask for the same ones again and again.
func (b *Bucket) knownManifest(ctx context.Context, ref content.Ref) (*manifest.Document, error) {
	if doc, ok := b.manifests.Get(ref); ok {
		return doc, nil
	}
	doc, err := b.manifest(ctx, ref, shortPatience)
	if err == nil && doc.Size <= maxKnownManifest {
		b.manifests.Add(ref, doc)
	}
	return doc, err
}

func (b *Bucket) openTags(ctx context.Context, ref content.Ref) (content.Answer, error) {
	list := content.TagList{Name: ref.Repo, Tags: []string{}}
	prefix := b.repo(ref).tags()
	known := false
	err := b.list(ctx, shortPatience, prefix, "", maxPage, func(o Object) bool {
		known = true
		if o.Size > 0 { // otherwise it was deleted
			list.Tags = append(list.Tags, strings.TrimPrefix(o.Key, prefix))
		}
		return true
	})
	if err == nil && !known { // images without a tag make a repository too
		if known, err = b.hasAny(ctx, shortPatience, b.repo(ref).manifests()); !known && err == nil {
			err = missing(ref)
		}
	}
	if err != nil {
		return content.Answer{}, err
	}
	return answerJSON(list, "application/json")
}

func answerJSON(list any, mediaType string) (content.Answer, error) {
	data, err := json.Marshal(list)
	return answer(content.Desc{MediaType: mediaType, Digest: content.Sum(data), Size: int64(len(data))}, data), err
}

// hasAny reports whether any key begins with prefix.
func (b *Bucket) hasAny(ctx context.Context, patience time.Duration, prefix string) (any bool, err error) {
	err = b.list(ctx, patience, prefix, "", 1, func(Object) bool {
		any = true
		return false
	})
	return any, err
}

// manifestsBelow returns the manifests of a repository whose digests follow a prefix.
func (b *Bucket) manifestsBelow(ctx context.Context, prefix string, repo content.Ref, patience time.Duration) (names []content.Ref, err error) {
	err = b.list(ctx, patience, prefix, "", maxPage, func(o Object) bool {
		if d, err := digestOf(strings.TrimPrefix(o.Key, prefix)); err == nil {
			names = append(names, repo.Repository().At(d))
		}
		return true
	})
	return names, err
}

func (b *Bucket) openReferrers(ctx context.Context, ref content.Ref) (content.Answer, error) {
	names, err := b.manifestsBelow(ctx, b.repo(ref).referrers(ref.Digest), ref, shortPatience)
	if err != nil {
		return content.Answer{}, err
	}
	list := content.NewReferrerList()
	for batch := range slices.Chunk(names, requestsAtOnce) { // all manifests together might not fit into memory
		docs := make([]*manifest.Document, len(batch))
		err = each(ctx, len(batch), func(ctx context.Context, i int) (err error) {
			docs[i], err = b.knownManifest(ctx, batch[i])
			if errors.Is(err, content.ErrNotFound) {
				docs[i], err = nil, nil // it was deleted, or its push has not ended yet
			}
			return err
		})
		if err != nil {
			return content.Answer{}, err
		}
		for _, doc := range docs {
			if doc != nil {
				list.Add(doc.AsReferrer())
			}
		}
	}
	return answerJSON(list, content.TypeIndex)
}

// catalog has the sorted repositories of a registry.
type catalog struct {
	registry string
	names    []string
	read     time.Time
}

// catalogFor is how long further pages are taken from one listing.
const catalogFor = 10 * time.Second

// Repositories returns up to n repositories of a registry that follow last, sorted; all of them if n is negative. It reads all names at
// once, because not every store lists them in order, or can start in the middle.
func (b *Bucket) Repositories(ctx context.Context, registry, last string, n int) (names []string, err error) {
	if n == 0 {
		return nil, nil
	}
	all := b.catalog.Load()
	isRecent := all != nil && all.registry == registry && time.Since(all.read) < catalogFor
	if last == "" || !isRecent {
		if all, err = b.readCatalog(ctx, registry); err != nil {
			return nil, err
		}
		b.catalog.Store(all)
	}
	first, isListed := slices.BinarySearch(all.names, last)
	if isListed {
		first++
	}
	rest := all.names[first:]
	if n > 0 {
		rest = rest[:min(n, len(rest))]
	}
	return append(names, rest...), nil
}

func (b *Bucket) readCatalog(ctx context.Context, registry string) (*catalog, error) {
	all := &catalog{registry: registry}
	prefix := b.Prefix + "names/" + registry + "/"
	err := b.list(withSilence(ctx, listSilence), shortPatience, prefix, "", maxPage, func(o Object) bool {
		if repo, ok := strings.CutSuffix(strings.TrimPrefix(o.Key, prefix), "!"); ok {
			all.names = append(all.names, repo)
		}
		return true
	})
	slices.Sort(all.names)
	all.read = time.Now()
	return all, err
}
