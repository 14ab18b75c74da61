package rollout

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
	"time"

	"github.com/tidepool-oci/tidepool/bench/internal/rig"
	"github.com/tidepool-oci/tidepool/cache/base/system"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/test/programtest"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

const (
	trackerAddr = "10.77.0.1:6969"
	torrentPart = 256 << 10
	torrentPort = 6881
)

// torrents has the same hosts download blobs of the same size by BitTorrent, from a seeder on one more host with the same kind of link.
func (f *fleet) torrents(ctx context.Context) (results []result, err error) {
	aria, err := exec.LookPath("aria2c")
	if err != nil {
		return nil, err
	}
	f.members.Kill()
	seeder, err := f.addHost(ctx)
	if err != nil {
		return nil, err
	}
	server := &http.Server{Handler: &tracker{peers: map[string]bool{}}}
	if err := serve(server, trackerAddr); err != nil {
		return nil, err
	}
	defer server.Close()
	for i := range f.runs {
		r, err := f.torrent(ctx, aria, seeder, uint64(1000+i))
		if err != nil {
			return nil, err
		}
		fmt.Fprintf(os.Stderr, "BitTorrent, run %d of %d: median %.2f, last %.2f, failed %d\n", i+1, f.runs, r.median, r.last, r.failed)
		results = append(results, r)
	}
	return results, nil
}

func (f *fleet) torrent(ctx context.Context, aria string, seeder *rig.Namespace, seed uint64) (r result, err error) {
	dir := filepath.Join(f.Dir, "torrent-"+strconv.FormatUint(seed, 10))
	from := filepath.Join(dir, "from")
	if err := os.MkdirAll(from, 0o700); err != nil {
		return r, err
	}
	defer os.RemoveAll(dir)
	meta := filepath.Join(dir, "blob.torrent")
	done := filepath.Join(dir, "done.sh")
	if err := writeTorrent(meta, filepath.Join(from, "blob"), origintest.Synthetic(seed, f.size)); err != nil {
		return r, err
	}
	if err := os.WriteFile(done, []byte("#!/bin/sh\ntouch \"$(dirname \"$3\")/done\"\n"), 0o700); err != nil {
		return r, err
	}
	peers := make(chan *programtest.Process, len(f.hosts)) // they keep seeding until the run is over
	defer func() {
		for len(peers) > 0 {
			(<-peers).Kill()
		}
	}()
	download := func(host *rig.Namespace, to string, flags ...string) (time.Duration, error) {
		line := slices.Concat(host.Enter(), []string{
			aria, "--quiet", "--dir=" + to, "--listen-port=" + strconv.Itoa(torrentPort), "--enable-dht=false",
			"--enable-peer-exchange=true", "--bt-enable-lpd=false", "--seed-ratio=0", "--file-allocation=none", "--bt-tracker-interval=1",
			"--bt-request-peer-speed-limit=100M", "--on-bt-download-complete=" + done, "--no-conf",
		}, flags, []string{meta})
		cmd := exec.Command(line[0], line[1:]...)
		cmd.Env = programtest.Environment(dir)
		peer, err := programtest.Start(cmd, to+".log")
		if err != nil {
			return 0, err
		}
		peers <- peer
		return awaitFile(ctx, filepath.Join(to, "done"))
	}
	if _, err := download(seeder, from, "--check-integrity=true"); err != nil {
		return r, err
	}
	r = f.timeAll(func(i int) (time.Duration, error) { return download(f.hosts[i], filepath.Join(dir, rig.MemberName(i))) }, false)
	r.busiest = math.NaN()
	r.registry = math.NaN()
	return r, ctx.Err()
}

// awaitFile returns how long it took for a file to appear.
func awaitFile(ctx context.Context, file string) (time.Duration, error) {
	for began := time.Now(); time.Since(began) < 10*time.Minute && system.Sleep(ctx, 10*time.Millisecond) == nil; {
		if _, err := os.Stat(file); err == nil {
			return time.Since(began), nil
		}
	}
	return 0, fmt.Errorf("%s did not appear within ten minutes", file)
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

// tracker gives each peer the addresses of all the others.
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
