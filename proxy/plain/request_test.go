package plain

import (
	"bufio"
	"bytes"
	"io"
	"math/rand/v2"
	"net/http"
	"reflect"
	"runtime"
	"strings"
	"testing"
	"unsafe"
	"weak"
)

// requests are plain ones, as registry clients write them.
var requests = []string{
	"GET /v2/ HTTP/1.1\r\nHost: x\r\n\r\n",
	"GET /v2/library/app/manifests/latest?ns=docker.io HTTP/1.1\r\nHost: mirror.test:5000\r\nUser-Agent: containerd/2.1.4\r\n" +
		"Accept: application/vnd.oci.image.index.v1+json, */*\r\nAccept-Encoding: gzip\r\n\r\n",
	"HEAD /v2/app/manifests/sha256:0123456789abcdef HTTP/1.1\r\nhost: [::1]:5000\r\nauthorization: Basic YTpi\r\nvia: 1.1 a\r\n\r\n",
	"GET /v2/app/blobs/sha256:0123456789abcdef HTTP/1.1\r\nHost: x\r\nRange: bytes=0-9,20-\r\nIf-Range: \"a\"\r\nX-Request-Id:  1 \r\n\r\n",
	"GET /v2/app/manifests/1 HTTP/1.1\r\nHost: x\r\nUser-Agent: containers/5.36.0\r\nAccept: a\r\nAccept: b\r\nAccept: c\r\nAccept: d\r\nAccept: e\r\n" +
		"Accept: f\r\nAuthorization: Bearer t\r\nDocker-Distribution-Api-Version: registry/2.0\r\nAccept-Encoding: gzip\r\n" +
		"Connection: close\r\n\r\n",
}

// others are requests that net/http must answer.
var others = []string{
	"", "\r\n\r\n", "GET", "GET /v2/ HTTP/1.1\r\nHost: x\r\n",
	"POST /v2/ HTTP/1.1\r\nHost: x\r\n\r\n", "GET /v2/ HTTP/1.0\r\nHost: x\r\n\r\n", "GET /v2/ HTTP/1.1\r\n\r\n",
	"GET /v2/ HTTP/1.1\r\nHost: x\r\nHost: x\r\n\r\n", "GET /v2/ HTTP/1.1\r\nHost: \r\n\r\n", "GET  /v2/ HTTP/1.1\r\nHost: x\r\n\r\n",
	"GET http://x/v2/ HTTP/1.1\r\nHost: x\r\n\r\n", "GET //x/v2/ HTTP/1.1\r\nHost: x\r\n\r\n", "GET /v2/%61 HTTP/1.1\r\nHost: x\r\n\r\n",
	"GET /v2/? HTTP/1.1\r\nHost: x\r\n\r\n", "GET /v2/#a HTTP/1.1\r\nHost: x\r\n\r\n", "GET * HTTP/1.1\r\nHost: x\r\n\r\n",
	"GET /v2/ HTTP/1.1\r\nHost: x\r\nContent-Length: 0\r\n\r\n", "GET /v2/ HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n",
	"GET /v2/ HTTP/1.1\r\nHost: x\r\nConnection: close\r\nConnection: close\r\n\r\n",
	"GET /v2/ HTTP/1.1\r\nHost: x\r\nConnection: close, te\r\n\r\n", "GET /v2/ HTTP/1.1\r\nHost: x\r\nExpect: 100-continue\r\n\r\n",
	"GET /v2/ HTTP/1.1\r\nHost: x\r\nUpgrade: h2c\r\n\r\n", "GET /v2/ HTTP/1.1\r\nHost : x\r\n\r\n", "GET /v2/ HTTP/1.1\nHost: x\n\n",
	"GET /v2/ HTTP/1.1\r\nHost: x\r\nAccept: a\r\n b\r\n\r\n", "GET /v2/ HTTP/1.1\r\nHost: x\r\nAccept: a\nVia: b\r\n\r\n",
	"GET /v2/ HTTP/1.1\r\nHost: x\r\nAccept: a\rb\r\n\r\n", "GET /v2/ HTTP/1.1\r\nHost: x\r\nAccept: a\x00b\r\n\r\n",
	"GET /v2/ HTTP/1.1\r\nHost: x\r\nRange: a\r\nRange: b\r\n\r\n", "GET /v2/ HTTP/1.1\r\nHost: x\r\nAccept: a\r\nVia: b\r\nAccept: c\r\n\r\n",
	"GET /v2/ HTTP/1.1\r\nHost: x\r\nAccept\r\n\r\n",
	"GET /v2/ HTTP/1.1\r\nHost: x\r\n: a\r\n\r\n", "GET /v2/ HTTP/1.1 \r\nHost: x\r\n\r\n", "\r\nGET /v2/ HTTP/1.1\r\nHost: x\r\n\r\n",
}

