package permission

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"time"

	"github.com/hashicorp/golang-lru/v2/simplelru"
	"golang.org/x/crypto/argon2"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/bounded"
	"github.com/tidepool-oci/tidepool/cache/internal/testmode"
)

const (
	// The costs of argon2id are those that OWASP recommends for passwords.
	hashPasses = 2
	hashKiB    = 19 << 10
	// maxHashWait is how long a request waits for its turn. It is bounded, so that a flood of guesses cannot make requests hang.
	maxHashWait = 5 * time.Second
	// maxHashes limits the memory that unknown callers can use.
	maxHashes = 1 << 14
)

// Hasher turns credentials into identities. A content.Caller is valid in one process only, so saved grants name credentials by a slow,
// salted hash.
type Hasher struct {
	// Busy is full while a hash is computed. With one at a time, guessed passwords use at most one CPU.
	Busy chan struct{}
	// Known has the computed identities, by a fast hash of the same input.
	Known simplelru.LRUCache[[sha256.Size]byte, Identity]

	firstSalt string // used until a record has one
}

func newHasher() *Hasher {
	return &Hasher{Busy: make(chan struct{}, 1), Known: bounded.NewLRU[[sha256.Size]byte, Identity](maxHashes), firstSalt: rand.Text()}
}

// identities returns one identity for each salt, or nil if one of them is not available.
func (h *Hasher) identities(credentials []byte, salts []string, mayCompute bool) (ids []Identity) {
	if salts == nil {
		salts = []string{h.firstSalt}
	}
	for _, salt := range salts {
		key := sha256.Sum256(fmt.Appendf(nil, "%s %s", salt, credentials))
		id, ok := h.Known.Get(key)
		if !ok && mayCompute {
			id, ok = h.computeInTurn(key, credentials, salt)
		}
		if !ok {
			return nil
		}
		ids = append(ids, id)
	}
	return ids
}

func (h *Hasher) computeInTurn(key [sha256.Size]byte, credentials []byte, salt string) (id Identity, ok bool) {
	select {
	case h.Busy <- struct{}{}:
		defer func() { <-h.Busy }()
	case <-time.After(maxHashWait):
		return "", false
	}
	if id, ok = h.Known.Get(key); !ok { // another request with these credentials may have had its turn
		id = slowHash(credentials, salt)
		h.Known.Add(key, id)
	}
	return id, true
}

func credentialsText(registry string, l content.Login) []byte {
	return fmt.Appendf(nil, "%q %q %q", registry, l.Username, l.Password)
}

func slowHash(credentials []byte, salt string) Identity {
	kib := uint32(hashKiB)
	if testmode.CheapHashes {
		kib = 8
	}
	return Hashed(salt, hex.EncodeToString(argon2.IDKey(credentials, []byte(salt), hashPasses, kib, 1, sha256.Size)))
}
