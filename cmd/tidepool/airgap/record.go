// Package airgap decides what an import changes at a site. The site's registry stores a record of the lists and versions that it has
// been offered as an artifact, so all members of a cluster have it, and any registry can.
//
// Each tag follows the newest bundle that has it, whenever that arrives. The record only grows by merging, and is written before a tag
// moves, so neither the order of imports nor an interruption changes the result.
package airgap

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/tidepool-oci/tidepool/cache/base/retry"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/imagename"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/airgap/bundle"
	"github.com/tidepool-oci/tidepool/proxy/upstream"
)

const (
	// recordRepo is where a registry has the records: a tag for each signer.
	recordRepo = "lists"
	recordType = "application/vnd.tidepool.lists.v1+json"
	// schema is the version of a record.
	schema = 1
	// maxRecord is the size of the largest record, in bytes: that of some hundred thousand images.
	maxRecord = 64 << 20
)

// Record is what a site knows of the lists of one signer.
type Record struct {
	Schema  int                       `json:"schema"`
	Signer  string                    `json:"signer"`  // as in bundle.List; "": the record of all unsigned archives
	Lists   map[string]List           `json:"lists"`   // the newest of each name
	Brought map[string]content.Digest `json:"brought"` // images that files of this signer have brought, by their complete names

	Recalls map[string]bundle.Recall `json:"recalls,omitempty"` // the latest that files of this signer had, by their digests

	// Versions has what the signer's bundles have offered under each complete name, the oldest first. Earlier releases know only Brought.
	Versions map[string][]*version `json:"versions,omitempty"`
}

// List is a list that a site got.
type List struct {
	Number int64                     `json:"number"`
	Images map[string]content.Digest `json:"images"`           // by their complete names; zero: it could not be exported
	Lacks  []string                  `json:"lacks"`            // those that the site does not have yet
	Ranges []string                  `json:"ranges,omitempty"` // of tags, for which no image could be exported

	Written int64 `json:"written,omitempty"` // see stamp; 0: an earlier release has recorded the list
}

// names reports whether any list has an image, or a range with it that could not be exported.
func (r *Record) names(image string) bool {
	for _, l := range r.Lists {
		if _, ok := l.Images[image]; ok || slices.ContainsFunc(l.Ranges, func(text string) bool { return isIn(text, image) }) {
			return true
		}
	}
	return false
}

// isIn reports whether a range or a pattern of tags matches an image.
func isIn(text, image string) bool {
	item, err := imagename.Parse(text)
	tag, isSame := strings.CutPrefix(image, item.Name+":")
	return err == nil && isSame && len(item.Choose([]string{tag}, 0)) > 0
}

func recordRef(signer string) content.Ref {
	return content.Ref{Registry: content.ListsRegistry, Repo: recordRepo, Kind: content.KindManifest, Tag: content.Sum([]byte(signer)).Hex()}
}

// readRecords returns the records of all signers.
func readRecords(ctx context.Context, from content.Source) (map[string]*Record, error) {
	all := map[string]*Record{}
	tags, err := content.ReadTags(ctx, from, recordRef(""))
	if content.IsAbsent(err) {
		return all, nil
	}
	if err != nil {
		return nil, fmt.Errorf("the lists that the site got cannot be read: %w", err)
	}
	for _, tag := range tags {
		ref := recordRef("").Tagged(tag)
		r, _, err := readRecord(ctx, from, ref)
		switch {
		case content.IsAbsent(err):
			continue
		case err != nil:
			return nil, fmt.Errorf("the lists that the site got cannot be read: %w", err)
		case recordRef(r.Signer) == ref: // else it is something that a person has pushed
			all[r.Signer] = r
		}
	}
	return all, nil
}

