package doctor

import (
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/proxy/upstream"
)

func TestMalformedProxyURLGetsItsOwnRemedy(t *testing.T) {
	const malformed = "http://ann:hunter#2@proxy.test:3128"
	if os.Getenv("HTTPS_PROXY") != malformed { // a process reads its proxy only once
		again := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
		again.Env = append(os.Environ(), "HTTPS_PROXY="+malformed, "NO_PROXY=inside.test")
		if out, err := again.CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		return
	}
	_, err := upstream.ProxyFromEnvironment(httptest.NewRequest(http.MethodGet, "https://hub.test/v2/", nil))
	if err == nil {
		t.Fatal("the URL was accepted, want an error")
	}
	const want = "for hub.test, HTTPS_PROXY is not a valid URL"
	if why, remedy := explain("hub.test", err, time.Now()); why != want || !strings.HasPrefix(remedy, "percent-encode") {
		t.Errorf("got %q with the remedy %q, want %q and the advice to percent-encode", why, remedy, want)
	}
}
