package bundle

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"encoding/json"
	"errors"
	"fmt"
	"hash"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/tidepool-oci/tidepool/cache/base/system"
	"github.com/tidepool-oci/tidepool/cache/content"
)

// Output says where and how to write a bundle.
type Output struct {
	File     string
	Stream   io.Writer          // gets the bundle instead of File; such an export cannot resume
	PartSize int64              // cuts it into numbered files of this size; 0: one file
	Key      ed25519.PrivateKey // signs it; nil: it is not signed
	List     string             // the name of the list that the images are, see SiteList; "": they are none
	After    int64              // the number of the list is higher than this
	Recalls  []Recall           // for the site to apply
	Now      time.Time
	Progress func(done, total int64) // optional
}

// ErrEmpty means that a bundle would have nothing, and is not written.
var ErrEmpty = errors.New("none of the images can be exported, and nothing was written")

// Write writes the bundle. It goes on with what an interrupted run left, if that had the same contents. If the source cannot send a
// blob, it begins again without the images that need it, and adds them to LeftOut. The result is the bundle's list, its size, and how
// much of that was there already.
func (p *Plan) Write(ctx context.Context, o Output) (l *List, size, kept int64, err error) {
	v := newVolume(o.File, o.PartSize)
	for p.hasContent(o) {
		if o.Stream != nil {
			l, size, err = p.stream(ctx, o)
			return l, size, 0, err
		}
		stored := unfinished(v)
		before, beginning := earlier(v)
		l, head, err := p.head(o, before)
		if err != nil {
			return nil, 0, 0, err
		}
		if !bytes.Equal(beginning, head) {
			stored, err = 0, v.clear()
			if err != nil {
				return nil, 0, 0, err
			}
		}
		entries, size := l.entries(int64(len(head)))
		if err := room(o.File, size-stored); err != nil {
			return nil, 0, 0, err
		}
		w := &volumeWriter{volume: v, stored: stored, isPrivate: p.request.Backup != nil}
		err = p.write(ctx, w, o, head, entries, size)
		err = errors.Join(err, w.close())
		if lost, ok := errors.AsType[*lostError](err); ok {
			err = errors.Join(v.clear(), p.leaveOut(ctx, lost))
			if err == nil {
				continue
			}
		}
		if !errors.Is(err, errStale) {
			return l, size, stored, err
		}
	}
	return nil, 0, 0, ErrEmpty
}

func (p *Plan) hasContent(o Output) bool {
	carriesRecall := p.lacksRecalled && len(o.Recalls) > 0
	return p.Images() > 0 || carriesRecall || p.request.Backup.isComplete()
}

// stream writes the bundle in one pass. Its table of contents comes first, so it cannot leave out a blob that fails later.
func (p *Plan) stream(ctx context.Context, o Output) (*List, int64, error) {
	l, head, err := p.head(o, nil)
	if err != nil {
		return nil, 0, err
	}
	entries, size := l.entries(int64(len(head)))
	if err := p.write(ctx, &volumeWriter{stream: o.Stream}, o, head, entries, size); err != nil {
		return nil, 0, fmt.Errorf("%w; the output is incomplete", err)
	}
	return l, size, nil
}

// lostError says that the source cannot send a blob, while it may send others.
type lostError struct {
	error
	blob content.Digest
}

// leaveOut makes the plan again without a blob, or with the layer in place of a delta.
func (p *Plan) leaveOut(ctx context.Context, lost *lostError) error {
	if name, isDelta := p.deltaNames[lost.blob]; isDelta {
		p.request.whole[name.Layer.Digest] = true
	} else {
		p.lost[lost.blob] = lost.error
	}
	again, err := newPlan(ctx, p.request, p.lost)
	if err == nil {
		*p = *again
	}
	return err
}

// room returns an error if there is not enough for so many bytes beside the file.
func room(file string, need int64) error {
	free, total, err := system.Space(filepath.Dir(file))
	if err != nil || total == 0 || free >= need {
		return nil // what cannot be known shows when it is written
	}
	return fmt.Errorf("%s: the bundle needs %s more, but only %s are free: free up space, write to another disk, or omit what the site has (--have)",
		file, humanize.IBytes(uint64(max(0, need))), humanize.IBytes(uint64(max(0, free))))
}

