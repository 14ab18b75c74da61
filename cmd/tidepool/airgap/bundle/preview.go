package bundle

import (
	"cmp"
	"context"
	"errors"
	"fmt"
)

// Preview reports what Run would do, and pushes nothing. Sent is what it would send.
func (im *Importer) Preview(ctx context.Context, report func(Result)) {
	im.each(ctx, func(i Image) { report(im.preview(ctx, i)) })
}

func (im *Importer) preview(ctx context.Context, i Image) Result {
	r := Result{Image: i}
	var unapplied error
	name, err := i.Ref()
	for n := 0; n < len(i.Blobs) && err == nil; n++ {
		o, isHere := i.Blobs[n], false
		if isHere, err = im.there(ctx, name.Blob(o.Digest)); isHere || err != nil {
			continue
		}
		for _, from := range im.repositories(o) {
			from = from.Blob(o.Digest)
			if elsewhere, e := im.there(ctx, from); elsewhere || e != nil {
				isHere, err = elsewhere, e
				break
			}
		}
		delta, withDelta := im.delta(o.Digest)
		switch {
		case isHere || err != nil:
		case im.archive(o.Digest) != nil:
			r.Sent += o.Size
		case withDelta != nil:
			if err = im.checkOld(ctx, delta, len(im.From)); errors.Is(err, errLacks) {
				r.Lacks, unapplied, err = append(r.Lacks, o), err, nil
				continue
			}
			r.Sent, r.Saved = r.Sent+o.Size, r.Saved+delta.Saved()
		default:
			r.Lacks = append(r.Lacks, o)
			continue
		}
		im.remember(name.Blob(o.Digest)) // another image will not need it again
	}
	err = cmp.Or(err, unapplied)
	if err == nil && len(r.Lacks) > 0 {
		err = fmt.Errorf("%d of its %d blobs are neither in the archive nor at the site: %w", len(r.Lacks), len(i.Blobs), errLacks)
	}
	for _, m := range i.Manifests {
		if err == nil {
			_, err = im.manifest(m)
		}
	}
	r.Err, r.Incomplete = err, isMissingOrDamaged(err)
	im.markRecalled(ctx, name, &r)
	return r
}
