package bundle

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/tidepool-oci/tidepool/cache/base/retry"
	"github.com/tidepool-oci/tidepool/cache/content"
)

// fetching has the tries of a blob whose source breaks off.
var fetching = retry.Budget{Tries: 5, Final: func(err error) bool { return isWriteError(err) || content.IsFinal(err) }}

// writeError is an error of the output, not of the source.
type writeError struct{ error }

func (e *writeError) Unwrap() error { return e.error }

func isWriteError(err error) bool {
	_, is := errors.AsType[*writeError](err)
	return is
}

// download is a blob or a delta that is read from a registry.
type download struct {
	name      content.Ref // for errors
	open      func(content.Want) (content.Answer, error)
	off, size int64
	moved     func()
}

// copyTo copies the rest, unverified. It goes on where the source breaks off.
func (d *download) copyTo(ctx context.Context, to io.Writer) error {
	if d.off == d.size {
		return nil
	}
	b := make([]byte, max(0, min(d.size-d.off, copyBuffer)))
	return fetching.Do(ctx, func() (int64, error) {
		before := d.off
		err := d.try(to, b)
		return d.off - before, err
	})
}

// try copies until the end, or until the source breaks off.
func (d *download) try(to io.Writer, b []byte) error {
	a, err := d.open(content.Want{Off: d.off, N: -1})
	if err != nil {
		return err
	}
	defer func() { _ = a.Body.Close() }()
	if _, err := io.CopyN(io.Discard, a.Body, d.off-a.Off); err != nil {
		return err
	}
	for d.off < d.size {
		n, err := a.Body.Read(b[:min(int64(len(b)), d.size-d.off)])
		if _, failed := to.Write(b[:n]); failed != nil {
			return &writeError{failed}
		}
		d.off += int64(n)
		d.moved()
		if errors.Is(err, io.EOF) && d.off < d.size {
			err = io.ErrUnexpectedEOF
		}
		if err != nil && !errors.Is(err, io.EOF) {
			return fmt.Errorf("%s: %w", d.name, err)
		}
	}
	return nil
}
