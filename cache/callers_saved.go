package cache

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/golang-lru/v2/simplelru"
	"go.uber.org/zap"
	"golang.org/x/crypto/argon2"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/catalog"
	"github.com/tidepool-oci/tidepool/cache/internal/testmode"
	"github.com/tidepool-oci/tidepool/cache/merge"
)

// With Options.CallersIfDown, a caller's permission for the manifests and blobs of a repository is also saved in the metadata, with the
// tags that the caller has resolved. It is used only after the registry was asked and did not answer. A Caller is valid in one process
// only, so these records name the login by a slow hash.

const (
	permissionPrefix = "a" // registry, repository, the hash of a login → when the registry last allowed it a manifest
	saltKey          = "s" // → the salt of these hashes
	// savedCaller begins the hash of a login where it stands for the caller in the key of a tag.
	savedCaller = "*login"

	// The costs of argon2id are those that OWASP recommends for passwords.
	hashPasses, hashKiB = 2, 19 << 10
	// maxHashWait is how long a request waits for its turn. One hash is computed at a time, so that guessed logins use one processor at most.
	maxHashWait = 5 * time.Second
	// maxHashes limits the memory that unknown callers can use.
	maxHashes = 1 << 14
)

// savedPermissions has what the saved permissions need in memory.
type savedPermissions struct {
	hashes  simplelru.LRUCache[[sha256.Size]byte, Caller] // by a fast hash of the same input
	hashing chan struct{}                                 // full while a hash is computed
	queue   saveQueue
	salting sync.Mutex
	writing sync.Mutex // so that a permission is not saved after the refusal that has ended it
}

func newSavedPermissions() *savedPermissions {
	return &savedPermissions{hashes: newLRU[[sha256.Size]byte, Caller](maxHashes), hashing: make(chan struct{}, 1),
		queue: saveQueue{wake: make(chan struct{}, 1), byCaller: map[callerRepo]*unsaved{}}}
}

// ifDown returns how much longer a registry's permissions are valid while it cannot be asked.
func (c *Cache) ifDown(registry string) time.Duration {
	if c.o.CallersIfDown == nil || !c.byCaller(registry) {
		return 0
	}
	return c.o.CallersIfDown(registry)
}

// isOfClient reports whether req has the login of a client, which may be the empty one.
func isOfClient(req Request) bool { return req.Caller != "" && req.Caller != Member }

// savesFor reports whether permissions for req are saved. Those for lists are not: no pull needs them.
func (c *Cache) savesFor(req Request) bool {
	return isOfClient(req) && (req.Ref.Kind == KindManifest || req.Ref.Kind == KindBlob) && c.ifDown(req.Ref.Registry) > 0
}

// salt returns the salt of this data directory. If it is lost, no saved permission is found again.
func (c *Cache) salt() []byte {
	c.saved.salting.Lock()
	defer c.saved.salting.Unlock()
	salt := c.metadata.Get(saltKey)
	if salt == nil {
		salt = []byte(rand.Text())
		c.metadata.Put(saltKey, salt)
	}
	return salt
}

// loginText returns what is hashed of req's login, and the key under which the result is kept in memory.
func (c *Cache) loginText(req Request) (login []byte, key [sha256.Size]byte) {
	login = fmt.Appendf(nil, "%q %q %q", req.Ref.Registry, req.Login.Username, req.Login.Password)
	return login, sha256.Sum256(fmt.Appendf(nil, "%s %s", c.salt(), login))
}

// isHashed reports whether hashLogin returns at once.
func (c *Cache) isHashed(req Request) bool {
	_, key := c.loginText(req)
	return c.saved.hashes.Contains(key)
}

// needsHash reports whether it would take a hash to find out that req has a saved permission. While the registry works, nobody waits for one.
func (c *Cache) needsHash(req Request) bool {
	return c.savesFor(req) && !c.isHashed(req) && c.hasSavedPermissions(req.Ref)
}

// hashLogin returns the caller under which the records for req's login are saved; "": too many logins wait.
func (c *Cache) hashLogin(req Request) Caller {
	login, key := c.loginText(req)
	if hash, ok := c.saved.hashes.Get(key); ok {
		return hash
	}
	select {
	case c.saved.hashing <- struct{}{}:
		defer func() { <-c.saved.hashing }()
	case <-time.After(maxHashWait):
		return ""
	}
	hash, ok := c.saved.hashes.Get(key) // another request of this login may have had its turn
	if !ok {
		hash = Caller(savedCaller + hex.EncodeToString(slowHash(login, c.salt())))
		c.saved.hashes.Add(key, hash)
	}
	return hash
}

func slowHash(login, salt []byte) []byte {
	kib := uint32(hashKiB)
	if testmode.CheapHashes {
		kib = 8
	}
	return argon2.IDKey(login, salt, hashPasses, kib, 1, sha256.Size)
}

// permissionKey returns the key of a permission. Without a hash it is the prefix of all keys of the repository.
func permissionKey(repo Ref, hash Caller) string {
	return permissionPrefix + repo.Registry + "\x00" + repo.Repo + "\x00" + string(hash)
}

func savedTagKey(tag Ref, hash Caller) string { return catalog.TagKey(Request{Ref: tag, Caller: hash}) }

// hasSavedPermissions reports whether any login has one for a repository. If none has, no hash needs to be computed to find it.
func (c *Cache) hasSavedPermissions(repo Ref) (has bool) {
	c.metadata.Scan(permissionKey(repo, ""), func(string, []byte) bool {
		has = true
		return false
	})
	return has
}

// permittedHash returns the hash of req's login if that has a valid saved permission for req.
func (c *Cache) permittedHash(req Request) (hash Caller, ok bool) {
	if !c.savesFor(req) || !c.hasSavedPermissions(req.Ref) {
		return "", false
	}
	hash = c.hashLogin(req)
	return hash, c.isPermitted(req.Ref, hash)
}

