package plain_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/test/leaktest"
	"github.com/tidepool-oci/tidepool/proxy/plain"
)

func TestMain(m *testing.M) { leaktest.Main(m) }

// endpoint is where a server listens.
type endpoint struct {
	address string
	tls     *tls.Config // for clients; nil: no TLS
	dialer  net.Dialer
}

// overBoth runs a test without and with TLS.
func overBoth(t *testing.T, test func(t *testing.T, isEncrypted bool)) {
	t.Run("tcp", func(t *testing.T) { test(t, false) })
	t.Run("tls", func(t *testing.T) { test(t, true) })
}

func listen(t *testing.T, isEncrypted bool) (net.Listener, endpoint) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	if !isEncrypted {
		return l, endpoint{address: l.Addr().String()}
	}
	issuer := httptest.NewTLSServer(nil)
	defer issuer.Close()
	forClients := &tls.Config{RootCAs: x509.NewCertPool(), ServerName: "127.0.0.1", DynamicRecordSizingDisabled: true}
	forClients.RootCAs.AddCert(issuer.Certificate())
	l = tls.NewListener(l, &tls.Config{Certificates: issuer.TLS.Certificates, NextProtos: []string{"http/1.1", "h2"}})
	return l, endpoint{address: l.Addr().String(), tls: forClients}
}

// serve serves h on a port of its own, with or without a plain.Server, until the test ends.
func serve(t *testing.T, h http.Handler, with, isEncrypted bool) (endpoint, *plain.Server) {
	t.Helper()
	s := &http.Server{Handler: h, ReadHeaderTimeout: time.Minute, IdleTimeout: time.Minute, ErrorLog: log.New(io.Discard, "", 0)}
	return start(t, s, with, isEncrypted)
}

func start(t *testing.T, s *http.Server, with, isEncrypted bool) (endpoint, *plain.Server) {
	t.Helper()
	l, addr := listen(t, isEncrypted)
	p := plain.New(s)
	if with {
		l = p.Listener(l)
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		_ = s.Serve(l)
	}()
	t.Cleanup(func() {
		_ = p.Close()
		<-done
	})
	return addr, p
}

func dial(t *testing.T, addr endpoint) net.Conn {
	t.Helper()
	c, err := addr.dialer.Dial("tcp", addr.address)
	if err != nil {
		t.Fatal(err)
	}
	if addr.tls != nil {
		c = tls.Client(c, addr.tls)
	}
	t.Cleanup(func() { _ = c.Close() })
	_ = c.SetDeadline(time.Now().Add(time.Minute))
	return c
}

var dates = regexp.MustCompile(`Date: [^\r]*\r\n`)

// talk sends raw and returns everything that comes back until the connection ends.
func talk(t *testing.T, addr endpoint, raw string) string {
	t.Helper()
	c := dial(t, addr)
	if _, err := io.WriteString(c, raw); err != nil {
		t.Fatal(err)
	}
	b, err := io.ReadAll(c)
	if err != nil && !strings.Contains(err.Error(), "reset") {
		t.Fatalf("%q: %v after %q", raw, err, b)
	}
	return dates.ReplaceAllString(string(b), "Date: D\r\n")
}

const (
	get         = " HTTP/1.1\r\nHost: x\r\n\r\n"
	getAndClose = " HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n"
	last        = "GET /last HTTP/1.1\r\nHost: x\r\nConnection: close\r\nX-Not-Plain: 1\r\n\r\n"
)

