// Package guard opens what decides who may do what, for a server and for commands that check a configuration, and guards the admin API.
package guard

import (
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache/base/system"
	"github.com/tidepool-oci/tidepool/cluster/membership"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/config"
	"github.com/tidepool-oci/tidepool/proxy/access"
)

// Open reads the files that identify clients, and returns what identifies them and what decides who may do what.
// previous is the result for the configuration before a reload, or nil.
func Open(cfg config.Config, listener *access.ListenerTLS, previous *access.Callers, log *zap.Logger) (*access.Callers, *access.Guard, error) {
	known := cfg.AccessOptions()
	known.ListenerTLS, known.Previous, known.Log = listener, previous, log
	callers, err := access.New(known)
	if err != nil {
		return nil, nil, err
	}
	o := cfg.Guard()
	o.Callers, o.Log = callers, log
	if cfg.Cluster.On() {
		o.Keys = sharedSessionKeys(cfg.Cluster.SecretFile, log)
	} else {
		o.Keys = ownSessionKeys(filepath.Join(cfg.Data, sessionKeyFile), log)
	}
	g, err := access.NewGuard(o)
	return callers, g, err
}

// OpenTLS reads the certificate for clients; nil: clients use plain http.
func OpenTLS(cfg config.Config, log *zap.Logger) (*access.ListenerTLS, error) {
	files, ok := cfg.Files()
	if !ok {
		return nil, nil
	}
	certificates, err := access.Open(files, log)
	if err != nil {
		return nil, fmt.Errorf("TLS for clients (--tls-cert, --tls-key, --client-ca): %w", err)
	}
	return certificates, nil
}

// sessionKeyFile, in the data directory, has the key that signs session tokens. Without it they would end with the process,
// and docker does not log in again at the end of an upload.
const sessionKeyFile = "session.key"

// ownSessionKeys returns a function for the key of a single server. It reads or creates the file when it is first needed.
func ownSessionKeys(path string, log *zap.Logger) func() [][]byte {
	return sync.OnceValue(func() [][]byte {
		b, err := os.ReadFile(path)
		if err == nil && len(b) >= sha256.Size {
			return [][]byte{b}
		}
		b = []byte(rand.Text() + rand.Text())
		if err == nil || errors.Is(err, fs.ErrNotExist) {
			err = system.ReplaceFile(path, b, 0o600, nil)
		}
		if err != nil {
			log.Warn("clients must log in again after a restart, because the key for their tokens cannot be saved", zap.Error(err))
		}
		return [][]byte{b}
	})
}

// sharedSessionKeys returns a function for the keys of all members of a cluster, so that a client can go on at another
// member. They are derived from the cluster's secrets, which may change while the server runs.
func sharedSessionKeys(secretFile string, log *zap.Logger) func() [][]byte {
	var last atomic.Pointer[[][]byte]
	last.Store(&[][]byte{[]byte(rand.Text() + rand.Text())}) // signs nothing that anybody accepts
	return func() [][]byte {
		keys, err := deriveSessionKeys(secretFile)
		if err != nil {
			log.Warn("the cluster's secrets cannot be read; tokens are checked with the last ones", zap.Error(err))
			return *last.Load()
		}
		last.Store(&keys)
		return keys
	}
}

func deriveSessionKeys(secretFile string) (keys [][]byte, err error) {
	secrets, err := membership.ReadSecrets(secretFile)
	for _, s := range secrets {
		key, e := hkdf.Key(sha256.New, s, nil, "tidepool session tokens v1", sha256.Size)
		if e != nil {
			return nil, fmt.Errorf("a key for session tokens: %w", e)
		}
		keys = append(keys, key)
	}
	return keys, err
}
