package scenario

import (
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// The tests in this file need a network of their own, whose packets they lose and whose ports they take away.

// ends are the ports from which there are connections to a port of this network.
func ends(t *testing.T, to string) (ports []string) {
	t.Helper()
	table, err := os.ReadFile("/proc/self/net/tcp")
	if err != nil {
		t.Fatal(err)
	}
	n, err := strconv.Atoi(to)
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(table)) {
		f := strings.Fields(line)
		const established = "01"
		if len(f) < 4 || f[3] != established || !strings.HasSuffix(f[2], fmt.Sprintf(":%04X", n)) {
			continue
		}
		_, port, _ := strings.Cut(f[1], ":")
		p, err := strconv.ParseUint(port, 16, 16)
		if err != nil {
			t.Fatal(err)
		}
		ports = append(ports, strconv.FormatUint(p, 10))
	}
	return ports
}

// lose drops every packet of the connections that there are to a port, in both directions; new ones get through, as
// where another machine has taken the address of one without power.
func lose(t *testing.T, to string) {
	t.Helper()
	ports := ends(t, to)
	if len(ports) == 0 {
		t.Fatalf("there is no connection to %s", to)
	}
	for _, p := range ports {
		testenv.Arrange(t, "iptables", "-A", "INPUT", "-p", "tcp", "--sport", p, "--dport", to, "-j", "DROP")
		testenv.Arrange(t, "iptables", "-A", "INPUT", "-p", "tcp", "--sport", to, "--dport", p, "-j", "DROP")
	}
}

func portOf(t *testing.T, url string) string {
	t.Helper()
	_, port, err := net.SplitHostPort(strings.TrimPrefix(url, "http://"))
	if err != nil {
		t.Fatal(err)
	}
	return port
}

// TestHalfOpenConnections has a registry whose machine loses its power in the middle of a blob, and while connections
// to it are idle. The rest of the blob must come over a new connection, and the idle connections must be closed.
func TestHalfOpenConnections(t *testing.T) {
	testenv.NeedsLong(t)
	if !testenv.InNetwork(t, "iptables") {
		return
	}
	o := origintest.New()
	img := o.PutImage(repo, "latest", origintest.Spec{})
	blob := o.PutBlob(repo, origintest.Synthetic(1, 2<<20))
	registry := origintest.Serve(t, o)
	w := fill(t, plan{registries: map[string]string{"docker.io": registry.URL}})
	w.pulls("latest", img) // and leaves connections behind
	hold := o.When(origintest.Blob, origintest.GET).Once().StallAt(1 << 20)
	got := make(chan answered, 1)
	go func() { got <- w.get(blobPath(blob.Digest())) }()
	<-hold.Reached()
	lose(t, portOf(t, registry.URL))
	lost := ends(t, portOf(t, registry.URL))
	began := time.Now()
	a := <-got
	a.brings(t, blob)
	if took := time.Since(began); took > 25*time.Second || o.Sent(blob.Digest()).Repeated() > 1<<20 {
		t.Errorf("took %v, %d bytes came twice", took, o.Sent(blob.Digest()).Repeated())
	}
	for still := len(lost); still > 0; { // a minute at most: the connections are pooled for no longer
		still = 0
		open := " " + strings.Join(ends(t, portOf(t, registry.URL)), " ") + " "
		for _, port := range lost {
			if strings.Contains(open, " "+port+" ") {
				still++
			}
		}
		if took := time.Since(began); still > 0 && took > 45*time.Second {
			t.Fatalf("%d of %d dead connections are still open after %v", still, len(lost), took)
		}
		time.Sleep(100 * time.Millisecond) // the kernel tells nobody
	}
}

