package catalog

import (
	"encoding/binary"
	"strings"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// A hint is a short text that another package stores for its own later use. It may be lost at any time, and is pruned like other
// records unless it is set again.

const (
	// SignedHint begins the keys of hints that an image has a valid signature. The image's digest follows, and the hint is kept for as
	// long as the image is stored.
	SignedHint = "signed\x00"
	// OriginHint is the same for hints about where content without a confirmation has come from.
	OriginHint = "origin\x00"
	// pulledHint begins the keys of hints that record when a client last asked for a tag, or for the digest of a pushed manifest.
	pulledHint = "pulled\x00"
	// clientHint begins the keys of hints that describe that client, for pushed images.
	clientHint = "client\x00"
	// PullerHint begins the keys of hints that record who last pulled a tag.
	PullerHint = "pull\x00"
	// CoverageHint is the key of the hint that says how far back the records of pulls are complete.
	CoverageHint = "records since"
	// CoverageKey is the key of that hint's record.
	CoverageKey = hintPrefix + CoverageHint
)

// Hint returns the text for key, or "" if there is none.
func (c *Catalog) Hint(key string) string {
	if b := c.db.Get(hintPrefix + key); len(b) > 8 {
		return string(b[8:])
	}
	return ""
}

// LeaveHint sets the text for key. An empty text deletes the hint.
func (c *Catalog) LeaveHint(key, text string) {
	if text == "" {
		c.db.Put(hintPrefix+key, nil)
		return
	}
	c.db.Put(hintPrefix+key, c.encodeHint(text))
}

// RenewHint is LeaveHint for a text whose latest change may be lost in a crash: see metadata.DB.Renew.
func (c *Catalog) RenewHint(key, text string) {
	_, written, _ := hintSubject(key, c.db.Get(hintPrefix+key))
	c.db.Renew(hintPrefix+key, c.encodeHint(text), c.now().Sub(written))
}

func (c *Catalog) encodeHint(text string) []byte {
	return append(binary.LittleEndian.AppendUint64(nil, uint64(c.now().UnixNano())), text...)
}

// hintSubject is Subject for a hint.
func hintSubject(key string, value []byte) (d content.Digest, at time.Time, ok bool) {
	if len(value) < 8 {
		return d, at, false
	}
	for _, prefix := range []string{SignedHint, OriginHint} {
		if rest, isAboutContent := strings.CutPrefix(key, prefix); isAboutContent {
			d, _, _ = content.CutDigest(rest)
		}
	}
	return d, time.Unix(0, int64(binary.LittleEndian.Uint64(value))), true
}

// MarkPulled records a pull of a tag, to the minute, unless a later one is on record. If retention depends on it, it is written promptly.
func (c *Catalog) MarkPulled(tag content.Ref, at time.Time, hasRetention bool) {
	switch {
	case at.Sub(c.Pulled(tag)) < time.Minute:
	case hasRetention:
		c.SetPulled(tag.String(), at)
	default:
		c.RenewHint(pulledHint+tag.String(), at.UTC().Format(time.RFC3339))
	}
}

// SetPulled replaces the last pull of the tag with a name.
func (c *Catalog) SetPulled(name string, at time.Time) {
	c.LeaveHint(pulledHint+name, at.UTC().Format(time.RFC3339))
}

// Pulled returns when a client last asked for a tag, or the zero time if that is unknown.
func (c *Catalog) Pulled(tag content.Ref) time.Time {
	at, _ := time.Parse(time.RFC3339, c.Hint(pulledHint+tag.String())) // zero if there is none
	return at
}

// SetClient records which client has just pulled a pushed tag or digest.
func (c *Catalog) SetClient(name content.Ref, client string, at time.Time) {
	c.RenewHint(clientHint+name.String(), at.UTC().Format(time.RFC3339)+" "+client)
}

// Client returns what SetClient has recorded. The time differs from Pulled if another member has served a later pull.
func (c *Catalog) Client(name content.Ref) (client string, at time.Time) {
	text, client, _ := strings.Cut(c.Hint(clientHint+name.String()), " ")
	at, _ = time.Parse(time.RFC3339, text) // zero if there is none
	return client, at
}
