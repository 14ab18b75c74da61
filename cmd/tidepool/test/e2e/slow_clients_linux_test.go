package e2e

import (
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/test/programtest"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// crowdedServer is a server with the memory limit that sizing.md recommends, and clients that have stopped reading or sending.
type crowdedServer struct {
	programtest.Server
	t      *testing.T
	origin *origintest.Origin
}

// TestStalledClientsDoNotExhaustMemory has each crowd ask for more than the memory limit, while another client keeps pulling.
func TestStalledClientsDoNotExhaustMemory(t *testing.T) {
	testenv.Slow(t)
	testenv.Extended(t)
	crowds := map[string]func(s *crowdedServer, scale int){
		"layers":    (*crowdedServer).stallOnLayers,
		"manifests": (*crowdedServer).stallOnManifests,
		"tag lists": (*crowdedServer).stallOnTagLists,
		"uploads":   (*crowdedServer).stallOnUploads,
	}
	for name, crowd := range crowds {
		for disk, budget := range map[string]string{"room on the disk": "8GiB", "no room": "300KiB"} {
			t.Run(name+", "+disk, func(t *testing.T) {
				scale := 1
				if os.Getenv("TIDEPOOL_LONG") != "" {
					scale = 10
				} else if disk != "no room" {
					testenv.NeedsLong(t)
				}
				s := startCrowdedServer(t, budget)
				s.pullLayers(0)
				crowd(s, scale)
				for round := 1; round <= 2*scale; round++ {
					s.pullLayers(round)
				}
				peak := s.peakMemory()
				t.Logf("the server took at most %d MiB", peak>>20)
				if peak > 256<<20 {
					t.Errorf("the server took %d MiB, want at most 256", peak>>20)
				}
			})
		}
	}
}

func startCrowdedServer(t *testing.T, disk string) *crowdedServer {
	s := &crowdedServer{t: t, origin: origintest.New()}
	s.Server = programtest.Server{
		Dir: t.TempDir(), Env: []string{"GOMEMLIMIT=230MiB"}, Config: "connections_per_client: 0\nupstreams: {apps.test: {type: hosted}}\n",
		Flags: []string{"--upstream", "docker.io=" + origintest.Serve(t, s.origin).URL, "--disk", disk, "--log-level", "error"},
	}
	if err := s.Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(s.Kill)
	return s
}

// stall sends a request, and then neither reads nor sends any more. Small segments keep the kernel from buffering the whole response.
func (s *crowdedServer) stall(request string) {
	dialer := net.Dialer{Control: func(_, _ string, c syscall.RawConn) error {
		return c.Control(func(fd uintptr) {
			_ = syscall.SetsockoptInt(int(fd), syscall.SOL_SOCKET, syscall.SO_RCVBUF, 4<<10) // without them, the test is only weaker
			_ = syscall.SetsockoptInt(int(fd), syscall.IPPROTO_TCP, syscall.TCP_MAXSEG, 1<<10)
		})
	}}
	conn, err := dialer.Dial("tcp", s.Listen)
	if err == nil {
		s.t.Cleanup(func() { _ = conn.Close() })
		_, err = io.WriteString(conn, request)
	}
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *crowdedServer) stallOn(path string) {
	s.stall("GET " + path + " HTTP/1.1\r\nHost: " + s.Listen + "\r\n\r\n")
}

func (s *crowdedServer) stallOnLayers(scale int) {
	var paths []string
	for i := range uint64(200 * scale) {
		layer := s.origin.PutBlob("slow/app", origintest.Synthetic(1000+i, 3<<19))
		paths = append(paths, "/v2/slow/app/blobs/"+layer.Digest().String())
	}
	for _, path := range paths {
		s.stallOn(path)
	}
}

func (s *crowdedServer) stallOnManifests(scale int) {
	clients, size := 30, content.MaxManifest-1000
	if scale > 1 {
		clients, size = 200*scale, 512<<10
	}
	padding := strings.Repeat("x", size)
	for i := range clients {
		s.origin.PutManifest("slow/app", fmt.Sprint(i), origintest.OCIManifest, manifestWith(fmt.Sprint(i, padding)))
	}
	for i := range clients {
		s.stallOn(fmt.Sprint("/v2/slow/app/manifests/", i))
	}
}

func manifestWith(annotation string) *origintest.Content {
	const format = `{"schemaVersion":2,"mediaType":%q,"config":{"mediaType":"application/vnd.oci.empty.v1+json","digest":%q,"size":2},` +
		`"layers":[],"annotations":{"note":"%s"}}`
	return origintest.Bytes(fmt.Appendf(nil, format, origintest.OCIManifest, content.Sum([]byte("{}")).String(), annotation))
}

// stallOnTagLists has half of the clients request one list of 100,000 tags, whole or a page of it, and the others different lists.
func (s *crowdedServer) stallOnTagLists(scale int) {
	tags := make([]string, 100_000)
	for i := range tags {
		tags[i] = fmt.Sprintf("build-%014d", i)
	}
	list, err := json.Marshal(content.TagList{Tags: tags})
	if err != nil {
		s.t.Fatal(err)
	}
	clients := 40
	if scale > 1 {
		clients = 200 * scale
	}
	s.origin.When(origintest.Tags).Body("application/json", list)
	for i := range clients {
		s.origin.PutManifest(fmt.Sprint("slow/app", i), "1", origintest.OCIManifest, manifestWith(""))
	}
	s.get("/v2/slow/app0/tags/list?n=100")
	for i := range clients / 4 {
		s.stallOn("/v2/slow/app0/tags/list")
		s.stallOn("/v2/slow/app0/tags/list?n=100")
		s.stallOn(fmt.Sprint("/v2/slow/app", 2*i, "/tags/list"))
		s.stallOn(fmt.Sprint("/v2/slow/app", 2*i+1, "/tags/list"))
	}
}

func (s *crowdedServer) stallOnUploads(scale int) {
	const head = "POST /v2/apps.test/app/blobs/uploads/?digest=%s HTTP/1.1\r\nHost: %s\r\nContent-Length: 1000000\r\n\r\n"
	clients := 200 * scale
	for i := range clients {
		s.stall(fmt.Sprintf(head, content.Sum(fmt.Append(nil, i)), s.Listen) + strings.Repeat("x", 100))
	}
	if err := s.Await(s.t.Context(), "all uploads have begun", func() bool {
		begun, _ := filepath.Glob(filepath.Join(s.Data, "store", "uploads", "*.state")) // the pattern is valid
		return len(begun) == clients
	}); err != nil {
		s.t.Fatal(err)
	}
}

// pullLayers pulls the image of round 0 again, and a new one.
func (s *crowdedServer) pullLayers(round int) {
	s.t.Helper()
	for _, seed := range []int{0, round} {
		size := int64(100 << 10)
		if seed > 0 {
			size = 1 << 20
		}
		spec := origintest.Spec{Seed: uint64(seed), Layers: []origintest.Layer{{Size: size, Form: origintest.Raw}}}
		image := s.origin.PutImage("quick/app", fmt.Sprint(seed), spec)
		began := time.Now()
		s.get(fmt.Sprint("/v2/quick/app/manifests/", seed))
		for _, blob := range image.Blobs {
			if got := s.get("/v2/quick/app/blobs/" + blob.Digest.String()); !blob.Digest.Names(got) {
				s.t.Fatalf("got %d bytes that are not %s", len(got), blob.Digest)
			}
		}
		s.t.Logf("round %d: image %d took %v", round, seed, time.Since(began).Round(time.Millisecond))
	}
	time.Sleep(500 * time.Millisecond) // spreads the rounds over the time that the crowd needs
}

func (s *crowdedServer) get(path string) []byte {
	s.t.Helper()
	resp, err := http.Get("http://" + s.Listen + path)
	if err != nil {
		s.t.Fatal(err)
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode != http.StatusOK {
		s.t.Fatalf("%s: %s %.300q (%v), want it served despite the stalled clients", path, resp.Status, body, err)
	}
	return body
}

// peakMemory leaves out the pages of the binary, which the kernel can drop.
func (s *crowdedServer) peakMemory() int64 {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", s.Process.Process.Pid))
	field := func(name string) int64 {
		found := regexp.MustCompile(name + `:\s+(\d+) kB`).FindSubmatch(status)
		if found == nil {
			s.t.Fatalf("the server has ended: %v", err)
		}
		kib, _ := strconv.ParseInt(string(found[1]), 10, 64) // the pattern has only digits
		return kib << 10
	}
	return field("VmHWM") - field("RssFile") - field("RssShmem")
}