// head returns the list and everything before the objects. From an earlier run it takes the time.
func (p *Plan) head(o Output, before *List) (*List, []byte, error) {
	l := &List{Schema: Schema, Created: o.Now.UTC().Truncate(time.Second), PartSize: o.PartSize, Images: p.images, Contents: p.contents,
		Files: map[string]content.Digest{}, Recalls: o.Recalls, Deltas: p.deltas, Backup: json.RawMessage("false")}
	if want, ok := p.request.Have.(*Want); ok {
		l.Completes = want.asOf
	}
	if len(l.Deltas) > 0 {
		l.Schema = deltaSchema
	}
	if p.request.Backup != nil {
		l.Backup = p.request.Backup.Catalog
	}
	if p.request.Backup.isComplete() {
		l.Schema = backupSchema
	}
	if before != nil {
		l.Created = before.Created
	}
	if o.List != "" {
		l.Site = &SiteList{o.List, max(NumberAt(l.Created), o.After+1), p.absent}
	}
	if o.Key != nil {
		l.Signer = signer(o.Key.Public().(ed25519.PublicKey))
	}
	files, err := layout(p.images, p.referrers, p.forDocker())
	if err != nil {
		return nil, nil, err
	}
	for _, f := range files {
		l.Files[f.name] = content.Sum(f.body)
	}
	list, err := l.encode()
	if err != nil {
		return nil, nil, err
	}
	if len(list) > maxList {
		return nil, nil, fmt.Errorf("%d images have more parts than one bundle can list: export them in several bundles", len(l.Images))
	}
	first := []file{{listFile, list}}
	if o.Key != nil {
		first = append(first, file{signatureFile, ed25519.Sign(o.Key, list)})
	}
	var b bytes.Buffer
	for _, f := range append(first, files...) {
		b.Write(header(f.name, int64(len(f.body)), l.Created))
		b.Write(f.body)
		b.Write(make([]byte, padding(int64(len(f.body)))))
	}
	if o.PartSize > 0 && int64(b.Len()) > o.PartSize {
		return nil, nil, fmt.Errorf("the table of contents takes %s and must fit into the first part: make the parts larger (--part-size)",
			humanize.IBytes(uint64(b.Len())))
	}
	return l, b.Bytes(), nil
}

// earlier returns the list of an unfinished bundle, and everything before its objects; nil if there is none that can be read.
func earlier(v volume) (*List, []byte) {
	f, err := os.Open(v.file(0) + incomplete)
	if err != nil && v.numbered {
		f, err = os.Open(v.file(0))
	}
	if err != nil {
		return nil, nil
	}
	defer func() { _ = f.Close() }()
	list, h, err := readList(f)
	if err != nil {
		return nil, nil
	}
	beginning := make([]byte, h.size)
	if _, err := f.ReadAt(beginning, 0); err != nil {
		return nil, nil
	}
	return list, beginning
}

// errStale means that an earlier run left wrong bytes. They have been removed.
var errStale = errors.New("corrupt data from an earlier run")

func (p *Plan) write(ctx context.Context, w *volumeWriter, o Output, head []byte, entries []entry, size int64) error {
	if _, err := w.Write(head); err != nil {
		return err
	}
	for _, e := range entries {
		if _, err := w.Write(e.header); err != nil {
			return err
		}
		if err := p.object(ctx, w, e, func() { o.progress(w.off, size) }); err != nil {
			return err
		}
		if _, err := w.Write(make([]byte, padding(e.Size))); err != nil {
			return err
		}
	}
	if _, err := w.Write(end); err != nil {
		return err
	}
	return w.finish()
}

func (o Output) progress(done, total int64) {
	if o.Progress != nil {
		o.Progress(done, total)
	}
}

// object writes the bytes of a manifest or a blob.
func (p *Plan) object(ctx context.Context, w *volumeWriter, e entry, moved func()) error {
	if body := p.bodies[e.Digest]; body != nil {
		_, err := w.Write(body)
		return err
	}
	sum := e.Digest.Hash()
	kept := max(0, min(e.Size, w.stored-w.off))
	if err := w.keep(kept, sum); err != nil {
		return err
	}
	moved()
	if err := p.fetch(ctx, w, e, kept, sum, moved); err != nil {
		return err
	}
	switch {
	case e.Digest.Matches(sum):
		return nil
	case kept > 0: // the machine stopped before they were on the disk
		return errors.Join(errStale, w.clear())
	}
	return &lostError{content.Corrupt(p.origin[e.Digest], "the registry sent unexpected content"), e.Digest}
}

// fetch reads a blob or a delta from an offset on.
func (p *Plan) fetch(ctx context.Context, w *volumeWriter, e entry, off int64, sum hash.Hash, moved func()) error {
	ref := p.origin[e.Digest]
	open := func(want content.Want) (content.Answer, error) { return p.open(ctx, e.Digest, want) }
	from := download{ref, open, off, e.Size, moved}
	err := from.copyTo(ctx, io.MultiWriter(w, sum))
	switch {
	case err == nil || w.stream != nil:
		return err
	case isWriteError(err) || ctx.Err() != nil || errors.Is(err, content.ErrLimited) || !content.IsFinal(err) && !p.sourceAnswers(ctx, ref):
		return fmt.Errorf("%w; the data written so far is kept: run the command again to resume", err)
	}
	return &lostError{err, e.Digest}
}

// sourceAnswers reports whether the source still has an image of the repository of a blob that it fails to send.
func (p *Plan) sourceAnswers(ctx context.Context, blob content.Ref) bool {
	for _, i := range p.images {
		if name, err := i.Ref(); err == nil && name.Registry == blob.Registry && name.Repo == blob.Repo {
			_, err = p.request.Source.Resolve(ctx, name.At(i.Digest), content.Whole)
			return err == nil
		}
	}
	return false
}
