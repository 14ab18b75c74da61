// Containerd measures what the settings of containerd's transfer service gain when it pulls a stored image from tidepool and unpacks it.
// It needs root, overlayfs, unshare, and containerd and ctr of version 2.2.3 or later on the PATH.
//
//	go run ./bench/containerd
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"time"

	"github.com/tidepool-oci/tidepool/bench/internal/rig"
	"github.com/tidepool-oci/tidepool/bench/netns"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/test/programtest"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

const (
	image = "library/service:1"
	// A far tidepool is as far as the far registry of bench/versus: each connection is slow, though the network has room for several.
	farDelay, farPace = 80 * time.Millisecond, 20_000_000

	inParts    = "max_concurrent_downloads = 8\nconcurrent_layer_fetch_buffer = 8388608\n"
	sideBySide = "max_concurrent_unpacks = 4\n"
)

var settings = []struct{ name, keys string }{
	{"the defaults", ""}, {"8 downloads", "max_concurrent_downloads = 8\n"}, {"8 downloads in parts of 8 MiB", inParts},
	{"4 unpacks", sideBySide}, {"all three", inParts + sideBySide},
}

func main() {
	var o netns.Options
	o.AddFlags(flag.CommandLine)
	reps := flag.Int("reps", 3, "pulls for each figure, which is their median")
	flag.Parse()
	b := netns.Bench{Name: "containerd", Options: &o, Build: true}
	if *reps < 1 || flag.NArg() > 0 {
		b.Misused(errors.New("give no arguments, and -reps of 1 or more"))
	}
	b.Main(func(ctx context.Context) error { return measure(ctx, o, *reps) })
}

func measure(ctx context.Context, o netns.Options, reps int) error {
	version, err := exec.CommandContext(ctx, "containerd", "--version").Output()
	if err != nil || !strings.Contains(string(version), "/v2 ") || !o.Inside || os.Geteuid() != 0 {
		return fmt.Errorf("it needs root, a network of its own and containerd 2 on the PATH, and found %q", version)
	}
	origin := origintest.New()
	repo, tag, _ := strings.Cut(image, ":")
	layers := []origintest.Layer{{Size: 16 << 20}, {Size: 64 << 20}, {Size: 16 << 20}, {Size: 16 << 20}}
	img := origin.PutImage(repo, tag, origintest.Spec{Layers: layers})
	registry, err := origintest.Listen(origin, nil)
	if err != nil {
		return err
	}
	defer registry.Close()
	pool := rig.NewServer(o.Binary, filepath.Join(o.Dir, "tidepool"), "--upstream", "docker.io="+registry.URL)
	if err := pool.Start(ctx); err != nil {
		return err
	}
	defer pool.Kill()
	far := httptest.NewServer(farFrom(pool.Listen))
	defer far.Close()
	if _, err := pull(ctx, o.Dir, "", pool.Listen); err != nil { // now it is stored
		return err
	}

	seconds := make([][2][]float64, len(settings))
	for range reps { // in turns, so that a busy moment does not fall on one setting
		for i, s := range settings {
			for j, server := range []string{pool.Listen, far.Listener.Addr().String()} {
				took, err := pull(ctx, o.Dir, s.keys, server)
				if err != nil {
					return err
				}
				seconds[i][j] = append(seconds[i][j], took.Seconds())
			}
		}
	}
	fmt.Printf("An image of %.0f MB; %s; %d cores of %s.\n\n",
		float64(img.Size())/1e6, strings.TrimSpace(string(version)), runtime.NumCPU(), netns.CPU())
	table := rig.NewTable(os.Stdout, "settings", "tidepool on the same machine", "80 ms away, 20 MB/s for a connection")
	for i, s := range settings {
		cell := func(j int) string {
			took := netns.Median(seconds[i][j])
			return fmt.Sprintf("%.2f s, %.1f times as fast", took, netns.Median(seconds[0][j])/took)
		}
		table.Row(s.name, cell(0), cell(1))
	}
	return nil
}

// pull returns how long a new containerd with these keys takes to pull and unpack the image.
func pull(ctx context.Context, dir, keys, server string) (time.Duration, error) {
	dir, err := os.MkdirTemp(dir, "")
	if err != nil {
		return 0, err
	}
	defer os.RemoveAll(dir)
	config := fmt.Sprintf(`version = 3
root = "%s/root"
imports = []
disabled_plugins = ["io.containerd.grpc.v1.cri", "io.containerd.cri.v1.runtime", "io.containerd.cri.v1.images", "io.containerd.internal.v1.opt"]
grpc = {address = "%[1]s/socket"}
[plugins."io.containerd.transfer.v1.local"]
%s`, dir, keys)
	file := filepath.Join(dir, "config.toml")
	if err := os.WriteFile(file, []byte(config), 0o600); err != nil {
		return 0, err
	}
	daemon, err := programtest.Start(exec.Command("unshare", "--mount", "sh", "-c", `mount -t tmpfs run /run && exec containerd --config "$0"`, file),
		filepath.Join(dir, "log"))
	if err != nil {
		return 0, err
	}
	defer func() { _ = daemon.Stop() }()
	ctr := func(args ...string) ([]byte, error) {
		return exec.CommandContext(ctx, "ctr", append([]string{"--address", filepath.Join(dir, "socket")}, args...)...).CombinedOutput()
	}
	err = daemon.Await(ctx, "containerd and tidepool answer", func() bool {
		_, err := ctr("version")
		return err == nil && programtest.Answers("http://"+server+"/v2/")
	})
	if err != nil {
		return 0, err
	}
	began := time.Now()
	if said, err := ctr("images", "pull", "--plain-http", server+"/"+image); err != nil {
		return 0, fmt.Errorf("ctr: %w: %s", err, said[max(0, len(said)-500):])
	}
	return time.Since(began), nil
}

// farFrom passes requests on to a server, and answers as from far away.
func farFrom(server string) http.Handler {
	p := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: server})
	p.ModifyResponse = func(res *http.Response) error {
		time.Sleep(farDelay)
		res.Body = &pacedBody{ReadCloser: res.Body, next: time.Now()}
		return nil
	}
	return p
}

// pacedBody is read at farPace. A reader that pauses does not get the time back, except for what a connection's buffers hold.
type pacedBody struct {
	io.ReadCloser
	next time.Time
}

func (b *pacedBody) Read(p []byte) (int, error) {
	if earliest := time.Now().Add(-farDelay); b.next.Before(earliest) {
		b.next = earliest
	}
	time.Sleep(time.Until(b.next))
	n, err := b.ReadCloser.Read(p)
	b.next = b.next.Add(time.Duration(n) * time.Second / farPace)
	return n, err
}
