package transfer

import (
	"crypto/ed25519"
	"crypto/x509"
	"encoding/pem"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

func TestImportTrustsTheHostsKeyByDefault(t *testing.T) {
	t.Chdir(t.TempDir())
	keys := map[string][]ed25519.PublicKey{}
	for _, file := range []string{"site.pub", "other.pub"} {
		key, _, _ := ed25519.GenerateKey(nil)
		der, _ := x509.MarshalPKIXPublicKey(key)
		if err := os.WriteFile(file, pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: der}), 0o600); err != nil {
			t.Fatal(err)
		}
		keys[file] = []ed25519.PublicKey{key}
	}
	if err := os.Symlink(filepath.Join("unmounted", "sign.pub"), "dangling.pub"); err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct{ defaultFile, flags, want, says string }{
		"a host without a key":    {"none.pub", "", "", ""},
		"a site":                  {"site.pub", "", "site.pub", ""},
		"another key":             {"site.pub", "--verify-key other.pub", "other.pub", ""},
		"an empty variable":       {"site.pub", "--verify-key=", "site.pub", ""},
		"a backup":                {"site.pub", "--unsigned", "", ""},
		"both flags":              {"site.pub", "--unsigned --verify-key other.pub", "", "use either"},
		"an unreadable key":       {"dangling.pub", "", "", "cannot read this host's key"},
		"unreadable, but skipped": {"dangling.pub", "--unsigned", "", ""},
	} {
		cmd := new(cobra.Command)
		k := addImportKeys(cmd, c.defaultFile)
		if err := cmd.ParseFlags(strings.Fields(c.flags)); err != nil {
			t.Fatal(err)
		}
		got, err := k.read(cmd)
		isSame := slices.EqualFunc(got, keys[c.want], func(a, b ed25519.PublicKey) bool { return a.Equal(b) })
		if !isSame || (err != nil) != (c.says != "") || err != nil && !strings.Contains(err.Error(), c.says) {
			t.Errorf("%s: got %d keys and %v, want the key %q and the error %q", name, len(got), err, c.want, c.says)
		}
	}
}
