package interop

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/google/go-containerregistry/pkg/authn"
	"github.com/google/go-containerregistry/pkg/crane"
	"github.com/google/go-containerregistry/pkg/v1/random"
	"golang.org/x/crypto/bcrypt"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/test/programtest"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// downloads is more than connections_per_client allows by default.
const downloads = 600

func TestBehindNginx(t *testing.T) {
	if !inNetwork(t, "nginx") {
		return
	}
	c := newCertificate(t)
	dir := t.TempDir()
	conf := fmt.Sprintf(`daemon off; user root; pid %[1]s/pid; error_log stderr; worker_rlimit_nofile 8192;
events { %[2]s; }
http {
	access_log off;
	client_body_temp_path %[1]s; proxy_temp_path %[1]s; fastcgi_temp_path %[1]s; uwsgi_temp_path %[1]s; scgi_temp_path %[1]s;
	server { listen 443 ssl; ssl_certificate %[3]s; ssl_certificate_key %[4]s; %[5]s }
}`, dir, recipe(t, "tls.md", "worker_connections"), c.cert, c.key, recipe(t, "tls.md", "proxy_pass"))
	checkProxy(t, c, command(t, "nginx", "-e", "stderr", "-c", write(t, "nginx.conf", conf)), "")
}

func TestBehindTraefik(t *testing.T) {
	if !inNetwork(t, "traefik") {
		return
	}
	c := newCertificate(t)
	routes := fmt.Sprintf(`http:
  routers: {tidepool: {rule: "Host(\"registry.corp\")", service: tidepool, tls: {}}}
  services: {tidepool: {loadBalancer: {servers: [{url: "http://%s"}]}}}
tls: {certificates: [{certFile: %s, keyFile: %s}]}
`, listen, c.cert, c.key)
	checkProxy(t, c, command(t, "traefik", "--global.checkNewVersion=false", "--entrypoints.websecure.address=:443",
		recipe(t, "tls.md", "respondingTimeouts"), "--providers.file.filename="+write(t, "routes.yaml", routes)), "")
}

func caddy(t *testing.T, c certificate, directive string) *exec.Cmd {
	conf := fmt.Sprintf("{\nadmin off\n}\nregistry.corp {\ntls %s %s\n%s\n}\n", c.cert, c.key, directive)
	cmd := command(t, "caddy", "run", "--config", write(t, "Caddyfile", conf))
	cmd.Env = append(cmd.Env, "SSL_CERT_FILE="+c.ca)
	return cmd
}

func TestBehindCaddy(t *testing.T) {
	if !inNetwork(t, "caddy") {
		return
	}
	c := newCertificate(t)
	checkProxy(t, c, caddy(t, c, recipe(t, "tls.md", "reverse_proxy")), "")
}

// Caddy replaces the Host header if it connects with TLS.
func TestBehindCaddyWithTLSOnBothSides(t *testing.T) {
	if !inNetwork(t, "caddy") {
		return
	}
	c := newCertificate(t)
	directive := strings.Replace(recipe(t, "tls.md", "reverse_proxy"), listen, "https://"+listen, 1)
	checkProxy(t, c, caddy(t, c, directive), fmt.Sprintf("tls_cert: %s, tls_key: %s, ", c.cert, c.key))
}

func TestBehindHAProxy(t *testing.T) {
	if !inNetwork(t, "haproxy") {
		return
	}
	c := newCertificate(t)
	checkProxy(t, c, haproxy(t, c, ""), "")
}

// A member that has begun to stop gets no more requests, although it still answers them.
func TestHAProxyDrainsAMember(t *testing.T) {
	if !inNetwork(t, "haproxy") {
		return
	}
	c := newCertificate(t)
	stopping := startTidepool(t, strings.Replace(recipe(t, "tls.md", "shutdown_delay"), "5s", "10m", 1))
	other := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.Header().Set("Server", "other") }))
	t.Cleanup(other.Close)
	p := start(t, haproxy(t, c, "    server other "+other.Listener.Addr().String()+" backup\n"), "tcp", "127.0.0.1:443")
	isDrained := func() bool {
		res, _ := request(t, c.transport, http.MethodGet, "https://registry.corp/v2/", "", "")
		if res.StatusCode != http.StatusOK {
			t.Fatalf("got %s, want 200", res.Status)
		}
		return res.Header.Get("Server") == "other"
	}
	if isDrained() {
		t.Fatal("HAProxy avoids a member that is ready")
	}
	must(t, stopping.Process.Process.Signal(syscall.SIGTERM))
	must(t, p.Await(t.Context(), "HAProxy avoids the stopping member", isDrained))
	if !stopping.Running() {
		t.Error("HAProxy noticed only after the member had stopped")
	}
}

func haproxy(t *testing.T, c certificate, moreServers string) *exec.Cmd {
	conf := fmt.Sprintf(`global
    maxconn 2000
defaults
    timeout connect 30s
    timeout client 1m
frontend registry
    mode http
    bind :443 ssl crt %s
    default_backend tidepool
%s`, write(t, "both.pem", read(t, c.cert)+read(t, c.key)), recipe(t, "tls.md", "backend tidepool"))
	return command(t, "haproxy", "-db", "-f", write(t, "haproxy.cfg", conf+moreServers))
}

