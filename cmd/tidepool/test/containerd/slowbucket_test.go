package containerd

import (
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/containerd/containerd/v2/core/remotes"

	"github.com/tidepool-oci/tidepool/cache/base/retry"
	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// The bucket is behind 8 Mbit/s. The long version takes more time than all of containerd's attempts for a layer and its manifest together.
func TestPushOverASlowLinkToTheBucket(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	layers := []origintest.Layer{{Size: 40 << 20}, {Size: 1 << 20}}
	if testenv.Long {
		layers = append(layers, origintest.Layer{Size: 320 << 20})
	}
	o := origintest.New()
	img := o.PutImage(appName(0), "1", origintest.Spec{Layers: layers})
	line := new(origintest.Line)
	line.Rate.Store(1_000_000)
	p := serve(t, "--upstream", "docker.io="+origintest.Serve(t, o).URL, "--hosted", "apps.corp", "--config", slowBucket(t, line))
	c := newClient(t, p, p.setup(t, "--registry", "apps.corp,docker.io", "--hosted", "apps.corp"))
	top, err := c.pull(t.Context(), ref(0))
	must(t, err)

	const target = "apps.corp/team/app:1"
	pusher, err := c.resolver(t.Context()).Pusher(t.Context(), target+"@"+top.Digest.String())
	must(t, err)
	began := time.Now()
	if err := remotes.PushContent(t.Context(), pusher, top, c.store, nil, nil, nil); err != nil {
		t.Fatalf("the push failed after %v: %v, want it to keep pace with the bucket", time.Since(began), err)
	}
	var size int64
	for _, blob := range img.Blobs {
		size += blob.Size
	}
	if sent := line.Bytes.Load(); sent < size || sent > size+size/10 {
		t.Errorf("the bucket had received %d bytes when the push was acknowledged, want the image's %d, once", sent, size)
	}
	t.Logf("%d MiB took %v", size>>20, time.Since(began).Round(time.Second))
}

// startObjectStore serves the bucket "images" at an address. It returns a directory whose file "secret" has the key of the user tidepool.
func startObjectStore(t *testing.T, addr string) (dir string) {
	const secret = "a secret of this test"
	if _, err := exec.LookPath("versitygw"); err != nil {
		testenv.Lacks(t, "%v", err)
	}
	dir = t.TempDir()
	must(t, os.MkdirAll(filepath.Join(dir, "data", "images"), 0o755))
	must(t, os.WriteFile(filepath.Join(dir, "secret"), []byte(secret), 0o600))
	store := exec.CommandContext(t.Context(), "versitygw", "--access", "tidepool", "--secret", secret, "--port", addr, "posix", filepath.Join(dir, "data"))
	must(t, store.Start())
	t.Cleanup(func() { _ = store.Wait() })
	return dir
}

// slowBucket starts an object store that receives over a line, and returns the configuration file for it.
func slowBucket(t *testing.T, line *origintest.Line) string {
	addr, err := origintest.FreeAddress()
	must(t, err)
	dir := startObjectStore(t, addr)

	front, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	t.Cleanup(func() { _ = front.Close() })
	accept := line.Dial(func(context.Context, string, string) (net.Conn, error) { return front.Accept() })
	go func() {
		for {
			client, err := accept(t.Context(), "", "")
			if err != nil {
				return
			}
			go forward(t.Context(), client, addr)
		}
	}()

	config := fmt.Appendf(nil, "bucket: {url: s3://images, endpoint: 'http://%s', access_key: tidepool, secret_key_file: %q}",
		front.Addr(), filepath.Join(dir, "secret"))
	must(t, os.WriteFile(filepath.Join(dir, "config.yaml"), config, 0o600))
	return filepath.Join(dir, "config.yaml")
}

// forward connects a client to a server, as soon as that has started.
func forward(ctx context.Context, client net.Conn, addr string) {
	defer client.Close()
	for range (retry.Backoff{First: 10 * time.Millisecond, Longest: time.Second}).Tries(ctx) {
		server, err := net.Dial("tcp", addr)
		if err != nil {
			continue
		}
		defer server.Close()
		go func() {
			defer client.Close()
			_, _ = io.Copy(client, server)
		}()
		_, _ = io.Copy(server, client)
		return
	}
}
