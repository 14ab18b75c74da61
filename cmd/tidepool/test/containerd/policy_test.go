package containerd

import (
	"bytes"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/base/retry"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/test/programtest"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// containerd's library does not enforce its destination policy, so these tests run ctr, whose fetch-blob needs no daemon.

// Addresses in the test's own network namespace, in three of the policy's classes.
const loopback, private, carrierNAT, storeAddress = "127.0.0.1", "10.77.0.1", "100.64.0.1", "100.64.0.2"

// withPolicy reports whether the test is in its own network, with these addresses and a ctr that enforces the policy.
func withPolicy(t *testing.T) bool {
	t.Helper()
	if help, _ := exec.Command("ctr", "content", "fetch-blob", "--help").Output(); !bytes.Contains(help, []byte("destination-policy")) {
		testenv.Lacks(t, "no ctr with a destination policy is on the PATH: run bash .ci/run build containerdtest")
	}
	if !testenv.InNetwork(t) {
		return false
	}
	for _, address := range []string{private, carrierNAT, storeAddress} {
		testenv.Arrange(t, "ip", "address", "add", address+"/32", "dev", "lo")
	}
	return true
}

// fetchBlob has ctr download and verify a blob of apps.corp/app from a server.
func fetchBlob(t *testing.T, server string, blob content.Digest, flags ...string) error {
	t.Helper()
	dir := t.TempDir()
	must(t, os.Mkdir(filepath.Join(dir, "apps.corp"), 0o700))
	must(t, os.WriteFile(filepath.Join(dir, "apps.corp", "hosts.toml"), fmt.Appendf(nil, "server = %q\nskip_verify = true\n", server), 0o600))
	cmd := exec.CommandContext(t.Context(), "ctr", "content", "fetch-blob", "--hosts-dir", dir)
	cmd.Args = append(append(cmd.Args, flags...), "apps.corp/app:1", blob.String())
	var stderr strings.Builder
	cmd.Stderr, cmd.Env = &stderr, programtest.Environment(dir)
	if out, err := cmd.Output(); err != nil || content.Sum(out) != blob {
		return fmt.Errorf("got %d bytes, %v: %s", len(out), err, &stderr)
	}
	return nil
}

func (p *tidepool) url(scheme, host string) string {
	_, port, _ := net.SplitHostPort(p.Listen)
	return scheme + "://" + net.JoinHostPort(host, port)
}

// serveEverywhere starts a server with a configuration on all addresses.
func serveEverywhere(t *testing.T, config string, flags ...string) *tidepool {
	t.Helper()
	address, err := origintest.FreeAddress()
	must(t, err)
	_, port, _ := net.SplitHostPort(address)
	file := filepath.Join(t.TempDir(), "config.yaml")
	must(t, os.WriteFile(file, []byte(strings.ReplaceAll(config, "PORT", port)), 0o600))
	p := serve(t, append(flags, "--listen", "0.0.0.0:"+port, "--hosted", "apps.corp", "--config", file)...)
	p.Listen = address
	return p
}

func TestLayersArriveUnderTheDestinationPolicy(t *testing.T) {
	if !withPolicy(t) {
		return
	}
	const store = storeAddress + ":7070"
	dir := startObjectStore(t, store)
	for range (retry.Backoff{First: 10 * time.Millisecond, Longest: time.Second}).TriesFor(t.Context(), programtest.Patience) {
		if conn, err := net.Dial("tcp", store); err == nil {
			must(t, conn.Close())
			break
		}
	}
	config := fmt.Sprintf("access: {open: true}\nbucket: {url: s3://images, endpoint: 'http://%s', access_key: tidepool, secret_key_file: %q, "+
		"direct_clients: [0.0.0.0/0]}", store, filepath.Join(dir, "secret"))
	image := origintest.Build(origintest.Spec{Layers: []origintest.Layer{{Size: 33 << 20, Form: origintest.Raw}}})
	layer := image.Variants[0].Layers[0].Digest
	must(t, image.Push(t.Context(), serveEverywhere(t, config).url("http", loopback), "apps.corp/app", "1"))

	t.Run("ctr enforces the policy", func(t *testing.T) {
		other := httptest.NewServer(http.RedirectHandler("http://"+store, http.StatusTemporaryRedirect))
		defer other.Close()
		if err := fetchBlob(t, other.URL, layer); err == nil || !strings.Contains(err.Error(), "class not permitted") {
			t.Errorf("got %v, want a denial", err)
		}
	})
	cert, key := filepath.Join(dir, "cert.pem"), filepath.Join(dir, "key.pem")
	testenv.Arrange(t, "openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", "/CN=tidepool",
		"-addext", "subjectAltName=IP:"+carrierNAT, "-out", cert, "-keyout", key)
	for _, c := range []struct {
		name, scheme, host string
		flags              []string
		isRedirected       bool
	}{
		{"same class", "http", carrierNAT, nil, true},
		{"from loopback", "http", loopback, nil, false},
		{"from a private address", "http", private, nil, false},
		{"from TLS", "https", carrierNAT, []string{"--tls-cert", cert, "--tls-key", key}, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			p := serveEverywhere(t, config, c.flags...)
			must(t, fetchBlob(t, p.url(c.scheme, c.host), layer))
			if c.isRedirected {
				url := p.url(c.scheme, c.host) + "/v2/apps.corp/app/blobs/" + layer.String()
				req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, url, nil)
				must(t, err)
				res, err := http.DefaultTransport.RoundTrip(req)
				must(t, err)
				defer res.Body.Close()
				if res.StatusCode != http.StatusTemporaryRedirect {
					t.Errorf("got %s, want a redirect, since the layer has not passed through the server", res.Status)
				}
			}
		})
	}
}

func TestLoginsWorkUnderTheDestinationPolicy(t *testing.T) {
	if !withPolicy(t) {
		return
	}
	users := filepath.Join(t.TempDir(), "users")
	binary, err := programtest.Binary()
	must(t, err)
	passwd := exec.Command(binary, "passwd", "ann", "--htpasswd", users)
	passwd.Stdin, passwd.Env = strings.NewReader("secret-of-ann\n"), programtest.Environment(t.TempDir())
	if out, err := passwd.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	const config = `access: {url: "http://%s:PORT", htpasswd: %q, rules: [{who: "user:ann", may: pull}, {who: anyone, may: push}]}`
	p := serveEverywhere(t, fmt.Sprintf(config, private, users))
	blob := []byte("a layer")
	res, err := http.Post(p.url("http", loopback)+"/v2/apps.corp/app/blobs/uploads/?digest="+content.Sum(blob).String(), "application/octet-stream",
		bytes.NewReader(blob))
	must(t, err)
	must(t, res.Body.Close())
	for _, host := range []string{loopback, "localhost", carrierNAT, private} {
		if err := fetchBlob(t, p.url("http", host), content.Sum(blob), "--user", "ann:secret-of-ann"); err != nil {
			t.Errorf("at %s: %v", host, err)
		}
		if err := fetchBlob(t, p.url("http", host), content.Sum(blob)); err == nil {
			t.Errorf("at %s: got the blob without credentials", host)
		}
	}
}
