package airgap

import (
	"cmp"
	"context"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/airgap/bundle"
)

// Recalls records the recalls of a signed file, and returns those that count for its digests: files may come in any order, so an earlier
// one may have had later ones. One that was taken back has the reason of the recall that a file brought before it, or none. So a recall
// that was made at the site can be told from it, and stays.
func Recalls(ctx context.Context, at Registry, b *bundle.Bundle, dryRun bool) (latest []bundle.Recall, err error) {
	if !dryRun {
		_, err = change(ctx, at, b.Signer, func(r *Record) { latest = r.addRecalls(b.Recalls) })
		return latest, err
	}
	records, err := readRecords(ctx, at)
	if err != nil {
		return nil, err
	}
	return cmp.Or(records[b.Signer], newRecord(b.Signer)).addRecalls(b.Recalls), nil
}

func (r *Record) addRecalls(all []bundle.Recall) (latest []bundle.Recall) {
	if r.Recalls == nil {
		r.Recalls = map[string]bundle.Recall{}
	}
	for _, x := range all {
		key := x.Digest().String()
		old, known := r.Recalls[key]
		if x.Undone {
			x.Because = old.Because
		}
		if !known || x.At.After(old.At) {
			r.Recalls[key] = x
		}
		latest = append(latest, r.Recalls[key])
	}
	return latest
}
