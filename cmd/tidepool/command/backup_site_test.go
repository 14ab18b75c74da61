package command

import (
	"bytes"
	"crypto/rand"
	"encoding/json"
	"encoding/xml"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// memoryBucket speaks as much of the S3 protocol as small images need, on a test's clock.
type memoryBucket struct {
	url, keyFile string
	now          func() time.Time
	isDown       atomic.Bool

	mu      sync.Mutex
	objects map[string]memoryObject
	doomed  string // the key of an object that is deleted as soon as it has been read
}

type memoryObject struct {
	Key, ETag    string
	Size         int
	LastModified time.Time
	data         []byte
}

func newMemoryBucket(t *testing.T, now func() time.Time) *memoryBucket {
	b := &memoryBucket{now: now, objects: map[string]memoryObject{}, keyFile: fileWith(t, "secret")}
	s := httptest.NewServer(b)
	t.Cleanup(s.Close)
	b.url = s.URL
	return b
}

func fileWith(t *testing.T, text string) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}

// clone returns the bucket as it would be if its servers died now.
func (b *memoryBucket) clone(t *testing.T) *memoryBucket {
	other := newMemoryBucket(t, b.now)
	b.mu.Lock()
	defer b.mu.Unlock()
	other.objects = maps.Clone(b.objects)
	return other
}

func (b *memoryBucket) config(instance string) string {
	return fmt.Sprintf("bucket: {url: 's3://images', endpoint: '%s', access_key: key, secret_key_file: '%s', cached: true, instance: '%s'}\n",
		b.url, b.keyFile, instance)
}

// has reports whether the key or the content of any object contains a text.
func (b *memoryBucket) has(text string) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	for key, o := range b.objects {
		if strings.Contains(key+string(o.data), text) {
			return true
		}
	}
	return false
}

func (b *memoryBucket) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	data, err := io.ReadAll(req.Body)
	b.mu.Lock()
	defer b.mu.Unlock()
	w.Header().Set("X-Amz-Request-Id", "1")
	key := strings.TrimPrefix(req.URL.Path, "/images/")
	o, exists := b.objects[key]
	match := req.Header.Get("If-Match")
	isOutdated := match != "" && match != o.ETag
	switch {
	case b.isDown.Load() || err != nil:
		http.Error(w, "<Error><Code>AccessDenied</Code></Error>", http.StatusForbidden)
	case key == "":
		b.list(w, req.URL.Query())
	case isOutdated || exists && req.Header.Get("If-None-Match") == "*":
		http.Error(w, "<Error><Code>PreconditionFailed</Code></Error>", http.StatusPreconditionFailed)
	case req.Method == http.MethodPut:
		b.objects[key] = memoryObject{key, `"` + rand.Text() + `"`, len(data), b.now().UTC(), data}
	case req.Method == http.MethodDelete:
		delete(b.objects, key)
		w.WriteHeader(http.StatusNoContent)
	case !exists:
		http.Error(w, "<Error><Code>NoSuchKey</Code></Error>", http.StatusNotFound)
	default:
		w.Header().Set("ETag", o.ETag)
		http.ServeContent(w, req, "", o.LastModified, bytes.NewReader(o.data))
		if key == b.doomed {
			delete(b.objects, key)
			b.doomed = ""
		}
	}
}

// deleteOnceRead acts like a garbage collection that deletes an object right after somebody has found it.
func (b *memoryBucket) deleteOnceRead(key string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.doomed = key
}

func (b *memoryBucket) list(w io.Writer, q url.Values) {
	type ListBucketResult struct{ Contents []memoryObject }
	var found ListBucketResult
	for key, o := range b.objects {
		if strings.HasPrefix(key, q.Get("prefix")) && key > q.Get("start-after") {
			found.Contents = append(found.Contents, o)
		}
	}
	slices.SortFunc(found.Contents, func(a, b memoryObject) int { return strings.Compare(a.Key, b.Key) })
	_ = xml.NewEncoder(w).Encode(found)
}

const (
	// byCount and byAge are hosted repositories with the two kinds of retention rules.
	byCount, byAge = "apps.test/count", "apps.test/age"
	// With this value of untagged, retention runs every second. awaitRetention needs the first rule.
	retainingSite = `access: {open: true}
upstreams: {apps.test: {type: hosted}}
tags: [{match: "**", fresh: never}]
push:
  untagged: 8s
  replaced: 25d
  rules: [{on: "apps.test/**:tick-*", newest: 1}, {on: apps.test/count, newest: 3}, {on: apps.test/age, newest: 1, keep: 20d}]
`
)

// retaining is a site with retention rules.
type retaining struct {
	*simSite
	clock *calendar
	turn  int // commands go to each member in turn
}

func startRetaining(t *testing.T, clock *calendar, members int, hub *origintest.Origin, more string) *retaining {
	t.Helper()
	return &retaining{simSite: startSite(t, clock.now, members, "1GiB", origintest.Serve(t, hub).URL, retainingSite+more), clock: clock}
}

