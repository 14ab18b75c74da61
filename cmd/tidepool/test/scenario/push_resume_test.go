package scenario

import (
	"bytes"
	"fmt"
	"io"
	"strconv"
	"strings"
	"testing"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// TestPushResumed breaks a request off in the middle of a layer: once its connection is closed, and once it stays open, as after
// a lost network. The client asks how much has arrived, and goes on from there.
func TestPushResumed(t *testing.T) {
	data := origintest.Synthetic(3, 2<<20).Bytes()
	half := len(data) / 2
	for _, closed := range []bool{true, false} {
		bubble(t, fmt.Sprintf("closed %v", closed), func(t *testing.T) {
			w := hosting(t, "")
			at := w.begin("a")
			conn, err := w.plan.net.DialContext(t.Context(), "tcp", w.Addr.String())
			if err != nil {
				t.Fatal(err)
			}
			defer conn.Close()
			fmt.Fprintf(conn, "PATCH %s HTTP/1.1\r\nHost: a\r\nContent-Length: %d\r\n\r\n", at, len(data))
			if _, err := io.Copy(conn, bytes.NewReader(data[:half])); err != nil {
				t.Fatal(err)
			}
			if closed {
				conn.Close()
			}
			var size int
			for size < half { // what was sent is on its way
				a := w.send("GET", at, nil)
				a.is(t, 204)
				last, _ := strconv.Atoi(strings.TrimPrefix(a.header.Get("Range"), "0-"))
				size = last + 1
			}
			w.send("PATCH", at, data[size:], "Content-Range", fmt.Sprintf("%d-%d", size, len(data)-1)).is(t, 202)
			w.send("PUT", at+"?digest="+content.Sum(data).String(), nil).is(t, 201)
			w.has("a/blobs/"+content.Sum(data).String(), data)
		})
	}
}
