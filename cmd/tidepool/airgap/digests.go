package airgap

import (
	"context"
	"errors"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/airgap/bundle"
)

// resolveAtOnce is how many names a registry is asked for at the same time.
const resolveAtOnce = 16

// Digests returns what a registry has under names. What it does not have is not in the result. What it refuses is there without a digest if
// mayRefuse returns true for the error; any other error ends the search.
func Digests(ctx context.Context, at content.Source, names []content.Ref, mayRefuse func(error) bool) (map[content.Ref]content.Digest, error) {
	var mu sync.Mutex // guards found
	found := map[content.Ref]content.Digest{}
	requests, ctx := errgroup.WithContext(ctx)
	requests.SetLimit(resolveAtOnce)
	for _, name := range names {
		requests.Go(func() error {
			a, err := at.Resolve(ctx, name, content.Whole)
			switch {
			case errors.Is(err, content.ErrNotFound):
				return nil
			case err != nil && !mayRefuse(err):
				return err
			case err != nil:
				a.Digest = content.Digest{}
			}
			mu.Lock()
			defer mu.Unlock()
			found[name] = a.Digest
			return nil
		})
	}
	return found, requests.Wait()
}

// lookUp returns what a registry has under complete names. What it refuses, such as a recalled image, is there with a zero digest.
func lookUp(ctx context.Context, at content.Source, names []string) (map[string]content.Digest, error) {
	refs := make([]content.Ref, len(names))
	for n, name := range names {
		refs[n] = refOf(name)
	}
	refs = slices.DeleteFunc(refs, func(ref content.Ref) bool { return ref.Check() != nil }) // a record may have been edited
	found, err := Digests(content.WithAsking(ctx), at, refs, content.IsAbsent)
	byName := make(map[string]content.Digest, len(found))
	for ref, d := range found {
		byName[ref.String()] = d
	}
	return byName, err
}

// refOf parses a complete name. Those of archives were checked when these were opened.
func refOf(name string) content.Ref {
	ref, _ := bundle.Image{Name: name}.Ref()
	return ref
}

// digestName returns the name of an image by a digest, in the repository of another name.
func digestName(name string, d content.Digest) string { return refOf(name).At(d).String() }