// answers are handlers by path, for each way in which a handler can use its ResponseWriter.
var answers = map[string]func(w http.ResponseWriter, r *http.Request){
	"/last": func(w http.ResponseWriter, r *http.Request) { sized(w, fmt.Sprint("last", r.TLS != nil)) },
	"/body": func(w http.ResponseWriter, r *http.Request) { sized(w, "body") },
	"/large": func(w http.ResponseWriter, r *http.Request) {
		sized(w, strings.Repeat("0123456789", 50_000))
	},
	"/pieces": func(w http.ResponseWriter, r *http.Request) {
		w.Header()["Content-Length"], w.Header()["Content-Type"] = []string{"9000"}, []string{"a/b"}
		for range 90 {
			_, _ = io.WriteString(w, strings.Repeat("x", 100))
		}
	},
	"/medium": func(w http.ResponseWriter, r *http.Request) { sized(w, strings.Repeat("0123456789", 800)) },
	"/tls": func(w http.ResponseWriter, r *http.Request) {
		sized(w, fmt.Sprint(r.TLS != nil && r.TLS.HandshakeComplete))
	},
	"/nothing": func(http.ResponseWriter, *http.Request) {},
	"/unsized": func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "a/b")
		if r.Method == http.MethodGet {
			_, _ = io.WriteString(w, "unsized")
		}
	},
	"/chunks": func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "a/b")
		_, _ = io.WriteString(w, "first")
		_ = http.NewResponseController(w).Flush()
		_, _ = io.WriteString(w, "second")
	},
	"/copied": func(w http.ResponseWriter, r *http.Request) {
		w.Header()["Content-Length"], w.Header()["Content-Type"] = []string{"2000"}, []string{"a/b"}
		_, _ = io.Copy(w, strings.NewReader(strings.Repeat("y", 2000)))
	},
	"/unchanged": func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "a/b")
		w.Header().Set("Etag", `"1"`)
		w.WriteHeader(http.StatusNotModified)
		_, err := io.WriteString(w, "no body")
		if !errors.Is(err, http.ErrBodyNotAllowed) {
			panic(err)
		}
	},
	"/empty": func(w http.ResponseWriter, r *http.Request) { w.WriteHeader(http.StatusNoContent) },
	"/empty-write": func(w http.ResponseWriter, r *http.Request) {
		w.WriteHeader(http.StatusNoContent)
		if n, err := w.Write(nil); n != 0 || err != nil {
			panic(err)
		}
	},
	"/split": func(w http.ResponseWriter, r *http.Request) {
		w.Header()["X-B"], w.Header()["X-A"] = []string{" a\r\nSet-Cookie: b\n"}, []string{"1", "2"}
		sized(w, "split")
	},
	"/close": func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Connection", "close")
		sized(w, "close")
	},
	"/short": func(w http.ResponseWriter, r *http.Request) {
		w.Header()["Content-Length"], w.Header()["Content-Type"] = []string{"10"}, []string{"a/b"}
		_, _ = io.WriteString(w, "short")
	},
	"/long": func(w http.ResponseWriter, r *http.Request) {
		w.Header()["Content-Length"], w.Header()["Content-Type"] = []string{"4"}, []string{"a/b"}
		_, _ = io.WriteString(w, "long")
		if _, err := io.WriteString(w, "er"); !errors.Is(err, http.ErrContentLength) {
			panic(err)
		}
	},
	"/abort": func(w http.ResponseWriter, r *http.Request) {
		w.Header()["Content-Length"], w.Header()["Content-Type"] = []string{"10"}, []string{"a/b"}
		_, _ = io.WriteString(w, "abort")
		_ = http.NewResponseController(w).Flush()
		panic(http.ErrAbortHandler)
	},
	"/panic": func(http.ResponseWriter, *http.Request) { panic("panic") },
	"/hijack": func(w http.ResponseWriter, r *http.Request) {
		c, b, err := http.NewResponseController(w).Hijack()
		if err != nil {
			panic(err)
		}
		defer c.Close()
		rest, _ := b.Reader.Peek(b.Reader.Buffered())
		_, _ = fmt.Fprintf(c, "hijacked before %q", rest)
	},
	"/waits": func(w http.ResponseWriter, r *http.Request) {
		ctx, cancel := context.WithTimeout(r.Context(), time.Millisecond)
		defer cancel()
		<-ctx.Done()
		sized(w, fmt.Sprint(ctx.Err(), r.Context().Err()))
	},
}

func sized(w http.ResponseWriter, body string) {
	w.Header()["Content-Length"], w.Header()["Content-Type"] = []string{fmt.Sprint(len(body))}, []string{"text/plain"}
	_, _ = io.WriteString(w, body)
}

// TestAnswersAreThoseOfNetHTTP compares each byte of the answers, alone and with other requests behind them.
func TestAnswersAreThoseOfNetHTTP(t *testing.T) { overBoth(t, testAnswersAreThoseOfNetHTTP) }

func testAnswersAreThoseOfNetHTTP(t *testing.T, isEncrypted bool) {
	h := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { answers[r.URL.Path](w, r) })
	with, _ := serve(t, h, true, isEncrypted)
	without, _ := serve(t, h, false, isEncrypted)
	for path := range answers {
		for _, raw := range []string{
			"GET " + path + get + last, "HEAD " + path + get + last, "GET /body" + get + "GET " + path + get + "GET /body" + get + last,
			"GET " + path + getAndClose, "HEAD " + path + getAndClose, "GET /body" + get + "GET " + path + getAndClose + last,
		} {
			if got, want := talk(t, with, raw), talk(t, without, raw); got != want {
				t.Errorf("%q:\ngot  %.600q\nwant %.600q", raw, got, want)
			}
		}
	}
}

// TestSlowRequest sends a request in two parts, and then another one.
func TestSlowRequest(t *testing.T) { overBoth(t, testSlowRequest) }

func testSlowRequest(t *testing.T, isEncrypted bool) {
	addr, _ := serve(t, http.HandlerFunc(answers["/body"]), true, isEncrypted)
	c := dial(t, addr)
	answer := make([]byte, 4096)
	for _, part := range []string{"GET /body" + get + "GET /bo", "dy" + get, "GET /body" + get} {
		if _, err := io.WriteString(c, part); err != nil {
			t.Fatal(err)
		}
		if n, err := c.Read(answer); err != nil || !strings.HasSuffix(string(answer[:n]), "body") {
			t.Errorf("after %q: %q, %v", part, answer[:n], err)
		}
	}
}