func TestParse(t *testing.T) {
	for _, raw := range requests {
		if r, n := parse([]byte(raw + "GET ")); r == nil || n != len(raw) {
			t.Errorf("%q: read %d bytes, want %d", raw, n, len(raw))
		}
		agrees(t, []byte(raw))
	}
	for _, raw := range others {
		if r, n := parse([]byte(raw)); r != nil || n != 0 {
			t.Errorf("%q was taken for a plain request", raw)
		}
	}
}

// agrees checks that net/http reads the same request from b, if parse reads one. Otherwise, one of them would take bytes
// for a request that the other takes for a part of another one.
func agrees(t *testing.T, b []byte) {
	t.Helper()
	r, n := parse(b)
	if r == nil {
		return
	}
	in := bytes.NewReader(b)
	buffered := bufio.NewReader(in)
	want, err := http.ReadRequest(buffered)
	if err != nil {
		t.Fatalf("%q is not a request for net/http: %v", b, err)
	}
	if _, err := io.Copy(io.Discard, want.Body); err != nil {
		t.Fatal(err)
	}
	if read := len(b) - in.Len() - buffered.Buffered(); read != n {
		t.Errorf("%q: read %d bytes, and net/http %d", b, n, read)
	}
	if !reflect.DeepEqual(&r.Request, want) {
		t.Errorf("%q:\nread           %+v\nand net/http %+v", b, &r.Request, want)
	}
}

// A connection reuses its request, and nothing of one may show in the next: above all, no credentials.
func TestRequestsOnOneConnectionAreIndependent(t *testing.T) {
	otherPassword := strings.Replace(requests[2], "YTpi", "YTpj", 1)
	all := append([]string{otherPassword}, requests...)
	for _, first := range all {
		for _, second := range all {
			var r request
			r.parse([]byte(first))
			r.Header.Set("Authorization", "set by a handler")
			r.parse([]byte(second))
			if want, _ := parse([]byte(second)); !reflect.DeepEqual(&r.Request, &want.Request) {
				t.Errorf("%q after %q:\ngot  %+v\nwant %+v", second, first, &r.Request, &want.Request)
			}
		}
	}
}

// Records keep parts of a request for days, and a substring would keep everything around it in memory.
func TestNoPartOfARequestRetainsItsCredentials(t *testing.T) {
	r, _ := parse([]byte("GET /v2/app/manifests/1?ns=docker.io HTTP/1.1\r\nHost: cache.corp:5000\r\nUser-Agent: containerd/v2.1.4\r\n" +
		"Authorization: Bearer a-token-of-some-length\r\nTidepool-Node: node-1.cluster.corp\r\n\r\n"))
	credentials := weak.Make(unsafe.StringData(r.Header.Get("Authorization")))
	kept := []string{r.URL.Path, r.URL.RawQuery, r.Host, r.UserAgent(), r.Header.Get("Tidepool-Node")}
	runtime.GC()
	if credentials.Value() != nil {
		t.Error("the credentials are still in memory; want them collected with the request")
	}
	runtime.KeepAlive(kept)
}

// TestParseAgreesWithNetHTTP changes requests at random.
func TestParseAgreesWithNetHTTP(t *testing.T) {
	random := rand.New(rand.NewPCG(22, 1))
	all := append(append([]string(nil), requests...), others...)
	parts := []string{"\r\n", "\n", "\r", " ", "\t", ":", "?", "%41", "//", "..", "#", "\x00", "\x7f", "\xff", "HTTP/1.1", "HEAD ", "Host: y\r\n",
		"Content-Length: 5\r\n", "Transfer-Encoding: chunked\r\n", "Accept: a\r\n", "Connection: close\r\n", "\r\n\r\n"}
	plain := 0
	for range 50_000 {
		b := []byte(all[random.IntN(len(all))])
		for range random.IntN(4) {
			at := random.IntN(len(b) + 1)
			end := min(len(b), at+random.IntN(3))
			part := parts[random.IntN(len(parts))]
			if random.IntN(3) == 0 {
				part = string(rune(random.IntN(128)))
			}
			b = []byte(string(b[:at]) + part + string(b[end:]))
		}
		agrees(t, b)
		if r, _ := parse(b); r != nil {
			plain++
		}
	}
	if plain < 1000 {
		t.Errorf("only %d requests were plain", plain)
	}
}

func FuzzParse(f *testing.F) {
	for _, raw := range append(append([]string(nil), requests...), others...) {
		f.Add([]byte(raw))
	}
	f.Fuzz(agrees)
}

// TestFieldsDecideNothing checks that no field of a plain request has a meaning for its connection or its length.
func TestFieldsDecideNothing(t *testing.T) {
	for _, name := range []string{"Connection", "Content-Length", "Expect", "Keep-Alive", "Pragma", "Proxy-Connection", "Te", "Trailer",
		"Transfer-Encoding", "Upgrade"} {
		if fields[name] != "" || fields[strings.ToLower(name)] != "" {
			t.Errorf("%s is a field of plain requests", name)
		}
	}
}

// parse reads a request into new memory; nil: it is not plain.
func parse(b []byte) (*request, int) {
	r := &request{}
	n := r.parse(b)
	if n == 0 {
		return nil, 0
	}
	return r, n
}
