package upstream

import (
	"context"
	"io"
	"mime"
	"mime/multipart"
	"strconv"
	"strings"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// OpenParts requests several ranges by one request. Some storage servers answer with the whole blob instead.
func (b *blobRanges) OpenParts(ctx context.Context, parts []content.Part) (content.Parts, error) {
	if b.e.gate.knows().oneRange {
		return nil, b.oneRange()
	}
	ctx, slot := b.client.withSlot(ctx)
	if err := slot.acquire(ctx, false); err != nil {
		return nil, err
	}
	var answer *partsBody
	_, err := b.client.attempt(ctx, b.e, b.ref, false, func(ctx context.Context, _ *endpoint) (a content.Answer, err error) {
		answer, err = b.askParts(ctx, parts)
		if err == nil {
			a.Body = answer.body
		}
		return a, err
	})
	if err != nil {
		slot.release()
		return nil, err
	}
	return answer, nil
}

// askParts requests several ranges. The caller holds a download slot, which closing the body releases.
func (b *blobRanges) askParts(ctx context.Context, parts []content.Part) (*partsBody, error) {
	q := b.query()
	q.off = parts[0].Off
	var spans []string
	for _, p := range parts {
		spans = append(spans, strconv.FormatInt(p.Off, 10)+"-"+strconv.FormatInt(p.Off+p.N-1, 10))
	}
	q.span = "bytes=" + strings.Join(spans, ",")
	r, err := b.request(ctx, q)
	if err != nil {
		return nil, err
	}
	kind, params, err := mime.ParseMediaType(r.Header.Get("Content-Type"))
	if err != nil || kind != "multipart/byteranges" || params["boundary"] == "" {
		r.drop()
		b.e.gate.learn(func(l *learned) { l.oneRange = true })
		return nil, b.oneRange()
	}
	body := b.body(r, r.ContentLength)
	return &partsBody{body: body, r: r, parts: multipart.NewReader(body, params["boundary"])}, nil
}

func (b *blobRanges) oneRange() error {
	return refused(content.ErrUnavailable, "%s does not send several ranges in one response", b.e.origin)
}

// partsBody is a body of the type multipart/byteranges (RFC 9110, section 14.6).
type partsBody struct {
	body  *body
	r     *response
	parts *multipart.Reader
}

// Next is a method of content.Parts.
func (b *partsBody) Next() (content.Part, io.Reader, error) {
	p, err := b.parts.NextRawPart()
	if err != nil {
		return content.Part{}, nil, err
	}
	said := p.Header.Get("Content-Range")
	first, last, _, ok := contentRange(said)
	if !ok || first < 0 {
		return content.Part{}, nil, broken("%s did not say which range it sent (Content-Range %q)", b.r.host, b.r.clean(said))
	}
	return content.Part{Off: first, N: last - first + 1}, p, nil
}

// Close is a method of content.Parts.
func (b *partsBody) Close() error { return b.body.Close() }
