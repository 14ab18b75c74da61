package stores

import (
	"bytes"
	"cmp"
	"crypto/md5"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/google/btree"
)

// objectStore is the part of S3 that tidepool needs for small objects, in memory and without authentication. A store on a file system would
// dominate the measurement, because it reads a whole directory for each page of a list.
type objectStore struct {
	mu      sync.Mutex
	objects *btree.BTreeG[object]
	used    usage
}

type object struct {
	key      string
	data     []byte
	modified time.Time
}

func (o object) etag() string { return fmt.Sprintf(`"%x"`, md5.Sum(o.data)) }

func newObjectStore() *objectStore {
	return &objectStore{objects: btree.NewG(32, func(a, b object) bool { return a.key < b.key })}
}

func (s *objectStore) put(key string, data []byte, at time.Time) {
	s.objects.ReplaceOrInsert(object{key, data, at.UTC().Truncate(time.Second)})
}

func (s *objectStore) usage() usage {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.used
}

// age makes the objects below a prefix older.
func (s *objectStore) age(prefix string, by time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.objects.Clone().AscendRange(object{key: prefix}, object{key: prefix + "\xff"}, func(o object) bool {
		s.put(o.key, o.data, o.modified.Add(-by))
		return true
	})
}

// ServeHTTP implements http.Handler.
func (s *objectStore) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return
	}
	w.Header().Set("X-Amz-Request-Id", "1")
	fail := func(status int, code string) {
		w.WriteHeader(status)
		fmt.Fprintf(w, "<Error><Code>%s</Code></Error>", code)
	}
	_, key, _ := strings.Cut(strings.TrimPrefix(r.URL.Path, "/"), "/")
	s.mu.Lock()
	defer s.mu.Unlock()
	s.used.requests++
	o, exists := s.objects.Get(object{key: key})
	switch match := r.Header.Get("If-Match"); {
	case r.URL.Query().Has("uploads"):
		fmt.Fprint(w, "<ListMultipartUploadsResult></ListMultipartUploadsResult>")
	case key == "":
		page := s.list(r.URL.Query())
		s.used.lists, s.used.bytes = s.used.lists+1, s.used.bytes+float64(len(page))
		_, _ = w.Write(page) // an error means that the client left
	case r.Method == http.MethodDelete:
		s.objects.Delete(o)
		w.WriteHeader(http.StatusNoContent)
	case r.Method == http.MethodPut && (exists && r.Header.Get("If-None-Match") != "" || match != "" && (!exists || match != o.etag())):
		fail(http.StatusPreconditionFailed, "PreconditionFailed")
	case r.Method == http.MethodPut:
		s.put(key, body, time.Now())
		w.Header().Set("Etag", object{data: body}.etag())
	case !exists:
		fail(http.StatusNotFound, "NoSuchKey")
	default:
		s.used.bytes += float64(len(o.data))
		w.Header().Set("Etag", o.etag())
		http.ServeContent(w, r, "", o.modified, bytes.NewReader(o.data))
	}
}

// list returns a page of ListObjectsV2. No key needs escaping.
func (s *objectStore) list(query url.Values) []byte {
	prefix, after := query.Get("prefix"), cmp.Or(query.Get("continuation-token"), query.Get("start-after"))
	left, _ := strconv.Atoi(cmp.Or(query.Get("max-keys"), "1000"))
	page := []byte("<ListBucketResult>")
	s.objects.AscendRange(object{key: max(prefix, after+"\x00")}, object{key: prefix + "\xff"}, func(o object) bool {
		if left--; left < 0 {
			page = fmt.Appendf(page, "<IsTruncated>true</IsTruncated><NextContinuationToken>%s</NextContinuationToken>", after)
			return false
		}
		page = fmt.Appendf(page, "<Contents><Key>%s</Key><LastModified>%s</LastModified><ETag>%s</ETag><Size>%d</Size></Contents>",
			o.key, o.modified.Format(time.RFC3339), o.etag(), len(o.data))
		after = o.key
		return true
	})
	return append(page, "</ListBucketResult>"...)
}
