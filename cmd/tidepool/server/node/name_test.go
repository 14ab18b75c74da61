package node

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/config"
)

// TestNameOfMember checks that a member has the same name at each start, and that one that cannot be read now stays for the next start.
func TestNameOfMember(t *testing.T) {
	cfg := config.Config{Data: t.TempDir()}
	first, err := memberName(cfg)
	if again, e := memberName(cfg); first == "" || again != first || err != nil || e != nil {
		t.Errorf("%q, then %q: %v, %v", first, again, err, e)
	}
	path := filepath.Join(cfg.Data, nameFile)
	if err := os.Remove(path); err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink(nameFile, path); err != nil { // it leads to itself, so reading fails
		t.Fatal(err)
	}
	if other, err := memberName(cfg); other == "" || other == first || err != nil {
		t.Errorf("%q, %v", other, err)
	}
	if _, err := os.Readlink(path); err != nil {
		t.Errorf("it was replaced: %v", err)
	}
}
