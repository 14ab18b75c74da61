package permission

import (
	"encoding/binary"
	"strings"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// This file has the layout of access records, which is part of the format of the data directory.

// Confirmation is one access record. That of a proof has no repository.
type Confirmation struct {
	Ref    Ref
	Caller content.Caller
	At     time.Time
	Size   int64
}

// IsShared reports whether the confirmation is not tied to one caller.
func (c Confirmation) IsShared() bool { return c.Caller == "" || c.Caller == anyCaller }

// ParseConfirmation reads a record whose key begins with AccessPrefix. ok is false if it is corrupt.
func ParseConfirmation(key string, value []byte) (c Confirmation, ok bool) {
	parts := strings.SplitN(strings.TrimPrefix(key, AccessPrefix), "\x00", 3)
	record, isSound := decodeAccess(value)
	if len(parts) < 3 || parts[2] == "" || !isSound {
		return c, false
	}
	d, caller, ok := content.CutDigest(parts[2][1:])
	ref := Ref{Registry: parts[0], Repo: parts[1], Kind: content.Kind(parts[2][0] - '0'), Digest: d}
	return Confirmation{Ref: ref, Caller: content.Caller(caller), At: record.at, Size: record.size}, ok
}

// accessKey is a single expression, so that a cache hit allocates only once for it.
func accessKey(r Ref, caller content.Caller) string {
	return AccessPrefix + r.Registry + "\x00" + r.Repo + "\x00" + string(rune('0'+r.Kind)) + r.Digest.Key() + string(caller)
}

func proofKey(registry string, d Digest) string {
	return accessKey(Ref{Registry: registry, Kind: content.KindBlob, Digest: d}, "")
}

// prefixOf returns the prefix of the keys in a repository, in a registry, or everywhere.
func prefixOf(scope Ref) string {
	switch {
	case scope.Registry == "":
		return AccessPrefix
	case scope.Repo == "":
		return AccessPrefix + scope.Registry + "\x00"
	}
	return AccessPrefix + scope.Registry + "\x00" + scope.Repo + "\x00"
}

type accessRecord struct {
	at   time.Time
	size int64
}

func (r accessRecord) encode() []byte {
	b := binary.LittleEndian.AppendUint64(nil, uint64(r.at.UnixNano()))
	return binary.LittleEndian.AppendUint64(b, uint64(r.size))
}

func decodeAccess(b []byte) (r accessRecord, ok bool) {
	if len(b) != 16 {
		return r, false
	}
	r.at = time.Unix(0, int64(binary.LittleEndian.Uint64(b)))
	r.size = int64(binary.LittleEndian.Uint64(b[8:]))
	return r, true
}
