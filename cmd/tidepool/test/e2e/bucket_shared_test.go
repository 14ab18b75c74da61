package e2e

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/google/go-containerregistry/pkg/crane"
	"github.com/google/go-containerregistry/pkg/v1/types"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/images"
)

// This file has servers that share a bucket, and are no cluster.

// counter is a tag whose manifest has a number.
type counter struct {
	t   *testing.T
	url string
}

// read returns the number and the digest.
func (c counter) read() (n int, digest string) {
	res, err := http.Get(c.url)
	if err != nil {
		c.t.Error(err)
		return 0, ""
	}
	defer res.Body.Close()
	var doc struct{ Annotations map[string]string }
	if err := json.NewDecoder(res.Body).Decode(&doc); err != nil || res.StatusCode != http.StatusOK {
		c.t.Errorf("GET %s: %s, %v", c.url, res.Status, err)
	}
	n, _ = strconv.Atoi(doc.Annotations["number"])
	return n, res.Header.Get("Docker-Content-Digest")
}

// write pushes a number with a condition, and returns the status. The only 429 it accepts is for a push whose outcome the server
// cannot know, which happens when an overloaded bucket fails to respond.
func (c counter) write(n int, by, header, value string) int {
	text := fmt.Sprintf(`{"schemaVersion":2,"mediaType":%q,"manifests":[],"annotations":{"number":"%d","by":%q}}`, types.OCIImageIndex, n, by)
	r, _ := http.NewRequest(http.MethodPut, c.url, strings.NewReader(text)) // the URL is valid
	r.Header.Set(header, value)
	res, err := http.DefaultClient.Do(r)
	if err != nil {
		c.t.Error(err)
		return 0
	}
	defer res.Body.Close()
	body, _ := io.ReadAll(res.Body)
	inDoubt := res.StatusCode == http.StatusTooManyRequests && strings.Contains(string(body), "may already have been applied")
	if res.StatusCode != http.StatusCreated && res.StatusCode != http.StatusPreconditionFailed && !inDoubt {
		c.t.Errorf("PUT %s: %s: %s", c.url, res.Status, body)
	}
	return res.StatusCode
}

// countInTag has clients of two servers add one to the number in a tag, by If-Match. Each push that is acknowledged must count.
func countInTag(t *testing.T, s *storage) {
	const clients, tries = 4, 15
	var at [2]counter
	for i := range at {
		at[i] = counter{t, "http://" + serve(t, "--hosted", hosted, "--config", s.conf).addr + "/v2/" + hosted + "/counter/manifests/n"}
	}
	if got := at[0].write(0, "first", "If-Match", `"sha256:`+strings.Repeat("0", 64)+`"`); got != http.StatusPreconditionFailed {
		t.Errorf("over a tag that does not exist: %d", got)
	}
	for i, want := range []int{http.StatusCreated, http.StatusPreconditionFailed} {
		if got := at[i].write(0, fmt.Sprint(i), "If-None-Match", "*"); got != want {
			t.Fatalf("push %d of a tag that must be new: %d", i, got)
		}
	}
	var all sync.WaitGroup
	var added, inDoubt atomic.Int64
	for i := range clients {
		all.Go(func() {
			for range tries {
				n, digest := at[i%2].read()
				switch at[i%2].write(n+1, fmt.Sprint(i), "If-Match", `"`+digest+`"`) {
				case http.StatusCreated:
					added.Add(1)
				case http.StatusTooManyRequests:
					inDoubt.Add(1)
				}
			}
		})
	}
	all.Wait()
	at[0].write(0, "last", "If-None-Match", "*") // after a 412, the server asks the bucket again
	if n, _ := at[0].read(); n < int(added.Load()) || n > int(added.Load()+inDoubt.Load()) || n < tries/2 {
		t.Errorf("%d pushes were acknowledged and %d are in doubt, but the tag has %d", added.Load(), inDoubt.Load(), n)
	}
}

func TestConditionalPushesToBucket(t *testing.T) {
	testenv.Extended(t)
	t.Parallel()
	countInTag(t, newStorage(t))
}

// TestBucketWithChangedKey starts the storage again with another access key. It answers 404 to the old one.
func TestBucketWithChangedKey(t *testing.T) {
	t.Parallel()
	s := newStorage(t)
	pool := serve(t, "--hosted", hosted, "--config", mustWrite(t, s.conf, s.text+"tags: [{match: '**', fresh: 0s}]\n"))
	at := pool.addr + "/" + hosted + "/app:1"
	image := (&kitchen{t: t, repo: "app", seed: 56 << 32}).oci(own(), types.OCILayer, 1, 1<<10)
	digest, err := image.Digest()
	must(t, err)
	must(t, crane.Push(image, at, crane.Insecure))
	s.Kill()
	s.restartWith("another")
	pushed(t, at, digest.String())
	if _, err := crane.Manifest(pool.addr+"/"+hosted+"/app:2", crane.Insecure); err == nil || !strings.Contains(err.Error(), "UNAVAILABLE") {
		t.Errorf("a tag that nobody can look for: %v", err)
	}
	pool.await(t, "the status says that the bucket refuses", func() bool {
		return strings.Contains(run(t, nil, pool.Path, "status", "--admin", pool.admin), "unavailable since")
	})
}

// pushImages pushes another small image to each name, and returns their digests.
func pushImages(t *testing.T, p *tidepool, seed uint64, names ...string) (digests []string) {
	t.Helper()
	k := &kitchen{t: t, repo: "app", seed: seed << 32}
	for _, name := range names {
		image := k.oci(own(), types.OCILayer, 1, 1<<10)
		digest, err := image.Digest()
		must(t, err)
		must(t, crane.Push(image, p.addr+"/"+hosted+"/"+name, crane.Insecure))
		digests = append(digests, digest.String())
	}
	return digests
}

