package permission

import (
	"bytes"
	"cmp"
	"errors"
	"strings"
	"time"

	"github.com/tidepool-oci/tidepool/cache/base/system"
	"github.com/tidepool-oci/tidepool/cache/content"
)

// Identity is a salt and the hash of credentials with that salt, as SALT:HASH.
type Identity string

// These identities have no secret, and so no salt.
const (
	Anonymous Identity = ":anonymous"
	Everyone  Identity = ":everyone" // is denied in place of credentials that could not be hashed
)

// Hashed returns the identity for a hash.
func Hashed(salt, hash string) Identity { return Identity(salt + ":" + hash) }

func (id Identity) salt() string {
	salt, _, _ := strings.Cut(string(id), ":")
	return salt
}

// Record has a registry's latest answers to one identity, about a repository or one of its manifests.
type Record struct {
	Registry string    `json:"registry"`
	Repo     string    `json:"repo"`
	Name     string    `json:"name,omitempty"` // a tag or a digest; empty: the repository
	Who      Identity  `json:"who"`
	Allowed  time.Time `json:"allowed,omitzero"`
	Denied   time.Time `json:"denied,omitzero"`  // with a Name: not found
	Target   []byte    `json:"target,omitempty"` // what a tag pointed to when it was allowed
}

// About returns a record without answers for a repository or a manifest.
func About(ref content.Ref) Record {
	r := Record{Registry: ref.Registry, Repo: ref.Repo, Name: ref.Tag}
	if !ref.Digest.IsZero() {
		r.Name = ref.Digest.String()
	}
	return r
}

// Grant returns the record that a repository or a manifest was allowed. Only a tag has a target.
func Grant(ref content.Ref, at time.Time, target []byte) Record {
	r := About(ref)
	r.Allowed = at.UTC()
	r.Target = target
	return r
}

// Denial returns the record that a repository was denied, or that a manifest is gone.
func Denial(ref content.Ref, at time.Time) Record {
	r := About(ref)
	r.Denied = at.UTC()
	return r
}

// Unset returns the record that deletes the target of a tag's grant, without counting as a denial.
func Unset(tag content.Ref, granted time.Time) Record {
	return Grant(tag, granted.Add(time.Nanosecond), nil)
}

// IsAllowed reports whether the latest answer was a grant. A denial wins a tie.
func (r Record) IsAllowed() bool { return r.Allowed.After(r.Denied) }

// IsDenied reports whether the latest answer was a denial.
func (r Record) IsDenied() bool { return !r.Denied.IsZero() && !r.IsAllowed() }

func (r Record) isEnded() bool { return r.IsDenied() && !r.Allowed.IsZero() }

// Key returns whom and what the record is about.
func (r Record) Key() string { return r.Registry + " " + r.Repo + " " + r.Name + " " + string(r.Who) }

// Check returns an error if the record is incomplete.
func (r Record) Check() error {
	hasSubject := r.Registry != "" && r.Repo != "" && strings.Contains(string(r.Who), ":")
	if !hasSubject || r.latest().IsZero() {
		return errors.New("it lacks a repository, an identity or a timestamp")
	}
	return nil
}

// Merge returns the later grant and the later denial of two records.
func (r Record) Merge(other Record) Record {
	if cmp.Or(other.Allowed.Compare(r.Allowed), bytes.Compare(other.Target, r.Target)) > 0 {
		r.Allowed = other.Allowed
		r.Target = other.Target
	}
	r.Denied = system.Later(r.Denied, other.Denied)
	return r
}

func (r Record) latest() time.Time {
	if r.IsAllowed() {
		return r.Allowed
	}
	return r.Denied
}
