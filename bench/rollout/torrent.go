package main

import (
	"context"
	"crypto/sha1" //nolint:gosec // BitTorrent uses it
	"fmt"
	"io"
	"math"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"sync"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/programtest"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

const (
	trackerAddr = "10.77.0.1:6969"
	torrentPart = 256 << 10
	torrentPort = 6881
)

// torrents has the same members load the same blobs by BitTorrent. They get them from one more member that has them, with a
// link as limited as theirs.
func (c *fleet) torrents(ctx context.Context) ([]result, error) {
	aria, err := exec.LookPath("aria2c")
	if err != nil {
		return nil, err
	}
	for _, n := range c.nodes {
		if _, err := n.do(order{Do: "kill"}); err != nil {
			return nil, err
		}
	}
	seeder, err := c.connect(len(c.nodes))
	if err != nil {
		return nil, err
	}
	c.nodes = c.nodes[:len(c.nodes)-1]
	defer func() {
		_ = seeder.in.Close()
		_ = seeder.agent.Wait()
	}()
	line, err := net.Listen("tcp", trackerAddr)
	if err != nil {
		return nil, err
	}
	t := &tracker{peers: map[string]bool{}}
	server := &http.Server{Handler: t}
	go func() { _ = server.Serve(line) }()
	defer server.Close()
	var all []result
	for i := range c.runs {
		r, err := c.torrent(ctx, aria, seeder, uint64(1000+i))
		if err != nil {
			return nil, err
		}
		fmt.Fprintf(os.Stderr, "BitTorrent, run %d of %d: median %.2f, last %.2f, failed %d\n", i+1, c.runs, r.median, r.last, r.failed)
		all = append(all, r)
	}
	return all, nil
}

func (c *fleet) torrent(ctx context.Context, aria string, seeder *node, seed uint64) (r result, err error) {
	dir := filepath.Join(c.Dir, "torrent-"+strconv.FormatUint(seed, 10))
	from := filepath.Join(dir, "from")
	if err := os.MkdirAll(from, 0o700); err != nil {
		return r, err
	}
	defer os.RemoveAll(dir)
	meta, done := filepath.Join(dir, "blob.torrent"), filepath.Join(dir, "done.sh")
	if err := writeTorrent(meta, filepath.Join(from, "blob"), origintest.Synthetic(seed, c.size)); err != nil {
		return r, err
	}
	if err := os.WriteFile(done, []byte("#!/bin/sh\ntouch \"$(dirname \"$3\")/done\"\n"), 0o700); err != nil {
		return r, err
	}
	args := func(dir string, more ...string) []string {
		return append([]string{
			aria, "--quiet", "--dir=" + dir, "--listen-port=" + strconv.Itoa(torrentPort), "--enable-dht=false",
			"--enable-peer-exchange=true", "--bt-enable-lpd=false", "--seed-ratio=0", "--file-allocation=none", "--bt-tracker-interval=1",
			"--bt-request-peer-speed-limit=100M", "--on-bt-download-complete=" + done, "--no-conf",
		}, append(more, meta)...)
	}
	env := programtest.Environment(dir)
	if _, err := seeder.do(order{Do: "start", Env: env, Args: args(from, "--check-integrity=true"), Log: filepath.Join(dir, "seeder.log")}); err != nil {
		return r, err
	}
	if _, err := seeder.do(order{Do: "file", Log: filepath.Join(from, "done")}); err != nil {
		return r, err
	}
	var mu sync.Mutex
	var all sync.WaitGroup
	var times []float64
	for _, n := range c.nodes {
		all.Go(func() {
			to := filepath.Join(dir, n.name())
			_, err := n.do(order{Do: "start", Env: env, Args: args(to), Log: filepath.Join(dir, n.name()+".log")})
			took := 0.0
			if err == nil {
				took, err = n.do(order{Do: "file", Log: filepath.Join(to, "done")})
			}
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				r.failed++
				return
			}
			times = append(times, took/c.least())
		})
	}
	all.Wait()
	for _, n := range append(slices.Clone(c.nodes), seeder) {
		if _, err := n.do(order{Do: "kill"}); err != nil {
			return r, err
		}
	}
	slices.Sort(times)
	if len(times) > 0 {
		r.median, r.last = times[len(times)/2], times[len(times)-1]
	}
	r.busiest, r.registry = math.NaN(), math.NaN()
	return r, ctx.Err()
}

// writeTorrent writes a file and its torrent.
func writeTorrent(meta, file string, blob *origintest.Content) error {
	out, err := os.Create(file)
	if err != nil {
		return err
	}
	defer out.Close()
	var parts []byte
	in := io.TeeReader(blob.Reader(0, blob.Size()), out)
	for buf := make([]byte, torrentPart); ; {
		n, err := io.ReadFull(in, buf)
		if n > 0 {
			sum := sha1.Sum(buf[:n]) //nolint:gosec // as above
			parts = append(parts, sum[:]...)
		}
		if err != nil {
			break
		}
	}
	info := fmt.Sprintf("d6:lengthi%de4:name4:blob12:piece lengthi%de6:pieces%d:%se", blob.Size(), torrentPart, len(parts), parts)
	url := "http://" + trackerAddr + "/announce"
	return os.WriteFile(meta, fmt.Appendf(nil, "d8:announce%d:%s4:info%se", len(url), url, info), 0o600)
}

// tracker tells everybody who is there.
type tracker struct {
	mu    sync.Mutex
	peers map[string]bool
}

func (t *tracker) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	t.mu.Lock()
	defer t.mu.Unlock()
	host, _, _ := net.SplitHostPort(r.RemoteAddr)
	t.peers[host] = r.URL.Query().Get("event") != "stopped"
	var list []byte
	for p, there := range t.peers {
		if there && p != host {
			list = append(append(list, net.ParseIP(p).To4()...), torrentPort>>8, torrentPort&255)
		}
	}
	fmt.Fprintf(w, "d8:intervali1e5:peers%d:%se", len(list), list)
}