// TestPortsExhausted has 60 downloads and 40 local ports for connections, which are more than stay open for later
// requests. A request without a port waits for one, or its error says what is missing. The registry must not count as down,
// and connections must be reused.
func TestPortsExhausted(t *testing.T) {
	if !testenv.InNetwork(t) {
		return
	}
	o := origintest.New()
	img := o.PutImage(repo, "latest", origintest.Spec{})
	blobs := make([]*origintest.Content, 60)
	for i := range blobs {
		blobs[i] = o.PutBlob(repo, origintest.Synthetic(uint64(i), blobSize))
	}
	w := fill(t, plan{registries: map[string]string{"docker.io": origintest.Serve(t, o).URL}})
	// The ports are outside the default range, so that none of them is taken by a listener of this test.
	if err := os.WriteFile("/proc/sys/net/ipv4/ip_local_port_range", []byte("62000 62039"), 0); err != nil {
		testenv.Lacks(t, "the ports of a network cannot be taken away here: %v", err)
	}
	hold := o.When(origintest.Blob, origintest.GET).StallAt(1000)
	done := make(chan struct{})
	go func() {
		defer close(done)
		crowd(len(blobs), func(i int) { w.from(i).get(blobPath(blobs[i].Digest())).brings(t, blobs[i]) })
	}()
	if err := o.Await(t.Context(), 40, origintest.Blob, origintest.GET); err != nil {
		t.Fatal(err)
	}
	a := w.from(len(blobs)).get(manifestPath("latest"))
	a.refuses(t, http.StatusBadGateway, "UNAVAILABLE")
	if a.took > 20*time.Second || !strings.Contains(string(a.body), "no free port") {
		t.Errorf("after %v: %s", a.took, a.body)
	}
	if up := w.registries().Stats()[0].Endpoints[0]; !up.Up {
		t.Errorf("the registry is held to be down: %+v", up)
	}
	hold.Release()
	<-done
	for began := time.Now(); ; { // a port can be used again some seconds after its connection
		err := w.from(len(blobs)).pull("latest", img)
		if err == nil {
			break
		}
		if time.Since(began) > time.Minute {
			t.Fatal(err)
		}
	}
	if n := o.OpenConns(); n > 40 {
		t.Errorf("%d connections from 40 ports", n)
	}
}

// from is w as seen by a client with an address, and so with ports, of its own.
func (w *pool) from(i int) *pool {
	dialer := &net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 1, byte(i+1))}, Control: portLate}
	one := *w
	one.client = &http.Client{Transport: &http.Transport{DialContext: dialer.DialContext}}
	w.t.Cleanup(one.client.CloseIdleConnections)
	return &one
}

// portLate has the kernel choose a client's port when it connects: chosen before, it would be taken for all others too.
func portLate(_, _ string, socket syscall.RawConn) (err error) {
	e := socket.Control(func(fd uintptr) {
		err = unix.SetsockoptInt(int(fd), unix.IPPROTO_IP, unix.IP_BIND_ADDRESS_NO_PORT, 1)
	})
	return errors.Join(err, e)
}

// TestLossyAndNarrowLine pulls over a network that loses one packet in twenty and has a megabit per second. The pull
// takes long, but must be complete.
func TestLossyAndNarrowLine(t *testing.T) {
	if !testenv.InNetwork(t, "iptables", "tc") {
		return
	}
	o := origintest.New()
	img := o.PutImage(repo, "latest", origintest.Spec{})
	blob := o.PutBlob(repo, origintest.Synthetic(1, blobSize))
	registry := origintest.Serve(t, o)
	w := fill(t, plan{registries: map[string]string{"docker.io": registry.URL}})
	testenv.Arrange(t, "ip", "link", "set", "lo", "mtu", "1500")
	testenv.Arrange(t, "iptables", "-A", "INPUT", "-p", "tcp", "--sport", portOf(t, registry.URL),
		"-m", "statistic", "--mode", "random", "--probability", "0.05", "-j", "DROP")
	testenv.Arrange(t, "tc", "qdisc", "add", "dev", "lo", "root", "tbf", "rate", "1mbit", "burst", "5kb", "latency", "200ms")
	w.pulls("latest", img)
	w.get(blobPath(blob.Digest())).brings(t, blob)
	if n := o.Sent(blob.Digest()).Repeated(); n > 0 {
		t.Errorf("%d bytes were asked for twice", n)
	}
}