func tinySpec(seed int) origintest.Spec {
	return origintest.Spec{Seed: uint64(seed), Layers: []origintest.Layer{{Size: 100, Form: origintest.Raw}}}
}

func tinyImage(seed int) *origintest.Image { return origintest.Build(tinySpec(seed)) }

func (s *retaining) next() *server.Server {
	s.turn++
	return s.members[s.turn%len(s.members)]
}

func (s *retaining) url(repo, rest string) string {
	return fmt.Sprintf("http://%s/v2/%s/%s", s.next().Addr, repo, rest)
}

func (s *retaining) try(line ...string) (code int, output string) {
	s.clock.skip(time.Second)
	return commandAt(s.t.Context(), s.clock.now, append(line, "--server", s.next().AdminAddr.String())...)
}

func (s *retaining) run(line ...string) string {
	s.t.Helper()
	code, output := s.try(line...)
	if code != 0 {
		s.t.Fatalf("%q: exit code %d, want 0: %s", line, code, output)
	}
	return output
}

func (s *retaining) push(repo, tag string, img *origintest.Image) {
	s.t.Helper()
	s.clock.skip(time.Second) // the resolution of a bucket's clock
	pushed(s.t, s.next(), repo, tag, img)
}

func (s *retaining) export(flag string) string {
	s.t.Helper()
	file := filepath.Join(s.t.TempDir(), "backup.tar")
	s.run("export", flag, "-o", file)
	return file
}

// pulled returns the digest of an image if all of it is served, and otherwise the status. Retention does not count it as a pull.
func (s *retaining) pulled(repo, name string) string {
	s.t.Helper()
	status, body := s.request(http.MethodGet, s.url(repo, "manifests/"+name), nil, content.InspectHeader, "free")
	if status != http.StatusOK {
		return strconv.Itoa(status)
	}
	m, err := content.ReadManifest(body)
	s.must(err)
	for _, child := range m.Manifests {
		if s.pulled(repo, child.DigestText) != child.DigestText {
			return "an index without a platform"
		}
	}
	for _, blob := range m.AllBlobs() {
		if _, data := s.request(http.MethodGet, s.url(repo, "blobs/"+blob.DigestText), nil); !blob.Digest.Names(data) {
			return "a manifest without a blob"
		}
	}
	return content.Sum(body).String()
}

func (s *retaining) wantImage(repo, name string, want *origintest.Image) {
	s.t.Helper()
	if got := s.pulled(repo, name); got != want.Top.Digest.String() {
		s.t.Errorf("%s %s: got %s, want %s", repo, name, got, want.Top.Digest)
	}
}

func (s *retaining) tags(repo string) []string {
	var doc struct{ Tags []string }
	_, body := s.request(http.MethodGet, s.url(repo, "tags/list"), nil)
	s.must(json.Unmarshal(body, &doc))
	return doc.Tags
}

func (s *retaining) wantTags(repo string, want ...string) {
	s.t.Helper()
	if got := slices.DeleteFunc(s.tags(repo), isTick); !slices.Equal(got, want) {
		s.t.Errorf("%s has the tags %v, want %v", repo, got, want)
	}
}

func isTick(tag string) bool { return strings.HasPrefix(tag, "tick-") }

// awaitRetention lets some days pass, and returns when retention has completed a run at all sites: it has deleted an outdated tag twice.
func awaitRetention(days int, sites ...*retaining) {
	for range days { // a server trusts only small jumps of its clock
		sites[0].clock.skip(simDay)
		for _, s := range sites {
			for _, m := range s.members {
				s.request(http.MethodGet, fmt.Sprintf("http://%s/healthz", m.AdminAddr), nil)
			}
		}
	}
	for skipped := time.Now(); days > 0 && time.Since(skipped) < listsFreshFor; {
		awaitTagDeletion(sites) // these runs may still keep an image whose listing expired during the skipped days
	}
	for range 2 {
		awaitTagDeletion(sites)
	}
}

// listsFreshFor mirrors the constant in package inuse: for this long, by the real clock, retention reuses the lists that it read from a bucket.
const listsFreshFor = time.Second

// awaitTagDeletion pushes an outdated tag to all sites, and waits until retention has deleted it.
func awaitTagDeletion(sites []*retaining) {
	outdated := "tick-" + rand.Text()
	for _, s := range sites {
		for _, repo := range []string{byCount, byAge} {
			s.push(repo, outdated, tinyImage(0))
			s.push(repo, "tick-newest", tinyImage(1000))
		}
	}
	for _, s := range sites {
		s.await("retention", func() bool { return !slices.Contains(append(s.tags(byCount), s.tags(byAge)...), outdated) })
	}
}

// awaitRecovery returns when all members have carried out the pins and rollbacks in the bucket.
func (s *retaining) awaitRecovery() {
	s.t.Helper()
	for _, dir := range s.dirs {
		s.await("the pins in the bucket", func() bool {
			_, err := os.Stat(filepath.Join(dir, "pins-recovered"))
			return err == nil
		})
	}
}
