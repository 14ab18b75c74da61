package plain_test

import (
	"bytes"
	"context"
	"crypto/tls"
	"io"
	"log"
	"net"
	"net/http"
	"testing"
	"time"
)

func TestHTTP2IsLeftToNetHTTP(t *testing.T) {
	addr, _ := serve(t, http.HandlerFunc(answers["/tls"]), true, true)
	transport := &http.Transport{TLSClientConfig: addr.tls, Protocols: new(http.Protocols)}
	transport.Protocols.SetHTTP2(true)
	defer transport.CloseIdleConnections()
	res, err := (&http.Client{Transport: transport}).Get("https://" + addr.address + "/tls")
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	if body, err := io.ReadAll(res.Body); res.ProtoMajor != 2 || string(body) != "true" {
		t.Errorf("got %q, %v over %s, want true over HTTP/2", body, err, res.Proto)
	}
}

func TestPlainHTTPOnTheTLSPortGetsTheAnswerOfNetHTTP(t *testing.T) {
	with, _ := serve(t, http.NotFoundHandler(), true, true)
	without, _ := serve(t, http.NotFoundHandler(), false, true)
	want := talk(t, endpoint{address: without.address}, "GET /"+get)
	if got := talk(t, endpoint{address: with.address}, "GET /"+get); got != want || want == "" {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestHandshakeHasADeadline(t *testing.T) {
	addr, _ := start(t, &http.Server{ReadHeaderTimeout: time.Millisecond, ErrorLog: log.New(io.Discard, "", 0)}, true, true)
	if got := talk(t, endpoint{address: addr.address}, ""); got != "" {
		t.Errorf("a silent client got %q, want a closed connection", got)
	}
}

// The server has no timeouts, so the stalled handshake would last for ever.
func TestStalledHandshakeDelaysNeitherClientsNorShutdown(t *testing.T) {
	addr, p := start(t, &http.Server{Handler: http.HandlerFunc(answers["/body"])}, true, true)
	stalled := dial(t, endpoint{address: addr.address})
	if got := talk(t, addr, "GET /body"+get+last); got == "" {
		t.Error("another client got no response")
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if err := p.Shutdown(ctx); err != nil {
		t.Errorf("shutdown: %v", err)
	}
	if _, err := stalled.Read(make([]byte, 1)); err != io.EOF {
		t.Errorf("the stalled client read %v, want the end of its connection", err)
	}
}

// TLS 1.2 returns a request and the EOF of a closing alert from one read, if both arrive together.
func TestRequestThatArrivesWithEOFIsAnswered(t *testing.T) {
	addr, _ := serve(t, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { sized(w, "answered") }), true, true)
	socket := &holdingConn{Conn: dial(t, endpoint{address: addr.address})}
	addr.tls.MaxVersion = tls.VersionTLS12
	c := tls.Client(socket, addr.tls)
	if err := c.Handshake(); err != nil {
		t.Fatal(err)
	}
	socket.held = new(bytes.Buffer)
	_, _ = io.WriteString(c, "GET /v2/"+get) // neither can fail: they only fill the buffer
	_ = c.CloseWrite()
	_ = socket.SetWriteDeadline(time.Time{})
	if _, err := socket.held.WriteTo(socket.Conn); err != nil {
		t.Fatal(err)
	}
	if got, err := io.ReadAll(c); !bytes.HasSuffix(got, []byte("answered")) {
		t.Errorf("got %q and %v, want the response", got, err)
	}
}

// holdingConn collects what is written once held is set.
type holdingConn struct {
	net.Conn
	held *bytes.Buffer
}

func (c *holdingConn) Write(p []byte) (int, error) {
	if c.held != nil {
		return c.held.Write(p)
	}
	return c.Conn.Write(p)
}
