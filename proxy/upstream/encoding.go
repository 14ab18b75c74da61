package upstream

import (
	"context"
	"io"
	"net/http"
	"strings"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// encodingOf returns the content encoding that an answer claims; empty: none. None is ever asked for, and storages repeat what a file was
// uploaded with. So the bytes are taken as they are, and their digest decides.
func encodingOf(header http.Header) string {
	if enc := header.Get("Content-Encoding"); !strings.EqualFold(enc, "identity") {
		return enc
	}
	return ""
}

func encodingError(r *response) error {
	return refused(content.ErrUnavailable, "%s responded with the content encoding %q, which was not requested", r.host, r.clean(encodingOf(r.Header)))
}

// isDoubtful reports whether an answer claims an encoding, and e is not known to do so without a reason.
func (e *endpoint) isDoubtful(r *response) bool {
	return encodingOf(r.Header) != "" && !e.knows().mislabels
}

// checkLabel reads a whole blob to find out whether the encoding that its endpoint claims is only a label. That must be known before the
// first byte is passed on: clients get ranges of a download as they arrive, and cannot verify them.
func (b *blobRanges) checkLabel(ctx context.Context) error {
	r, err := b.send(ctx, b.query())
	if err != nil {
		return err
	}
	whole := b.client.newBody(r, r.ContentLength)
	sum := b.ref.Digest.Hash()
	defer whole.Close()
	if _, err := io.Copy(sum, whole); err != nil {
		return err
	}
	if !b.ref.Digest.Matches(sum) {
		return encodingError(r)
	}
	b.e.learn(func(l *quirks) { l.mislabels = true })
	return nil
}
