package proxy_test

import (
	"testing"

	"go.uber.org/goleak"

	"github.com/tidepool-oci/tidepool/cache/test/leaktest"
)

// net/http waits for half a second before it closes a connection that the client asked to close.
func TestMain(m *testing.M) {
	leaktest.Main(m, goleak.IgnoreAnyFunction("net/http.(*conn).closeWriteAndWait"))
}