// TestRequestDuringAnswer sends the next request while the handler still waits. It is not a reason to pass the connection on.
func TestRequestDuringAnswer(t *testing.T) { overBoth(t, testRequestDuringAnswer) }

func testRequestDuringAnswer(t *testing.T, isEncrypted bool) {
	began, sent := make(chan struct{}), make(chan struct{})
	var passed atomic.Int32
	s := &http.Server{ReadHeaderTimeout: time.Minute, IdleTimeout: time.Minute, ConnState: func(net.Conn, http.ConnState) { passed.Add(1) },
		Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/first" {
				_ = r.Context().Done()
				close(began)
				<-sent
			}
			sized(w, r.URL.Path)
		})}
	addr, _ := start(t, s, true, isEncrypted)
	c := dial(t, addr)
	if _, err := io.WriteString(c, "GET /first"+get); err != nil {
		t.Fatal(err)
	}
	<-began
	if _, err := io.WriteString(c, "GET /second"+get); err != nil {
		t.Fatal(err)
	}
	close(sent)
	for all := ""; !strings.HasSuffix(all, "/second"); {
		b := make([]byte, 4096)
		n, err := c.Read(b)
		if err != nil {
			t.Fatalf("%v after %q", err, all)
		}
		all += string(b[:n])
	}
	if n := passed.Load(); n != 0 {
		t.Error("the connection was passed to net/http")
	}
}

// TestClientLeaves checks that a handler that waits for something notices it.
func TestClientLeaves(t *testing.T) { overBoth(t, testClientLeaves) }

func testClientLeaves(t *testing.T, isEncrypted bool) {
	began, left := make(chan struct{}), make(chan error)
	addr, _ := serve(t, http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		ctx, cancel := context.WithCancel(r.Context())
		defer cancel()
		close(began)
		<-ctx.Done()
		left <- r.Context().Err()
	}), true, isEncrypted)
	c := dial(t, addr)
	if _, err := io.WriteString(c, "GET /"+"a"+get); err != nil {
		t.Fatal(err)
	}
	<-began
	_ = c.Close()
	if err := <-left; !errors.Is(err, context.Canceled) {
		t.Errorf("the context says %v", err)
	}
}

// TestContextEnds checks that what a request has started ends with it, whether somebody has waited before or not.
func TestContextEnds(t *testing.T) { overBoth(t, testContextEnds) }

func testContextEnds(t *testing.T, isEncrypted bool) {
	contexts := make(chan context.Context, 1)
	addr, _ := serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/waits" {
			_ = r.Context().Done()
		}
		contexts <- r.Context()
		sized(w, "")
	}), true, isEncrypted)
	for _, path := range []string{"/returns", "/waits"} {
		c := dial(t, addr)
		if _, err := io.WriteString(c, "GET "+path+get); err != nil {
			t.Fatal(err)
		}
		ctx := <-contexts
		select {
		case <-ctx.Done():
		case <-time.After(time.Minute):
			t.Errorf("%s: the context goes on", path)
		}
		if ctx.Err() == nil {
			t.Errorf("%s: the context has no error", path)
		}
	}
}

// TestShutdown checks that a running request is finished, and that waiting connections are closed at once.
func TestShutdown(t *testing.T) { overBoth(t, testShutdown) }

func testShutdown(t *testing.T, isEncrypted bool) {
	began, goOn := make(chan struct{}), make(chan struct{})
	var answered atomic.Bool
	addr, p := serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/slow" {
			close(began)
			<-goOn
			answered.Store(true)
		}
		sized(w, "answer")
	}), true, isEncrypted)
	idle, slow := dial(t, addr), dial(t, addr)
	b := make([]byte, 4096)
	if _, err := io.WriteString(idle, "GET /fast"+get); err != nil {
		t.Fatal(err)
	}
	if _, err := idle.Read(b); err != nil {
		t.Fatal(err)
	}
	if _, err := io.WriteString(slow, "GET /slow"+get); err != nil {
		t.Fatal(err)
	}
	<-began
	short, cancel := context.WithCancel(t.Context())
	cancel()
	if err := p.Shutdown(short); !errors.Is(err, context.Canceled) {
		t.Errorf("it did not wait for the running request: %v", err)
	}
	done := make(chan error)
	go func() { done <- p.Shutdown(t.Context()) }()
	if n, err := idle.Read(b); err != io.EOF {
		t.Errorf("the waiting connection got %q, %v", b[:n], err)
	}
	close(goOn)
	all, err := io.ReadAll(slow)
	if err != nil || !strings.HasSuffix(string(all), "answer") || !strings.Contains(string(all), "Connection: close\r\n") {
		t.Errorf("the running request got %q, %v", all, err)
	}
	if err := <-done; err != nil || !answered.Load() {
		t.Errorf("shutdown: %v", err)
	}
}
