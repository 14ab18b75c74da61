package plain_test

import (
	"io"
	"net/http"
	"strings"
	"syscall"
	"testing"
)

// The server closes while much of the response is still in its socket, and after more input has arrived.
func TestSlowClientGetsTheEndOfItsLastResponse(t *testing.T) {
	overBoth(t, func(t *testing.T, isEncrypted bool) {
		began, sent := make(chan struct{}), make(chan struct{})
		body := strings.Repeat("x", 40_000)
		addr, p := serve(t, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			close(began)
			<-sent
			sized(w, body)
		}), true, isEncrypted)
		addr.dialer.Control = func(_, _ string, socket syscall.RawConn) error {
			return socket.Control(func(fd uintptr) { _ = syscall.SetsockoptInt(int(fd), syscall.SOL_SOCKET, syscall.SO_RCVBUF, 4096) })
		}
		c := dial(t, addr)
		_, _ = io.WriteString(c, "GET /layer"+getAndClose) // the read reports errors
		<-began
		_, _ = io.WriteString(c, "\r\n")
		close(sent)
		if err := p.Shutdown(t.Context()); err != nil {
			t.Fatal(err)
		}
		if got, err := io.ReadAll(c); err != nil || !strings.HasSuffix(string(got), body) {
			t.Errorf("got %d bytes and %v, want a body of %d", len(got), err, len(body))
		}
	})
}
