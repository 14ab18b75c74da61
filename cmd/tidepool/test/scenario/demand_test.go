package scenario

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/test/sim/agingtest"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// readAs has a client that is not a runtime read whole images.
func (c fullCache) readAs(agent string, images ...agingtest.Image) {
	c.t.Helper()
	asRuntime := c.Request
	defer func() { c.Request = asRuntime }()
	c.Request = func(method, path string) int { return c.do(method, path, "User-Agent", agent).status }
	c.Pull(images...)
}

func TestScannersDoNotDisplaceRegularImages(t *testing.T) {
	testenv.Extended(t)
	for name, x := range map[string]struct {
		agent   string
		rounds  int
		pause   time.Duration
		oneOffs int
	}{
		"twice in a row":                 {agent: "trivy/0.60", rounds: 2, pause: time.Minute},
		"every night":                    {agent: "skopeo/1.9", rounds: 3, pause: day},
		"between pulls of new images":    {agent: "trivy/0.60", rounds: 4, pause: time.Minute, oneOffs: 6},
		"by a client of an unknown kind": {agent: "curl/8", rounds: 3, pause: time.Minute},
	} {
		onFullCache(t, name, "", func(t *testing.T, c fullCache) {
			time.Sleep(15 * day) // the images of its past are no longer regular
			regular := c.Publish("team/app", 6, 10)
			c.useRegularly(regular...)
			old := c.Publish("team/old", 14, 5)
			oneOffs := c.Publish("team/new", x.oneOffs, 5)
			for range x.rounds {
				c.readAs(x.agent, old...)
				c.Pull(oneOffs...)
				time.Sleep(x.pause)
			}
			if r := c.status(t).Outage; r.Important != len(regular) {
				t.Errorf("%d images count as regularly used, want only the %d that runtimes pull", r.Important, len(regular))
			}
			c.pullInOutage(regular...)
		})
	}
}

func TestScanDoesNotDisplaceWhatWasJustPulled(t *testing.T) {
	testenv.Extended(t)
	for name, idle := range map[string]time.Duration{"beside regular images": 0, "alone": 15 * day} {
		onFullCache(t, name, "", func(t *testing.T, c fullCache) {
			time.Sleep(idle)
			rolledOut := c.Publish("team/app", 10, 1.5)
			for range 3 {
				c.Pull(rolledOut...)
			}
			c.readAs("trivy/0.60", c.Publish("team/old", 50, 3)...)
			time.Sleep(10 * time.Minute)
			c.pullInOutage(rolledOut...)
		})
	}
}

func TestPrefetchedImagesAwaitTheirRollout(t *testing.T) {
	testenv.Extended(t)
	for name, x := range map[string]struct {
		headers []string
		images  int
	}{
		"copied":           {[]string{"User-Agent", "skopeo/1.15"}, 5},
		"warmed at a site": {[]string{"User-Agent", "tidepool/1.3", "Via", "1.1 tidepool", "Tidepool-Priority", "background"}, 15},
	} {
		onFullCache(t, name, "", func(t *testing.T, c fullCache) {
			time.Sleep(15 * day)
			c.Pull(c.Publish("team/build", 30, 3)...)
			release := c.Publish("team/app", x.images, 3)
			asRuntime := c.Request
			c.Request = func(method, path string) int { return c.do(method, path, x.headers...).status }
			c.Pull(release...)
			c.Request = asRuntime
			c.Pull(c.Publish("team/other", 8, 3)...)
			c.pullInOutage(release...)
		})
	}
}

func TestScanDoesNotBeginRegularUse(t *testing.T) {
	testenv.Extended(t)
	onFullCache(t, "", "", func(t *testing.T, c fullCache) {
		time.Sleep(15 * day)
		image := c.Publish("team/app", 1, 5)
		for step, want := range []int{0, 0, 0, 1} { // a scanner and a runtime take turns
			if step%2 == 0 {
				c.readAs("trivy/0.60", image...)
			} else {
				c.Pull(image...)
			}
			time.Sleep(day)
			if got := c.status(t).Outage.Important; got != want {
				t.Errorf("after request %d, %d images are regularly used, want %d", step+1, got, want)
			}
		}
	})
}

func TestCompletionDoesNotFetchImagesInTurn(t *testing.T) {
	testenv.Extended(t)
	onFullCache(t, "", "", func(t *testing.T, c fullCache) {
		images := c.Publish("team/app", 30, 5)
		c.useRegularly(images...)
		time.Sleep(time.Hour)
		c.Origin.Forget()
		for range 3 {
			for _, x := range images { // nodes that have an image only resolve its tag
				c.Request(http.MethodHead, "/v2/"+x.Repo+"/manifests/"+x.Tag)
				time.Sleep(30 * time.Minute)
			}
		}
		if got := c.Origin.Bytes(origintest.Blob); got > c.Budget/4 {
			t.Errorf("completion downloaded %d %% of the disk's size, want at most 25 %%", 100*got/c.Budget)
		}
	})
}

// storedBytes adds up the files that count against the disk budget.
func storedBytes(t *testing.T, data string) (sum int64) {
	for _, dir := range []string{"blobs", "partial", "uploads"} {
		_ = filepath.WalkDir(filepath.Join(data, "store", dir), func(path string, d fs.DirEntry, err error) error { // it may not exist
			if err != nil || d.IsDir() || strings.HasSuffix(path, ".state") || strings.HasSuffix(path, ".map") {
				return err
			}
			info, err := d.Info()
			if err != nil {
				t.Fatal(err)
			}
			sum += info.Size()
			return nil
		})
	}
	return sum
}