// readRecord returns a record and the digest of its manifest.
func readRecord(ctx context.Context, from content.Source, ref content.Ref) (*Record, content.Digest, error) {
	_, body, err := content.ReadAll(ctx, from, ref, maxRecord)
	if err != nil {
		return nil, content.Digest{}, err
	}
	r, err := parseRecord(ctx, from, ref, body)
	return r, content.Sum(body), err
}

func parseRecord(ctx context.Context, from content.Source, ref content.Ref, body []byte) (*Record, error) {
	m, err := content.ReadManifest(body)
	if err != nil || len(m.Layers) != 1 || m.Layers[0].MediaType != recordType {
		return newRecord(""), nil
	}
	d, err := content.ParseDigest(m.Layers[0].DigestText)
	if err != nil {
		return nil, err
	}
	_, text, err := content.ReadAll(ctx, from, ref.Blob(d), maxRecord)
	if err != nil {
		return nil, err
	}
	r := newRecord("")
	if err := json.Unmarshal(text, r); err != nil {
		return nil, fmt.Errorf("%s: %w", ref, err)
	}
	if r.Schema != schema {
		return nil, fmt.Errorf("%s is of schema %d, and this tidepool reads %d: use the version that wrote it, or a newer one", ref, r.Schema, schema)
	}
	r.upgrade()
	return r, nil
}

// Registry is where a site's images and its records are. *upstream.Registries is one.
type Registry interface {
	bundle.Registry
	ReplaceManifest(ctx context.Context, ref content.Ref, mediaType string, body []byte, old content.Digest) error
}

// store writes a record to the registry in place of the one whose manifest is old.
func (r *Record) store(ctx context.Context, to Registry, old content.Digest) error {
	text, err := json.Marshal(r)
	if err != nil {
		return err
	}
	ref := recordRef(r.Signer)
	empty := []byte("{}")
	m := content.Manifest{SchemaVersion: 2, MediaType: content.TypeImage, ArtifactType: recordType,
		Config: content.Descriptor{MediaType: "application/vnd.oci.empty.v1+json", Digest: content.Sum(empty), Size: int64(len(empty))},
		Layers: []content.Descriptor{{MediaType: recordType, Digest: content.Sum(text), Size: int64(len(text))}}}
	for _, body := range [][]byte{empty, text} {
		u := upstream.Upload{Ref: ref.Blob(content.Sum(body)), Size: int64(len(body)), Data: bytes.NewReader(body)}
		if _, err := to.PushBlob(ctx, u); err != nil {
			return err
		}
	}
	body, err := json.Marshal(m)
	if err != nil {
		return err
	}
	return to.ReplaceManifest(ctx, ref, m.MediaType, body, old)
}

// changes has the tries of a change. Each may fail because another import has changed the record since it was read.
var changes = retry.Budget{Tries: 20, Final: func(err error) bool { return !errors.Is(err, content.ErrChanged) }}

// change reads the record of a signer, changes it, writes it if it differs then, and returns it. If another import changes it at the
// same time, none of the two changes is lost.
func change(ctx context.Context, at Registry, signer string, do func(*Record)) (r *Record, err error) {
	err = changes.Do(ctx, func() (int64, error) {
		r, err = changeOnce(ctx, at, signer, do)
		return 0, err
	})
	return r, err
}

func changeOnce(ctx context.Context, at Registry, signer string, do func(*Record)) (*Record, error) {
	r, old, err := readRecord(ctx, at, recordRef(signer))
	if content.IsAbsent(err) || err == nil && r.Signer != signer {
		r, err = newRecord(signer), nil
	}
	if err != nil {
		return nil, err
	}
	before, err := json.Marshal(r)
	if err != nil {
		return nil, err
	}
	do(r)
	after, err := json.Marshal(r)
	if err == nil && !bytes.Equal(before, after) {
		err = r.store(ctx, at, old)
	}
	return r, err
}

func newRecord(signer string) *Record {
	return &Record{Schema: schema, Signer: signer, Lists: map[string]List{}, Brought: map[string]content.Digest{},
		Versions: map[string][]*version{}}
}
