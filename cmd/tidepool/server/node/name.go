package node

import (
	"crypto/rand"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/tidepool-oci/tidepool/cache/base/system"
	"github.com/tidepool-oci/tidepool/cluster/membership"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/config"
)

// nameFile, in the data directory, has this member's name if none is configured. The ring finds stored content by it.
const nameFile = "member"

// memberName returns the configured name, the one of the last start, or a new one.
func memberName(cfg config.Config) (string, error) {
	if cfg.Cluster.Name != "" {
		return cfg.Cluster.Name, nil
	}
	if files, given := cfg.Cluster.TLSFiles(); given {
		return files.NameIn()
	}
	path := filepath.Join(cfg.Data, nameFile)
	b, unread := os.ReadFile(path)
	if name := strings.TrimSpace(string(b)); unread == nil && membership.CheckName(name) == nil {
		return name, nil
	}
	host, _ := os.Hostname()
	name := strings.ToLower(rand.Text()[:8])
	if membership.CheckName(host+"-"+name) == nil {
		name = host + "-" + name
	}
	if err := os.MkdirAll(cfg.Data, 0o700); err != nil {
		return "", err
	}
	// With another name at the next start, fewer of the stored files are used.
	if unread == nil || errors.Is(unread, fs.ErrNotExist) { // otherwise the next start may read it
		_ = system.ReplaceFile(path, []byte(name+"\n"), 0o600, nil)
	}
	return name, nil
}
