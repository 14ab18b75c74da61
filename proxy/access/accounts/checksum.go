package accounts

import (
	"encoding/json"
	"slices"
)

// These checksums tell whether two files have the same effect. Comments, invalid lines and the order of lines make no difference.

// Checksum identifies the users who can log in, with their hashes.
func (u Users) Checksum() string {
	hashes := map[string]string{}
	for name, h := range u.byName {
		if h.matches != nil {
			hashes[name] = h.text
		}
	}
	return checksumOf(hashes)
}

// Checksum identifies the tokens, with their permissions.
func (t Tokens) Checksum() string { return checksumOf(t) }

// Checksum identifies the memberships.
func (g Groups) Checksum() string {
	sorted := Groups{}
	for user, groups := range g {
		sorted[user] = slices.Sorted(slices.Values(groups))
	}
	return checksumOf(sorted)
}

func checksumOf[V any](entries map[string]V) string {
	if len(entries) == 0 {
		return ""
	}
	text, _ := json.Marshal(entries) // it sorts the keys, and cannot fail for these types
	return sumOf(string(text))
}
