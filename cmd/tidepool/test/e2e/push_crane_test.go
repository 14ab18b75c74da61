package e2e

import (
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/go-containerregistry/pkg/crane"
	"github.com/google/go-containerregistry/pkg/v1/types"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
)

// cranePush pushes an image by the program crane, and returns the digest that it has printed.
func cranePush(t *testing.T, seed uint64, to string) string {
	t.Helper()
	needs(t, "crane")
	archive := filepath.Join(t.TempDir(), "image.tar")
	must(t, crane.Save((&kitchen{t: t, repo: "app", seed: seed << 32}).oci(own(), types.OCILayer, 1, 4<<20), "app:1", archive))
	_, digest, _ := strings.Cut(run(t, []string{"HOME=" + t.TempDir()}, "crane", "push", "--insecure", archive, to), "@")
	return strings.TrimSpace(digest)
}

// interrupting calls do when the first MiB of a body was read.
type interrupting struct {
	io.ReadCloser
	read int
	do   func()
}

func (i *interrupting) Read(p []byte) (int, error) {
	n, err := i.ReadCloser.Read(p)
	if i.read += n; i.read > 1<<20 {
		i.do()
	}
	return n, err
}

// TestCraneOutlivesMember kills the member that receives a layer, while crane sends it through another one.
func TestCraneOutlivesMember(t *testing.T) {
	t.Parallel()
	c := gather(t, 3, "http://127.0.0.1:1", "--hosted", hosted, "--replicas", "2")
	nameOf := func(m *tidepool) string {
		var doc struct{ Cluster struct{ Self string } }
		must(t, json.Unmarshal([]byte(run(t, nil, m.Path, "status", "--admin", m.admin, "--output", "json")), &doc))
		return doc.Cluster.Self
	}
	res, err := http.Post("http://"+c.members[0].addr+"/v2/"+hosted+"/app/blobs/uploads/", "", nil)
	must(t, err)
	must(t, res.Body.Close())
	owner := slices.IndexFunc(c.members, func(m *tidepool) bool { return strings.HasSuffix(res.Header.Get("Location"), "."+nameOf(m)) })
	if owner < 0 {
		t.Fatalf("no member has the upload %s", res.Header.Get("Location"))
	}
	entry, kill := c.members[(owner+1)%3], sync.OnceFunc(c.members[owner].Kill)
	between := httptest.NewServer(&httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) {
		r.SetURL(&url.URL{Scheme: "http", Host: entry.addr})
		if r.Out.Body != nil {
			r.Out.Body = &interrupting{ReadCloser: r.Out.Body, do: kill}
		}
	}})
	defer between.Close()
	digest := cranePush(t, 70, between.Listener.Addr().String()+"/"+hosted+"/app:1")
	if c.members[owner].Running() {
		t.Error("no member was killed")
	}
	pushed(t, entry.addr+"/"+hosted+"/app:1", digest)
}

// TestCraneOutlivesBucket begins a push while the bucket is away, for three times as long as crane repeats a request.
func TestCraneOutlivesBucket(t *testing.T) {
	testenv.NeedsLong(t)
	t.Parallel()
	s := newStorage(t)
	pool := serve(t, "--hosted", hosted, "--config", s.conf)
	s.Kill()
	var away sync.WaitGroup
	defer away.Wait()
	away.Go(func() {
		<-time.After(12 * time.Second)
		s.restart()
	})
	at := pool.addr + "/" + hosted + "/app:1"
	pushed(t, at, cranePush(t, 71, at))
}