// TestDeleteAsksBucket deletes at a server whose copy of a tag is fresh and out of date.
func TestDeleteAsksBucket(t *testing.T) {
	t.Parallel()
	s := newStorage(t)
	a, b := serve(t, "--hosted", hosted, "--config", s.conf), serve(t, "--hosted", hosted, "--config", s.conf)
	at := func(p *tidepool, name string) string { return p.addr + "/" + hosted + "/" + name }
	remove := func(name string) string {
		return run(t, []string{"HOME=" + t.TempDir()}, a.Path, "delete", hosted+"/"+name, "--yes", "--from", "http://"+a.addr)
	}
	for i, repo := range []string{"web", "shop"} {
		pushed(t, at(a, repo+":latest"), pushImages(t, b, uint64(60+i), repo+":latest")[0])
	}
	second := pushImages(t, b, 62, "web:v2", "shop:latest")
	must(t, crane.Tag(at(b, "web:v2"), "latest", crane.Insecure))
	if out := remove("web:v2"); !strings.Contains(out, "the image keeps the tags latest") {
		t.Errorf("it says %q", out)
	}
	if out := remove("shop:latest"); !strings.Contains(out, second[1]) {
		t.Errorf("it says %q", out)
	}
	for repo, want := range map[string]string{"web": "latest", "shop": ""} {
		if tags, err := crane.ListTags(at(b, repo), crane.Insecure); err != nil || strings.Join(tags, " ") != want {
			t.Errorf("%s has the tags %q, %v", repo, tags, err)
		}
	}
	s.Kill()
	if out, err := try(nil, a.Path, "delete", hosted+"/web:latest", "--dry-run", "--from", "http://"+a.addr); err == nil {
		t.Errorf("without the bucket, it says %q", out)
	}
}

// TestNewServerShowsBucket asks a server that nobody has pulled from.
func TestNewServerShowsBucket(t *testing.T) {
	t.Parallel()
	s := newStorage(t)
	first, pool := serve(t, "--hosted", hosted, "--config", s.conf), serve(t, "--hosted", hosted, "--config", s.conf)
	digests := pushImages(t, first, 63, "app:1", "app:1", "app-x:1", "app/y:1", "app:gone")
	say := func(args ...string) string { return run(t, nil, pool.Path, append(args, "--admin", pool.admin)...) }
	list := func() (names []string) {
		var doc images.Images
		must(t, json.Unmarshal([]byte(say("ls", "--output", "json")), &doc))
		for _, i := range doc.Images {
			names = append(names, strings.TrimPrefix(i.Image, hosted+"/"))
			if !i.Whole || !i.Pushed || i.Size < 1<<10 {
				t.Errorf("%+v", i)
			}
		}
		return names
	}
	pushed(t, pool.addr+"/"+hosted+"/app:gone", digests[4])
	must(t, crane.Delete(first.addr+"/"+hosted+"/app:gone", crane.Insecure))
	if got := strings.Join(list(), " "); got != "app-x:1 app/y:1 app:1" {
		t.Errorf("the images are %s", got)
	}
	if out := say("history", hosted+"/app:1"); !strings.Contains(out, digests[1]) || strings.Index(out, digests[0]) < strings.Index(out, digests[1]) {
		t.Errorf("the history is %s", out)
	}
	if out := say("report", "--output", "json"); regexp.MustCompile(`"\w*spent\w*": ?[1-9]`).MatchString(out) || !strings.Contains(out, "spent") {
		t.Errorf("a pull from the bucket counts as one from a registry: %s", out)
	}
	s.Kill()
	if code, out := pool.tells(t, "ls"); code != 3 || !strings.Contains(out, "the bucket did not respond") {
		t.Errorf("without the bucket, it exits with %d and says %q, want 3 and the reason", code, out)
	}
}

// TestServersBehindOneNameSayWhy pushes through a balancer to servers that share only a bucket.
func TestServersBehindOneNameSayWhy(t *testing.T) {
	t.Parallel()
	s := newStorage(t)
	a, b := serve(t, "--hosted", hosted, "--config", s.conf), serve(t, "--hosted", hosted, "--config", s.conf)
	res, err := http.Post("http://"+a.addr+"/v2/"+hosted+"/app/blobs/uploads/", "", nil)
	must(t, err)
	must(t, res.Body.Close())
	res, err = http.Get("http://" + b.addr + res.Header.Get("Location"))
	must(t, err)
	defer res.Body.Close()
	if text, err := io.ReadAll(res.Body); !strings.Contains(string(text), "servers behind one name must be a cluster") {
		t.Errorf("%s: %s, %v", res.Status, text, err)
	}
}

// TestClusterGetsBucketMemberByMember restarts each member with a bucket. Those that still have none hand their images to the others.
func TestClusterGetsBucketMemberByMember(t *testing.T) {
	testenv.NeedsLong(t) // it waits for three members to drain
	t.Parallel()
	s := newStorage(t)
	c := gather(t, 3, "http://127.0.0.1:1", "--hosted", hosted)
	var names []string
	for i := range 12 {
		names = append(names, fmt.Sprintf("app%d:1", i))
	}
	digests := pushImages(t, c.members[0], 64, names...)
	for _, m := range c.members {
		m.stop(t)
		m.args = append(m.args, "--config", s.conf)
		m.restart()
		c.settle(3)
	}
	other := serve(t, "--hosted", hosted, "--config", s.conf)
	for i, name := range names {
		eventually(t, name+" is in the bucket", func() bool {
			return answers("http://" + other.addr + "/v2/" + hosted + "/" + strings.Replace(name, ":", "/manifests/", 1))
		})
		pushed(t, other.addr+"/"+hosted+"/"+name, digests[i])
	}
}
