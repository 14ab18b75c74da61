package permission

import (
	"strings"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/catalog"
	"github.com/tidepool-oci/tidepool/cache/internal/metadata"
)

// Version 1.0.0 and earlier saved callers' permissions and tags in the metadata.
const (
	earlierPermissionPrefix = "a"      // registry, repository, caller → when the registry last allowed it a manifest
	earlierSaltKey          = "s"      // → the salt of the hashes
	earlierCaller           = "*login" // followed by the hash, it is the caller in the key of a permission or a tag
)

// migrateGrants moves those records out of the metadata, where a downgrade would find them even after a denial.
func migrateGrants(db *metadata.DB, saved *Store) error {
	salt := string(db.Get(earlierSaltKey))
	if salt == "" {
		return nil
	}
	keys := []string{earlierSaltKey}
	var records []Record
	anonymous := map[string]Identity{} // by registry
	for _, prefix := range []string{earlierPermissionPrefix, catalog.TagPrefix} {
		db.Scan(prefix, func(key string, value []byte) bool {
			r, ok := earlierRecord(key, value, salt)
			if !ok {
				return true
			}
			if anonymous[r.Registry] == "" {
				anonymous[r.Registry] = slowHash(credentialsText(r.Registry, content.Login{}), salt)
			}
			if r.Who == anonymous[r.Registry] {
				r.Who = Anonymous
			}
			keys = append(keys, key)
			records = append(records, r)
			return true
		})
	}
	if _, err := saved.Local.Add(records...); err != nil {
		return err
	}
	for _, key := range keys {
		db.Put(key, nil)
	}
	return nil
}

func earlierRecord(key string, value []byte, salt string) (r Record, ok bool) {
	name, hash, ok := strings.Cut(key[1:], earlierCaller) // no repository or tag has its star
	parts := strings.Split(strings.TrimSuffix(name, "\xff"), "\x00")
	if !ok || len(parts) != 3 {
		return r, false
	}
	repo := Ref{Registry: parts[0], Repo: parts[1]}
	if kindAndTag := parts[2]; kindAndTag == "" {
		access, _ := decodeAccess(value)
		r = Grant(repo, access.at, nil)
	} else if tag, ok := catalog.DecodeTag(value); ok {
		r = Grant(repo.Tagged(kindAndTag[1:]), tag.AsOf, tag.Encode())
	}
	r.Who = Hashed(salt, hash)
	return r, r.Check() == nil
}