// isPermitted reports whether a saved permission is valid. If the clock was set back, it must not last longer.
func (c *Cache) isPermitted(repo Ref, hash Caller) bool {
	permission, ok := decodeAccess(c.metadata.Get(permissionKey(repo, hash)))
	age, longer := c.o.Now().Sub(permission.at), c.ifDown(repo.Registry)
	return ok && longer > 0 && age >= 0 && age-c.o.Callers(repo.Registry) < longer
}

// saveAnswer saves or ends a permission by the registry's answer, which callerAnswers has recorded. A refusal ends it even if
// permissions are not saved at present: a reload may turn that on again.
func (c *Cache) saveAnswer(req Request, err error) {
	switch {
	case !isOfClient(req):
	case err == nil || errors.Is(err, ErrUnchanged):
		if req.Ref.Kind == KindManifest && c.savesFor(req) && !c.saveLater(req, nil) {
			c.savePermission(req, c.o.Now())
		}
	case errors.Is(err, ErrDenied), errors.Is(err, ErrNotFound) && c.wasFoundByAnybody(req):
		c.saved.queue.cancel(req)
		if c.hasSavedPermissions(req.Ref) {
			c.endPermission(req, err)
		}
	}
}

func (c *Cache) savePermission(req Request, at time.Time) {
	hash := c.hashLogin(req)
	c.saved.writing.Lock()
	defer c.saved.writing.Unlock()
	if hash != "" && !c.callers.allowed(req).IsZero() {
		c.metadata.Put(permissionKey(req.Ref, hash), accessRecord{at: at}.encode())
	}
}

// endPermission deletes a permission, and returns when that is on the disk. Some registries say "not found" in place of a refusal, so
// that counts as one for what the repository is known to have. If the login cannot be hashed, all permissions of the repository end.
func (c *Cache) endPermission(req Request, err error) {
	hash := c.hashLogin(req)
	if errors.Is(err, ErrNotFound) && hash != "" && !c.wasFound(req, hash) {
		return
	}
	ended := false
	c.saved.writing.Lock()
	c.metadata.Scan(permissionKey(req.Ref, hash), func(key string, _ []byte) bool {
		c.metadata.Put(key, nil)
		ended = true
		return true
	})
	c.saved.writing.Unlock()
	if ended {
		c.metadata.Flush() // it logs a failure, and tries again
	}
}

// wasFound reports whether the registry has once had what req asks for.
func (c *Cache) wasFound(req Request, hash Caller) bool {
	if req.Ref.Mutable() {
		return c.metadata.Get(savedTagKey(req.Ref, hash)) != nil
	}
	return c.wasInRepository(req)
}

// wasFoundByAnybody is wasFound without a hash. A request for a tag that never existed must neither wait for one nor end a permission.
func (c *Cache) wasFoundByAnybody(req Request) (was bool) {
	if !req.Ref.Mutable() {
		return c.wasInRepository(req)
	}
	c.metadata.Scan(savedTagKey(req.Ref, savedCaller), func(string, []byte) bool {
		was = true
		return false
	})
	return was || c.saved.queue.hasTag(req)
}

// saveTag saves what a tag stands for to req's login. With nil it deletes that.
func (c *Cache) saveTag(req Request, value []byte) {
	if !isOfClient(req) || value != nil && c.savesFor(req) && c.saveLater(req, value) {
		return
	}
	if c.hasSavedPermissions(req.Ref) && c.isHashed(req) { // for a 404, endPermission has hashed the login if the tag was saved
		c.metadata.Put(savedTagKey(req.Ref, c.hashLogin(req)), value)
	}
}

// savedTag returns the record that saveTag has saved, if the login is hashed already and its permission is valid.
func (c *Cache) savedTag(req Request) []byte {
	if !c.savesFor(req) || !c.isHashed(req) {
		return nil
	}
	if hash, ok := c.permittedHash(req); ok {
		return c.metadata.Get(savedTagKey(req.Ref, hash))
	}
	return nil
}

// recheckIfUp is authorize for content that req's login may have, or may turn out to have, while the registry cannot be asked.
func (c *Cache) recheckIfUp(ctx context.Context, req Request, size int64) error {
	repo := req.For(req.Ref.Repository())
	if c.inBackoff(repo) && c.isAllowedIfDown(req) {
		return nil
	}
	req.Spare = !c.byCaller(req.Ref.Registry) // a bucket's earlier answer would hide a refusal
	_, err := c.headWithin(ctx, req, revalidateTimeout)
	switch {
	case err == nil:
		c.recordAccess(req, size)
	case (content.IsUnreachable(err) || errors.Is(err, merge.ErrSlow)) && c.isAllowedIfDown(req): // it may have been refused meanwhile
		c.startBackoff(repo, err)
		c.log.Warn("served by an earlier permission", zap.Stringer("ref", req.Ref), zap.Error(err))
		return nil
	case errors.Is(err, merge.ErrSlow):
		return c.recheckAccess(ctx, req)
	}
	return err
}

// loginOfKey returns the repository and the hash of the login that a saved permission or tag is for.
func loginOfKey(key string) (repo Ref, hash Caller, ok bool) {
	if !strings.HasPrefix(key, permissionPrefix) && !strings.HasPrefix(key, catalog.TagPrefix) {
		return repo, "", false
	}
	parts := strings.SplitN(key[1:], "\x00", 3)
	if len(parts) < 3 {
		return repo, "", false
	}
	_, sum, ok := strings.Cut(parts[2], savedCaller) // no tag has its star
	return Ref{Registry: parts[0], Repo: parts[1]}, Caller(savedCaller + sum), ok
}
