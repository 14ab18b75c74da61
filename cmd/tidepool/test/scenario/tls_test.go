package scenario

import (
	"bufio"
	"bytes"
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// secure is a tidepool before o that clients come to by TLS, over loopback.
func secure(t *testing.T, o *origintest.Origin) (*clientAuth, *pool) {
	t.Helper()
	d := newClientAuth(t)
	p := plan{registries: map[string]string{"docker.io": origintest.Serve(t, o).URL}}
	d.open(&p)
	return d, fill(t, p)
}

// speak has w's client come in by HTTP/2, or by HTTP/1.1.
func (d *clientAuth) speak(w *pool, proto string) {
	w.client = w.newClient()
	useHTTP2(w.client.Transport.(*http.Transport), proto == "HTTP/2.0")
}

// useHTTP2 has a client offer one protocol only, because a server takes HTTP/1.1 if it can.
func useHTTP2(t *http.Transport, only bool) {
	t.Protocols = new(http.Protocols)
	t.Protocols.SetHTTP1(!only)
	t.Protocols.SetHTTP2(only)
}

// TestHTTP1Preferred checks which protocol clients get that offer both, as most do: with HTTP/2, they could not show why they were refused.
func TestHTTP1Preferred(t *testing.T) {
	d, w := secure(t, origintest.New())
	w.client.Transport.(*http.Transport).ForceAttemptHTTP2 = true
	defer w.client.CloseIdleConnections()
	res, err := w.ask(t.Context(), http.MethodGet, "/v2/unknown.test/app/manifests/1")
	if err != nil {
		t.Fatal(err)
	}
	_ = res.Body.Close()
	if res.ProtoMajor != 1 || !strings.Contains(res.Status, "not an upstream") {
		t.Errorf("%s %s", res.Proto, res.Status)
	}
	d.speak(w, "HTTP/2.0")
	defer w.client.CloseIdleConnections()
	if res, err = w.ask(t.Context(), http.MethodGet, "/v2/"); err != nil || res.ProtoMajor != 2 {
		t.Fatal(res, err)
	}
	_ = res.Body.Close()
}

// TestPullsOverTLS checks that pulls over TLS work by HTTP/2 and HTTP/1.1 as they do without TLS, also of ranges. A
// response with wrong bytes must not look complete, and requests without TLS are refused.
func TestPullsOverTLS(t *testing.T) {
	testenv.Slow(t)
	for _, proto := range []string{"HTTP/2.0", "HTTP/1.1"} {
		t.Run(proto, func(t *testing.T) {
			o := origintest.New()
			img := o.PutImage(repo, "latest", origintest.Spec{Layers: []origintest.Layer{{Size: 3 << 20, Form: origintest.Raw}, {Size: 1 << 20, Form: origintest.Raw}}})
			d, w := secure(t, o)
			d.speak(w, proto)
			defer w.client.CloseIdleConnections()
			for _, when := range []string{"cold", "warm"} {
				w.pulls("latest", img)
				res, err := w.ask(t.Context(), http.MethodGet, blobPath(img.Blobs[1].Digest), "Range", "bytes=100-99999")
				if err != nil {
					t.Fatal(err)
				}
				part, err := io.ReadAll(res.Body)
				_ = res.Body.Close()
				if err != nil || res.Proto != proto || !bytes.Equal(part, img.Blobs[1].Content.Bytes()[100:100000]) {
					t.Errorf("%s: %s, %d bytes, %v", when, res.Proto, len(part), err)
				}
			}
			bad := o.PutImage(repo, "bad", origintest.Spec{Seed: 9, Layers: []origintest.Layer{{Size: 2 << 20, Form: origintest.Raw}}})
			o.When(origintest.Blob).Flip(1 << 20)
			if a := w.get(blobPath(bad.Blobs[1].Digest)); a.err == nil && a.status == http.StatusOK {
				t.Errorf("a wrong blob ended as if it were whole: %v", a)
			}
			o.Heal()
			if a := w.get(strings.Replace(w.url, "https", "http", 1) + "/v2/"); a.status != http.StatusBadRequest {
				t.Errorf("plain http: %v", a)
			}
			if err := w.hook.Serves(t.Context()); err != nil {
				t.Errorf("the watchdog: %v", err)
			}
			w.keepsOnlyTruth()
		})
	}
}

// TestStuckOverTLS has clients that do not finish the TLS handshake, or do not read their HTTP/2 responses. They must
// delay neither other clients nor the end of the server.
func TestStuckOverTLS(t *testing.T) {
	testenv.Slow(t)
	t.Parallel() // it waits for the handshake timeout
	o := origintest.New()
	img := o.PutImage(repo, "latest", origintest.Spec{Layers: []origintest.Layer{{Size: 8 << 20, Form: origintest.Raw}}})
	d, w := secure(t, o)
	silent, err := net.Dial("tcp", w.Addr.String())
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()
	d.speak(w, "HTTP/2.0")
	var unread []*http.Response
	for range 8 {
		res, err := w.ask(t.Context(), http.MethodGet, blobPath(img.Blobs[1].Digest))
		if err != nil {
			t.Fatal(err)
		}
		unread = append(unread, res)
	}
	own := w.client
	d.speak(w, "HTTP/2.0")
	w.pulls("latest", img)
	w.client.CloseIdleConnections()
	if _, err := bufio.NewReader(silent).ReadByte(); err == nil {
		t.Error("who shakes no hands is answered")
	} // within headerTimeout
	w.client = own
	for _, res := range unread {
		_ = res.Body.Close()
	}
}

// TestCertificateReplacedWhilePulling checks that running pulls continue while the certificate is replaced, and that
// new connections get the new one.
func TestCertificateReplacedWhilePulling(t *testing.T) {
	o := origintest.New()
	img := o.PutImage(repo, "latest", origintest.Spec{Layers: []origintest.Layer{{Size: 4 << 20, Form: origintest.Raw}}})
	d, w := secure(t, o)
	d.speak(w, "HTTP/2.0")
	w.pulls("latest", img)
	res, err := w.ask(t.Context(), http.MethodGet, blobPath(img.Blobs[1].Digest))
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	d.renew(time.Now().Add(time.Hour), "127.0.0.1", "renewed")
	conn, err := tls.Dial("tcp", w.Addr.String(), d.trust)
	if err != nil {
		t.Fatal(err)
	}
	if names := conn.ConnectionState().PeerCertificates[0].DNSNames; len(names) != 1 || names[0] != "renewed" {
		t.Errorf("the certificate of %v is shown", names)
	}
	_ = conn.Close()
	body, err := io.ReadAll(res.Body)
	if err != nil || !bytes.Equal(body, img.Blobs[1].Content.Bytes()) {
		t.Errorf("%d bytes, %v", len(body), err)
	}
}

// TestUploadByHTTP2 asks for the state of an upload: that answer has no body, and by HTTP/2 an empty one would break it off.
func TestUploadByHTTP2(t *testing.T) {
	d := newClientAuth(t)
	p := plan{flags: map[string][]string{"hosted": {apps}, "default-upstream": {apps}}}
	d.open(&p)
	p.file = strings.Replace(p.file, "access: {", "access: {open: true, ", 1)
	w := fill(t, p)
	d.speak(w, "HTTP/2.0")
	defer w.client.CloseIdleConnections()
	at := w.begin("a")
	w.get(at).is(t, http.StatusNoContent)
	w.send("DELETE", at, nil).is(t, http.StatusNoContent)
}
