package recall

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// TestUnreadableList recalls an image while the file cannot be read. The records in the file must not be lost.
func TestUnreadableList(t *testing.T) {
	path := filepath.Join(t.TempDir(), "recalls.jsonl")
	record := func(name string) Record {
		return Record{Digest: content.Sum([]byte(name)).String(), Image: name, At: time.Unix(1, 0)}
	}
	l, err := Open(path, time.Now, func(_, _ *Set) {})
	if err == nil {
		_, err = l.Add(record("first"))
	}
	if err = errors.Join(err, os.Rename(path, path+".away"), os.Mkdir(path, 0o700)); err != nil {
		t.Fatal(err)
	}
	if l, err = Open(path, time.Now, func(_, _ *Set) {}); err == nil {
		t.Error("a directory can be read")
	}
	if changed, err := l.Add(record("second")); !changed || err == nil || l.Current.Load() == nil {
		t.Errorf("recalled while the file cannot be read: %t, %v", changed, err)
	}
	if err := errors.Join(os.Remove(path), os.Rename(path+".away", path)); err != nil {
		t.Fatal(err)
	}
	if _, err := l.Add(record("third")); err != nil {
		t.Error(err)
	}
	for range 2 {
		if all := l.Records(); len(all) != 3 || l.Current.Load().Refused(content.Sum([]byte("first"))) == nil {
			t.Errorf("%+v", all)
		}
		if l, err = Open(path, time.Now, func(_, _ *Set) {}); err != nil {
			t.Fatal(err)
		}
	}
}

// FuzzRecords checks that any file gives a list that refuses what it has recalled, and that reading it again adds nothing.
func FuzzRecords(f *testing.F) {
	a, b := content.Sum([]byte("a")).String(), content.Sum([]byte("b")).String()
	f.Add(`{"digest":"` + a + `","because":"x","at":"2026-01-01T00:00:00Z","manifests":["` + b + `"],"shared":["` + b + `"],"blobs":["` + b + `"]}`)
	f.Add(`{"digest":"` + a + `","at":"2026-01-01T00:00:00Z"}` + "\n" + `{"digest":"` + a + `","at":"2026-01-01T01:00:00+01:00","undone":true}`)
	f.Add("{\"digest\":\"sha256:\"}\nnull\n[")
	f.Fuzz(func(t *testing.T, text string) {
		l, _ := Open("", time.Now, func(_, _ *Set) {})
		records, _ := l.Decode([]byte(text))
		_, _ = l.Merge(records...)
		_, _ = l.Merge(records...) // which sorts their parts
		for _, r := range l.Records() {
			if !r.Undone && l.Current.Load().Refused(parsed(r.Digest)) == nil {
				t.Errorf("%+v is not refused", r)
			}
		}
		again, err := l.Decode(l.Encode(l.All()))
		if isNew, _ := l.Merge(again...); isNew || err != nil || len(again) != l.Len() {
			t.Errorf("read again: %+v, %v", again, err)
		}
	})
}
