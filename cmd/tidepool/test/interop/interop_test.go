// Package interop runs tidepool with the real programs that the manual gives recipes for, configured from those recipes. Each test has a
// network of its own, so the recipes' ports are free. bash .ci/run interop installs the programs and runs the tests.
package interop

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/google/go-containerregistry/pkg/crane"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/test/programtest"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

const (
	repoRoot = "../../../../"
	listen   = "127.0.0.1:5000"
	password = "a password of this test"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// inNetwork reports whether the test is to continue, which it does in a network of its own.
func inNetwork(t *testing.T, programs ...string) bool {
	if os.Getenv("TIDEPOOL_INTEROP") == "" {
		t.Skip("it needs other programs: run bash .ci/run build interop")
	}
	return testenv.InNetwork(t, programs...)
}

func read(t *testing.T, file string) string {
	t.Helper()
	text, err := os.ReadFile(file)
	must(t, err)
	return string(text)
}

// write creates a file in a new directory, and returns its path.
func write(t *testing.T, name, text string) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), name)
	must(t, os.WriteFile(file, []byte(text), 0o600))
	return file
}

var code = regexp.MustCompile("(?s)```[a-z]*\n(.*?)```|`([^`]+)`")

// recipe returns the first block or span of code in a page of the manual that contains a text.
func recipe(t *testing.T, page, text string) string {
	t.Helper()
	for _, match := range code.FindAllStringSubmatch(read(t, repoRoot+"docs/"+page), -1) {
		if found := match[1] + match[2]; strings.Contains(found, text) {
			return found
		}
	}
	t.Fatalf("docs/%s has no code with %q", page, text)
	return ""
}

// command returns a command that finds none of this host's configuration, and has a directory of its own.
func command(t *testing.T, name string, args ...string) *exec.Cmd {
	cmd := exec.Command(name, args...)
	cmd.Dir = t.TempDir()
	cmd.Env = programtest.Environment(cmd.Dir)
	return cmd
}

// start runs a server until the test ends, and waits until it accepts connections.
func start(t *testing.T, cmd *exec.Cmd, network, address string) *programtest.Process {
	t.Helper()
	p := programtest.Run(t, cmd)
	t.Cleanup(p.Kill) // some take long to stop
	must(t, p.Await(t.Context(), "it listens at "+address, func() bool {
		c, err := net.Dial(network, address)
		return err == nil && c.Close() == nil
	}))
	return p
}

func run(t *testing.T, cmd *exec.Cmd) string {
	t.Helper()
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", cmd, err, out)
	}
	return string(out)
}

func startTidepool(t *testing.T, config string, env ...string) *programtest.Server {
	t.Helper()
	s := &programtest.Server{Dir: t.TempDir(), Listen: listen, Config: config, Env: env, Flags: []string{"--disk", "1GiB"}}
	must(t, s.Start(t.Context()))
	t.Cleanup(func() {
		s.Kill()
		if t.Failed() {
			t.Logf("tidepool said:\n%s", programtest.Tail(s.Log))
		}
	})
	return s
}

// setup returns a tidepool setup command.
func setup(t *testing.T, args ...string) *exec.Cmd {
	binary, err := programtest.Binary()
	must(t, err)
	return command(t, binary, append([]string{"setup"}, args...)...)
}

// certificate has the files of a certificate and its CA.
type certificate struct {
	ca, cert, key string
	transport     *http.Transport // trusts it, and finds registry.corp
}

func newCertificate(t *testing.T) certificate {
	return newCertificateFor(t, "registry.corp", "localhost", "127.0.0.1")
}

func newCertificateFor(t *testing.T, hosts ...string) certificate {
	ca, err := origintest.NewCA()
	must(t, err)
	pair, err := ca.Issue(time.Now().Add(24*time.Hour), hosts...)
	must(t, err)
	key, err := x509.MarshalPKCS8PrivateKey(pair.PrivateKey)
	must(t, err)
	transport := &http.Transport{
		TLSClientConfig: &tls.Config{RootCAs: ca.Pool()},
		DialContext: func(ctx context.Context, network, address string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, network, strings.Replace(address, "registry.corp", "127.0.0.1", 1))
		},
	}
	t.Cleanup(transport.CloseIdleConnections)
	return certificate{
		ca:        write(t, "ca.pem", string(ca.PEM())),
		cert:      write(t, "cert.pem", string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: pair.Certificate[0]}))),
		key:       write(t, "key.pem", string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key}))),
		transport: transport,
	}
}

// request makes a request as a user, or anonymously if that is "". It returns the response and its body.
func request(t *testing.T, transport http.RoundTripper, method, url, user, body string) (*http.Response, string) {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), method, url, strings.NewReader(body))
	must(t, err)
	req.Header.Set("Content-Type", "application/json")
	if name, secret, _ := strings.Cut(user, ":"); name != "" {
		req.SetBasicAuth(name, secret)
	}
	res, err := (&http.Client{Transport: transport, Timeout: programtest.Patience}).Do(req)
	must(t, err)
	defer res.Body.Close()
	text, err := io.ReadAll(res.Body)
	must(t, err)
	return res, string(text)
}

// pull downloads a whole image, whose digests crane verifies.
func pull(t *testing.T, name string, options ...crane.Option) {
	t.Helper()
	image, err := crane.Pull(name, options...)
	must(t, err)
	must(t, crane.SaveOCI(image, t.TempDir()))
}

func TestManualNamesThePinnedVersions(t *testing.T) {
	pins := regexp.MustCompile(`(?m)^interop=\((.*)\)`).FindStringSubmatch(read(t, repoRoot+".ci/steps"))
	containerd := regexp.MustCompile(`containerd/v2 v(\S+)`).FindStringSubmatch(read(t, repoRoot+"cmd/tidepool/test/containerd/go.mod"))
	if pins == nil || containerd == nil {
		t.Fatal("want the array interop in .ci/steps, and containerd in the go.mod of test/containerd")
	}
	_, table, _ := strings.Cut(strings.ToLower(read(t, repoRoot+"docs/reference/compatibility.md")), "## tested software")
	for pin := range strings.FieldsSeq(pins[1] + " containerd=" + containerd[1]) {
		if want := strings.Replace(pin, "=", " ", 1); !strings.Contains(table, want) {
			t.Errorf("want %q in the table of tested software in docs/reference/compatibility.md", want)
		}
	}
}
