// Package bundle carries images between registries that have no connection: Export writes them into one file with
// everything that belongs to them, and Import pushes them into a registry. Names and digests stay as they are.
//
// A bundle is a tar archive in the form of an OCI image layout, so other tools can read it. Before the layout it has a
// list of its contents, which may be signed. The place of each object follows from the list. So a bundle can be cut into
// parts, written on after an interruption, and read where it lies.
package bundle

import (
	"encoding/json"
	"fmt"
	"strings"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// Schema is the version of the list. Fields may be added to a schema, and never change their meaning.
const Schema = 1

// deltaSchema is the version of a list with deltas. Programs that do not know them must refuse it, or they would take layers for missing.
const deltaSchema = 2

// backupSchema is the version of a complete backup. Programs that do not know it must refuse it, or they would serve recalled images.
const backupSchema = 3

// List says what a bundle has.
type List struct {
	Schema   int                       `json:"schema"`
	Created  time.Time                 `json:"created"`
	Signer   string                    `json:"signer,omitempty"`    // the public key, see PublicKey; empty: it is not signed
	PartSize int64                     `json:"part_size,omitempty"` // bytes of each file but the last; 0: there is one file
	Files    map[string]content.Digest `json:"files"`               // the files of the layout that are no blobs
	Site     *SiteList                 `json:"site,omitempty"`      // nil: the images are no complete list
	Recalls  []Recall                  `json:"recalls,omitempty"`
	Images   []Image                   `json:"images"`
	Contents []Object                  `json:"contents"` // what the bundle has, in this order
	Deltas   []Delta                   `json:"deltas,omitempty"`

	// Completes is the date, as 20261231235959, of the bundle whose images this one completes by a Want. Its tags are as old as that one.
	Completes int64 `json:"completes,omitempty"`

	// Backup is the server's catalog if the bundle is a backup, and otherwise false. Earlier versions wrote nothing in either case.
	Backup json.RawMessage `json:"backup,omitempty"`
}

// Image is an image with all that belongs to it, whether the bundle has it or the receiver is said to have it already.
type Image struct {
	Name      string         `json:"name"` // docker.io/library/alpine:3, with @ and a digest where it has no tag
	Digest    content.Digest `json:"digest"`
	Platforms []string       `json:"platforms,omitempty"` // that were chosen; none: all
	Missing   []string       `json:"missing,omitempty"`   // parts that the source did not have
	Manifests []Object       `json:"manifests"`           // each after those that it lists
	Blobs     []Object       `json:"blobs"`
	Tags      []Tag          `json:"tags,omitempty"` // of signatures and the like, whose tags are made from a digest

	foreign bool      // another tool wrote its archive
	pushed  time.Time // orders the tags of a registry that is taken over; zero: unknown
}

// Object is a manifest or a blob.
type Object struct {
	Digest content.Digest `json:"digest"`
	Size   int64          `json:"size"`
	Type   string         `json:"type,omitempty"` // the media type of a manifest
	From   string         `json:"from,omitempty"` // a repository of the receiver that has it
}

// Tag is a tag and what it stands for.
type Tag struct {
	Name   string         `json:"name"`
	Digest content.Digest `json:"digest"`
}

// Ref returns the image's name, with its tag if it has one and otherwise with its digest.
func (i Image) Ref() (content.Ref, error) { return parseName(i.Name) }

// NameAndDigest returns the image's name with its digest, and with its tag if it has one.
func (i Image) NameAndDigest() string {
	return strings.TrimSuffix(i.Name, "@"+i.Digest.String()) + "@" + i.Digest.String()
}

// maxList is the size of the largest list, in bytes. It is enough for some hundred thousand objects.
const maxList = 64 << 20

// encode returns the list as it stands in a bundle.
func (l *List) encode() ([]byte, error) {
	b, err := json.MarshalIndent(l, "", " ")
	return append(b, '\n'), err
}

// decodeList parses and checks a list.
func decodeList(b []byte) (*List, error) {
	l := &List{}
	if err := json.Unmarshal(b, l); err != nil {
		return nil, fmt.Errorf("its table of contents cannot be read: %w", err)
	}
	if l.Schema < Schema || l.Schema > backupSchema {
		return nil, fmt.Errorf("its table of contents has schema %d, and this tidepool reads up to %d: use the version that wrote it, or a newer one",
			l.Schema, backupSchema)
	}
	return l, l.check()
}

// check finds what no tidepool would have written.
func (l *List) check() error {
	seen := map[content.Digest]bool{}
	for _, o := range l.Contents {
		if o.Digest.IsZero() || o.Size < 0 || o.Size > maxObject || seen[o.Digest] {
			return fmt.Errorf("its table of contents has an invalid entry: %s with %d bytes", o.Digest, o.Size)
		}
		seen[o.Digest] = true
	}
	if l.PartSize != 0 && l.PartSize < MinPart {
		return fmt.Errorf("its table of contents has an invalid part size: %d", l.PartSize)
	}
	if l.Site != nil {
		if name, err := ListName(l.Site.Name); err != nil || name != l.Site.Name || l.Site.Number <= 0 {
			return fmt.Errorf("its list for a site has an invalid name or number: %.200q, %d", l.Site.Name, l.Site.Number)
		}
	}
	for _, d := range l.Deltas {
		if err := d.check(seen); err != nil {
			return fmt.Errorf("its table of contents has an invalid delta: %w", err)
		}
	}
	for _, r := range l.Recalls {
		if r.Digest().IsZero() || r.Because == "" && !r.Undone {
			return fmt.Errorf("its table of contents has an invalid recall: %.200q", r.Image)
		}
	}
	for _, i := range l.Images {
		if err := i.check(); err != nil {
			return fmt.Errorf("its table of contents has an invalid image: %w", err)
		}
	}
	return nil
}

// maxObject is the size of the largest layer that is believed: a pebibyte. The sum of all sizes must fit into an int64.
const maxObject = 1 << 50

func (i Image) check() error {
	if _, err := i.Ref(); err != nil {
		return err
	}
	if i.Digest.IsZero() {
		return fmt.Errorf("%s has no digest", i.Name)
	}
	for _, t := range i.Tags {
		if !content.ValidTag(t.Name) || t.Digest.IsZero() {
			return fmt.Errorf("%s has the tag %.80q", i.Name, t.Name)
		}
	}
	for _, o := range append(i.Manifests[:len(i.Manifests):len(i.Manifests)], i.Blobs...) {
		if o.Digest.IsZero() || o.Size < 0 || o.Size > maxObject {
			return fmt.Errorf("%s has the part %s with %d bytes", i.Name, o.Digest, o.Size)
		}
	}
	return nil
}
