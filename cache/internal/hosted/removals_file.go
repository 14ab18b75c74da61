package hosted

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/disk"
)

// removal is a Removal as an entry of a list. Its line has a time, an owner, a registry, a repository, and a tag or a digest.
type removal Removal

func (x removal) Key() string {
	return x.Owner + "\t" + x.Ref.Registry + "\t" + x.Ref.Repo + "\t" + x.Ref.Tag + x.Ref.Digest.String()
}

func (removal) Check() error { return nil } // Parse checks what is read

func (x removal) Merge(other removal) removal {
	if other.At.After(x.At) {
		return other
	}
	return x
}

func (x removal) Line() []byte { return fmt.Appendf(nil, "%d\t%s\n", x.At.UnixNano(), x.Key()) }

func (removal) Parse(line []byte) (removal, error) {
	text, whole := strings.CutSuffix(string(line), "\n") // a part of a line could name another tag
	fields := strings.Split(text, "\t")
	if len(fields) != 5 || !whole {
		return removal{}, errors.New("it is not a whole line with five fields")
	}
	nanos, err := strconv.ParseInt(fields[0], 10, 64)
	x := removal{fields[1], content.Ref{Registry: fields[2], Repo: fields[3], Kind: content.KindManifest, Tag: fields[4]}, time.Unix(0, nanos)}
	if d, err := content.ParseDigest(fields[4]); err == nil {
		x.Ref.Tag, x.Ref.Digest = "", d
	}
	return x, cmp.Or(err, x.Ref.Check())
}

// removalFiles keeps the list in the store, which has a reserve for it when the disk is full.
type removalFiles struct{ *disk.Store }

const maxRemovals = 1 << 30 // bytes

func (d removalFiles) Read(path string) (text []byte, size int64, err error) {
	if fi, err := d.FS.Lstat(path); err == nil {
		size = fi.Size()
	}
	text, err = d.ReadFile(path, maxRemovals)
	return text, size, err
}

func (d removalFiles) WriteAt(path string, text []byte, at int64) error {
	return d.Retry(func() error {
		f, err := d.FS.OpenFile(path, os.O_CREATE|os.O_RDWR, 0o600)
		if err != nil {
			return err
		}
		_, err = f.WriteAt(text, at)
		return errors.Join(err, f.Sync(), f.Close())
	})
}

func (d removalFiles) Replace(path string, text []byte) error { return d.ReplaceFile(path, text) }