// checkProxy logs in, pushes, pulls, and downloads at the scale of a cluster through a proxy at https://registry.corp.
func checkProxy(t *testing.T, c certificate, proxy *exec.Cmd, moreAccess string) {
	origin := &tricklingOrigin{Origin: origintest.New(), released: make(chan struct{})}
	upstream := httptest.NewServer(origin)
	t.Cleanup(upstream.Close)
	hash, err := bcrypt.GenerateFromPassword([]byte(password), bcrypt.MinCost)
	must(t, err)
	moreAccess += "htpasswd: " + write(t, "users", "ann:"+string(hash)+"\n") + ", rules: [{who: 'user:ann', may: [pull, push]}, " +
		"{who: anyone, may: pull, on: 'docker.io/public/**'}], " // anonymous clients need the token endpoint
	startTidepool(t, strings.Replace(recipe(t, "tls.md", "trusted_proxies: 127"), "{", "{"+moreAccess, 1)+
		"\nupstreams: {apps.corp: {type: hosted}, docker.io: {endpoints: '"+upstream.URL+"'}}\n"+recipe(t, "tls.md", "shutdown_delay"))
	p := start(t, proxy, "tcp", "127.0.0.1:443")
	client := &http.Client{Transport: c.transport, Timeout: programtest.Patience}
	var challenge string
	must(t, p.Await(t.Context(), "the proxy passes requests on", func() bool {
		res, err := client.Get("https://registry.corp/v2/")
		if err != nil {
			return false
		}
		challenge = res.Header.Get("WWW-Authenticate")
		return res.Body.Close() == nil && challenge != ""
	}))
	if !strings.Contains(challenge, `realm="https://registry.corp/v2/token"`) {
		t.Fatalf("got the challenge %s, want the token endpoint at https://registry.corp", challenge)
	}

	options := []crane.Option{crane.WithTransport(c.transport), crane.WithAuth(&authn.Basic{Username: "ann", Password: password})}
	image, err := random.Image(4<<20, 2)
	must(t, err)
	must(t, crane.Push(image, "registry.corp/apps.corp/app:1", options...))
	pull(t, "registry.corp/apps.corp/app:1", options...)

	checkCrowd(t, client, origin)
}

// tricklingOrigin sends slowly until it is released. If it stalled instead, tidepool would get the rest with another request.
type tricklingOrigin struct {
	*origintest.Origin
	released chan struct{}
}

func (o *tricklingOrigin) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	o.Origin.ServeHTTP(tricklingWriter{w, o.released}, r)
}

type tricklingWriter struct {
	http.ResponseWriter
	released chan struct{}
}

func (w tricklingWriter) Write(p []byte) (int, error) {
	for part := range slices.Chunk(p, 4<<10) {
		if _, err := w.ResponseWriter.Write(part); err != nil {
			return 0, err
		}
		_ = http.NewResponseController(w.ResponseWriter).Flush() // the next write reports a failure
		select {
		case <-w.released:
		case <-time.After(500 * time.Millisecond):
		}
	}
	return len(p), nil
}

// checkCrowd has the origin delay a layer until every client has a response, so that all downloads are open at once.
func checkCrowd(t *testing.T, client *http.Client, origin *tricklingOrigin) {
	layer := origin.PutBlob("library/app", origintest.Synthetic(1, 1<<20))
	var login struct{ Token string }
	_, text := request(t, client.Transport, http.MethodGet, "https://registry.corp/v2/token?scope=repository:library/app:pull", "ann:"+password, "")
	must(t, json.Unmarshal([]byte(text), &login))
	var responded, done sync.WaitGroup
	download := func(starting chan struct{}) error {
		req, err := http.NewRequest(http.MethodGet, "https://registry.corp/v2/library/app/blobs/"+layer.Digest().String(), nil)
		var res *http.Response
		if err == nil {
			req.Header.Set("Authorization", "Bearer "+login.Token)
			res, err = client.Do(req)
		}
		<-starting
		responded.Done()
		if err != nil {
			return err
		}
		defer res.Body.Close()
		if res.StatusCode != http.StatusOK {
			return fmt.Errorf("the response is %s", res.Status)
		}
		return layer.Compare(res.Body, 0, -1)
	}
	failures := make(chan error, downloads)
	starting := make(chan struct{}, 32) // more handshakes at once would time out on a busy host
	responded.Add(downloads)
	for range downloads {
		starting <- struct{}{}
		done.Go(func() {
			if err := download(starting); err != nil {
				failures <- err
			}
		})
	}
	responded.Wait()
	close(origin.released)
	done.Wait()
	if n := len(failures); n > 0 {
		t.Errorf("%d of %d concurrent downloads failed, want none; the first: %v", n, downloads, <-failures)
	}
}
