package content

import (
	"crypto/sha256"
	"crypto/sha512"
	"encoding/hex"
	"errors"
	"fmt"
	"hash"
	"strings"
)

// Digest is the sha256 or sha512 digest of content. Only this package's functions, such as ParseDigest and Sum, make one. So a Digest
// that is not zero is always well formed, and its text is safe as a file name. It is comparable.
type Digest struct {
	alg algorithm
	sum [sha512.Size]byte // only the first size() bytes are used, the rest is zero
}

type algorithm uint8

const (
	algNone algorithm = iota
	algSHA256
	algSHA512
)

// ErrDigest is the error of ParseDigest for a text that is not a supported digest.
var ErrDigest = errors.New("not a digest: write sha256: and 64, or sha512: and 128, lower-case hex digits")

func (a algorithm) String() string {
	switch a {
	case algSHA256:
		return "sha256"
	case algSHA512:
		return "sha512"
	default:
		return ""
	}
}

func (a algorithm) size() int {
	switch a {
	case algSHA256:
		return sha256.Size
	case algSHA512:
		return sha512.Size
	default:
		return 0
	}
}

// ParseDigest parses "sha256:…" or "sha512:…" as the image spec defines them (descriptor.md, "Digests"). The error is
// ErrDigest.
func ParseDigest(s string) (Digest, error) {
	alg, text, _ := strings.Cut(s, ":")
	var d Digest
	switch alg {
	case "sha256":
		d.alg = algSHA256
	case "sha512":
		d.alg = algSHA512
	default:
		return Digest{}, ErrDigest
	}
	if len(text) != hex.EncodedLen(d.alg.size()) || strings.ToLower(text) != text {
		return Digest{}, ErrDigest
	}
	if _, err := hex.Decode(d.sum[:], []byte(text)); err != nil {
		return Digest{}, ErrDigest
	}
	return d, nil
}

// Sum returns the sha256 digest of b.
func Sum(b []byte) Digest {
	s := sha256.Sum256(b)
	d := Digest{alg: algSHA256}
	copy(d.sum[:], s[:])
	return d
}

// IsZero reports whether d is the zero Digest.
func (d Digest) IsZero() bool { return d.alg == algNone }

// Algorithm returns "sha256" or "sha512". It is empty for the zero Digest.
func (d Digest) Algorithm() string { return d.alg.String() }

// Hex returns the digest without its algorithm.
func (d Digest) Hex() string { return hex.EncodeToString(d.sum[:d.alg.size()]) }

// String returns d in the form that ParseDigest reads. The zero Digest is "".
func (d Digest) String() string {
	if d.IsZero() {
		return ""
	}
	var text [len("sha512:") + 2*sha512.Size]byte
	return string(hex.AppendEncode(append(append(text[:0], d.alg.String()...), ':'), d.sum[:d.alg.size()]))
}

// Hash returns a new hash of d's algorithm, for use with Matches.
func (d Digest) Hash() hash.Hash {
	if d.alg == algSHA512 {
		return sha512.New()
	}
	return sha256.New()
}

// Matches reports whether the data written to h has the digest d. h must come from d.Hash.
func (d Digest) Matches(h hash.Hash) bool {
	var sum [sha512.Size]byte
	got := h.Sum(sum[:0])
	return !d.IsZero() && len(got) == d.alg.size() && string(got) == string(d.sum[:d.alg.size()])
}

// Names reports whether d is the digest of b.
func (d Digest) Names(b []byte) bool {
	h := d.Hash()
	h.Write(b)
	return d.Matches(h)
}

// Key returns d as a short key for maps and the database: the algorithm and the raw bytes.
func (d Digest) Key() string {
	var key [1 + sha512.Size]byte
	key[0] = byte(d.alg)
	return string(key[:1+copy(key[1:], d.sum[:d.alg.size()])])
}

// MarshalText implements encoding.TextMarshaler.
func (d Digest) MarshalText() ([]byte, error) { return []byte(d.String()), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (d *Digest) UnmarshalText(b []byte) (err error) {
	if len(b) == 0 {
		*d = Digest{}
		return nil
	}
	if *d, err = ParseDigest(string(b)); err != nil {
		return fmt.Errorf("%q: %w", b, err)
	}
	return nil
}

// Short identifies a Digest in half the memory: by its algorithm and its first 32 bytes, which are all of a sha256 one.
type Short struct {
	alg  algorithm
	head [sha256.Size]byte
}

// Short returns the short form of d.
func (d Digest) Short() Short { return Short{d.alg, d.Head()} }

// CutDigest reads a Digest from the beginning of s, in the form of its key, and returns the rest.
func CutDigest(s string) (d Digest, rest string, ok bool) {
	if s == "" {
		return d, s, false
	}
	d.alg = algorithm(s[0])
	n := d.alg.size()
	if n == 0 || len(s) <= n {
		return Digest{}, s, false
	}
	copy(d.sum[:], s[1:n+1])
	return d, s[n+1:], true
}

// SHA256 returns the sha256 digest with these bytes.
func SHA256(sum [sha256.Size]byte) Digest {
	d := Digest{alg: algSHA256}
	copy(d.sum[:], sum[:])
	return d
}

// Head returns the first 32 bytes of the digest, which are all of a sha256 one.
func (d Digest) Head() [sha256.Size]byte { return [sha256.Size]byte(d.sum[:sha256.Size]) }