func TestDiskIsReservedOnlyForBytesThatArrive(t *testing.T) {
	testenv.Extended(t)
	bubble(t, "", func(t *testing.T) {
		o := origintest.New()
		w := inBubble(t, o, plan{file: "upstreams: {apps.test: {type: hosted}}", flags: map[string][]string{"disk": {"40MiB"}}})
		cached := o.PutBlob(repo, origintest.Synthetic(1, 10<<20))
		w.get(blobPath(cached.Digest())).is(t, http.StatusOK)
		for i := range uint64(20) {
			upload, err := w.store.StartUpload(content.Ref{Registry: "apps.test", Repo: "app"}, "sha256")
			if err == nil {
				err = upload.Append(t.Context(), bytes.NewReader(make([]byte, 100)), 0, func() {})
			}
			if err != nil {
				t.Fatalf("upload %d: %v", i, err)
			}
			lazy := o.PutBlob(repo, origintest.Synthetic(2+i%2, 16<<20))
			w.get(blobPath(lazy.Digest()), "Range", "bytes=0-99").is(t, http.StatusPartialContent)
		}
		if !w.store.Holds(cached.Digest()) {
			t.Error("abandoned uploads and small ranges have evicted a layer")
		}
		time.Sleep(10 * time.Minute)
		if got, want := w.store.Stats().DiskBytes, storedBytes(t, w.host.Config.Data); got != want {
			t.Errorf("the idle server counts %d bytes, want the %d of its files", got, want)
		}
	})
}

func TestLowerBudgetEvictsNoMoreThanNecessary(t *testing.T) {
	bubble(t, "", func(t *testing.T) {
		o := origintest.New()
		flags := map[string][]string{"disk": {"4MiB"}}
		w := inBubble(t, o, plan{flags: flags})
		var small []*origintest.Content
		for i := range uint64(6) {
			small = append(small, o.PutBlob(repo, origintest.Synthetic(i, 100<<10)))
			w.get(blobPath(small[i].Digest())).is(t, http.StatusOK)
		}
		large := o.PutBlob(repo, origintest.Synthetic(9, 1200<<10))
		for range 15 {
			w.get(blobPath(large.Digest())).is(t, http.StatusOK)
		}
		w.close()
		flags["disk"] = []string{"950KiB"}
		w.open()
		time.Sleep(time.Minute)
		if got := w.store.Stats().DiskBytes; got != 600<<10 {
			t.Errorf("%d KiB remain, want the 600 that fit", got>>10)
		}
	})
}

// blockedWriter is a client that reads nothing until resume is closed.
type blockedWriter struct {
	io.Writer
	resume <-chan struct{}
}

func (w blockedWriter) Write(p []byte) (int, error) {
	<-w.resume
	return w.Writer.Write(p)
}

func TestStalledClientsGiveUpTheirDownloadSlots(t *testing.T) {
	testenv.Extended(t)
	for name, hasRanges := range map[string]bool{"a registry with ranges": true, "one without": false} {
		bubble(t, name, func(t *testing.T) {
			o := origintest.New()
			if !hasRanges {
				o.When(origintest.Blob).NoRange()
			}
			w := inBubble(t, o, plan{file: "upstreams: {docker.io: {fetches: 2}}", flags: map[string][]string{"disk": {"1MiB"}}})
			resume := make(chan struct{})
			var stalled sync.WaitGroup
			for i := range uint64(4) {
				layer := o.PutBlob(repo, origintest.Synthetic(i, 6<<20))
				stalled.Go(func() {
					hash := layer.Digest().Hash()
					b, err := w.store.Open(t.Context(), content.Ref{Registry: "docker.io", Repo: repo}.Blob(layer.Digest()), content.Whole)
					if err == nil {
						err = errors.Join(b.SendRange(t.Context(), blockedWriter{hash, resume}, 0, -1), b.Close())
					}
					if err != nil || !layer.Digest().Matches(hash) {
						t.Errorf("stalled client %d got %v, want the whole layer once it reads again", i, err)
					}
				})
			}
			time.Sleep(5 * time.Second)
			w.get(blobPath(o.PutBlob(repo, origintest.Synthetic(9, 2<<20)).Digest())).is(t, http.StatusOK)
			close(resume)
			stalled.Wait()
		})
	}
}

// TestRoutesArePrunedSoonAfterTheStart restarts with many routes to images that are not stored, and one to an image that is.
func TestRoutesArePrunedSoonAfterTheStart(t *testing.T) {
	testenv.Slow(t)
	for name, x := range map[string]struct {
		clockError   time.Duration
		routes, want int
	}{
		"too many":                   {0, 25_000, 20_000},
		"with a clock that is ahead": {10 * 365 * day, 100, 0},
	} {
		bubble(t, name, func(t *testing.T) {
			w, corp, image := behindCorp(t, "")
			w.runs("1", image)
			needed := w.store.RouteList().Len()
			time.Sleep(time.Second)
			for i := range x.routes {
				w.store.LeaveHint(fmt.Sprint(content.RouteHint, "docker.io/gone:", i), "yes")
			}
			w.close()
			w.plan.environment.Now = func() time.Time { return time.Now().Add(x.clockError) }
			w.open()
			time.Sleep(10 * time.Minute)
			if got, want := w.store.RouteList().Len(), x.want+needed; got != want {
				t.Errorf("%d routes are left, want %d", got, want)
			}
			corp.When().Status(http.StatusServiceUnavailable)
			w.runs("1", image)
		})
	}
}
