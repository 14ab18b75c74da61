package plain_test

import (
	"context"
	"io"
	"log"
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
