package e2e

import (
	"crypto/sha256"
	"fmt"
	"io"
	"net/http"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
)

// lastByteTime is how long a client may wait for the answer after it has sent a whole layer. Some give up after 30 seconds.
const lastByteTime = 5 * time.Second

// TestLargePush pushes a layer of -large GiB by one request, and measures the time from its last byte to the answer.
func TestLargePush(t *testing.T) {
	testenv.NeedsLong(t)
	size := int64(*large * (1 << 30))
	pool := serve(t, "--hosted", hosted, "--disk", fmt.Sprintf("%dGiB", size>>30+1))
	sum := sha256.New()
	if _, err := io.CopyN(sum, noise(1), size); err != nil {
		t.Fatal(err)
	}
	digest := fmt.Sprintf("sha256:%x", sum.Sum(nil))
	uploads := "http://" + pool.addr + "/v2/" + hosted + "/large/blobs/uploads/"
	began := time.Now()
	body := &timed{Reader: io.LimitReader(noise(1), size)}
	req, err := http.NewRequest(http.MethodPost, uploads+"?digest="+digest, body)
	must(t, err)
	req.ContentLength = size
	resp, err := http.DefaultClient.Do(req)
	must(t, err)
	resp.Body.Close()
	waited := time.Since(body.ended)
	t.Logf("%v GiB in %v, and %v after the last byte", *large, time.Since(began).Round(time.Millisecond), waited.Round(time.Millisecond))
	if resp.StatusCode != http.StatusCreated || waited > lastByteTime {
		t.Errorf("%s, %v after the last byte", resp.Status, waited)
	}
}

// timed remembers when its last byte was read.
type timed struct {
	io.Reader
	ended time.Time
}

func (r *timed) Read(p []byte) (int, error) {
	n, err := r.Reader.Read(p)
	if n > 0 {
		r.ended = time.Now()
	}
	return n, err
}
