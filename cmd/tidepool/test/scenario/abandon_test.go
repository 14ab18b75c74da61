package scenario

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/server"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// TestStartAfterFailure checks that a start that fails late releases the data directory and all addresses, also those of a member.
func TestStartAfterFailure(t *testing.T) {
	bad := filepath.Join(t.TempDir(), "forward-ca.crt")
	secret := filepath.Join(filepath.Dir(bad), "secret")
	for path, text := range map[string]string{bad: "no certificate\n", secret: "a secret of this test, of more than 16 bytes\n"} {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	flags := map[string][]string{"cluster-secret-file": {secret}, "forward-proxy": {"true"}, "drain": {"0s"}}
	for _, name := range []string{"listen", "admin", "metrics", "cluster-bind", "peer-listen"} {
		address, err := origintest.FreeAddress()
		if err != nil {
			t.Fatal(err)
		}
		flags[name] = []string{address}
	}
	p := plan{dir: filepath.Dir(bad), flags: flags}
	cfg := (&pool{t: t, plan: p}).configuration()
	if _, err := server.Start(t.Context(), cfg, zap.NewNop(), server.Environment{}); err == nil || !strings.Contains(err.Error(), "forward-ca.crt") {
		t.Fatalf("the first start returned %v", err)
	}
	if err := os.Remove(bad); err != nil {
		t.Fatal(err)
	}
	fill(t, p)
}
