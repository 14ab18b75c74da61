package cluster

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cluster/membership"
)

// The protocol for replicas has JSON documents. The receiving member decides what it accepts, and fetches it.
//
//	POST /v1/offer   offer → missingDoc        which of these objects are missing?
//	POST /v1/take    offer of one object       fetch it; the response comes when it is stored
//	POST /v1/names   []named                   digests of tags
//	POST /v1/pin     pinned                    fetch this image with all its parts, and pin it
//	POST /v1/pinned  pinsRequest → pinsResponse   which pins are in these scopes?
//	POST /v1/changes changesRequest → []changeDoc what was pushed and deleted since?
//	POST /v1/changed changeDoc       a tag was pushed; whoever has an older image of it must not serve that
const (
	offerPath = "/v1/offer"
	takePath  = "/v1/take"
	namesPath = "/v1/names"
	pinPath   = "/v1/pin"

	// maxObjects is the maximum number of objects per offer, about 200 bytes each.
	maxObjects = 500
	// maxReplySize is the maximum size of a response, which lists pins.
	maxReplySize = 2 << 20
)

type offer struct {
	Things []objectDoc `json:"things"`
	Hurry  bool        `json:"hurry,omitempty"` // the sender will leave soon, or has the only copy
}

type missingDoc struct {
	Lacks []int `json:"lacks"`          // indexes of the missing objects
	Full  bool  `json:"full,omitempty"` // more are missing, but there is no disk space
}

type objectDoc struct {
	Registry string `json:"registry"`
	Repo     string `json:"repo"`
	Kind     string `json:"kind"`
	Tag      string `json:"tag,omitempty"`
	Digest   string `json:"digest,omitempty"`
	Size     int64  `json:"size"`
	Callers  bool   `json:"callers,omitempty"` // the registry gets the clients' own logins
}

func objectDocOf(ref content.Ref, size int64) objectDoc {
	return objectDoc{Registry: ref.Registry, Repo: ref.Repo, Kind: ref.Kind.String(), Tag: ref.Tag, Digest: ref.Digest.String(), Size: size}
}

// ref returns the reference to a blob or a manifest.
func (x objectDoc) ref() (content.Ref, error) {
	ref, err := x.read()
	if err == nil && ref.Kind != content.KindBlob && ref.Kind != content.KindManifest {
		err = errInvalidRequest
	}
	return ref, err
}

// read returns the reference to an object of any kind.
func (x objectDoc) read() (ref content.Ref, err error) {
	ref = content.Ref{Registry: x.Registry, Repo: x.Repo, Tag: x.Tag}
	if ref.Kind, err = content.ParseKind(x.Kind); err != nil {
		return ref, err
	}
	if ref.Digest, err = digest(x.Digest); err != nil {
		return ref, err
	}
	if x.Size < 0 {
		return ref, errInvalidRequest
	}
	return ref, ref.Check()
}

// named is a tag and its manifest.
type named struct {
	Registry string    `json:"registry"`
	Repo     string    `json:"repo"`
	Tag      string    `json:"tag"`
	Digest   string    `json:"digest"`
	Size     int64     `json:"size"`
	Type     string    `json:"type,omitempty"`
	AsOf     time.Time `json:"as_of"` // when the registry said so
}

func (n named) ref() (content.Ref, error) {
	ref := content.Ref{Registry: n.Registry, Repo: n.Repo, Kind: content.KindManifest, Tag: n.Tag}
	if n.Size < 0 {
		return ref, errInvalidRequest
	}
	return ref, ref.Check()
}

// pinned is a pin with its parts.
type pinned struct {
	Image objectDoc `json:"image"`
	Owner string    `json:"owner"`
	At    time.Time `json:"at"`
	Parts []part    `json:"parts"`

	Subject string `json:"subject,omitempty"` // of a pushed manifest: the digest that it refers to
	Unused  string `json:"unused,omitempty"`  // why nothing uses pushed content
}

type part struct {
	objectDoc
	Is   string    `json:"is,omitempty"` // for a tag: its digest
	Type string    `json:"type,omitempty"`
	AsOf time.Time `json:"as_of,omitzero"`
}

func pinnedOf(p cache.Pin) pinned {
	doc := pinned{Image: objectDocOf(p.Ref, 0), Owner: p.Owner, At: p.At, Parts: make([]part, len(p.Parts)), Subject: p.Subject.String(),
		Unused: string(p.Unused)}
	for i, x := range p.Parts {
		doc.Parts[i] = part{objectDoc: objectDocOf(x.Ref, x.Size), Type: x.MediaType, AsOf: x.AsOf}
		if x.Ref.Mutable() {
			doc.Parts[i].Is = x.Digest.String()
		}
	}
	return doc
}

// pin decodes doc. Its parts are checked when they are pinned.
func (doc pinned) pin() (p cache.Pin, err error) {
	p = cache.Pin{Owner: content.OneLine(doc.Owner), At: doc.At, Unused: cache.Unused(content.OneLine(doc.Unused))}
	if p.Ref, err = doc.Image.ref(); err != nil || p.Owner == "" || len(p.Owner) > membership.MaxOwner || p.At.IsZero() {
		return p, errors.Join(errInvalidRequest, err)
	}
	if p.Subject, err = digest(doc.Subject); err != nil {
		return p, err
	}
	for _, x := range doc.Parts {
		y := cache.Part{AsOf: x.AsOf, Desc: content.Desc{MediaType: content.OneLine(x.Type), Size: x.Size}}
		if y.Ref, err = x.read(); err != nil {
			return p, err
		}
		y.Digest = y.Ref.Digest
		if y.Ref.Mutable() {
			if y.Digest, err = content.ParseDigest(x.Is); err != nil {
				return p, err
			}
		}
		p.Parts = append(p.Parts, y)
	}
	return p, nil
}

// post sends a JSON document and decodes the response into out. An error that is not an errMember is the member's
// response.
func (x *peerClient) post(ctx context.Context, path string, in, out any) error {
	return x.postUpTo(ctx, path, in, out, maxReplySize)
}

// postUpTo is post for a response of up to limit bytes.
func (x *peerClient) postUpTo(ctx context.Context, path string, in, out any, limit int64) error {
	b, err := json.Marshal(in)
	if err != nil {
		return err
	}
	return x.exchangeJSON(ctx, http.MethodPost, path, b, out, limit)
}

func (x *peerClient) exchangeJSON(ctx context.Context, method, path string, b []byte, out any, limit int64) error {
	req, err := http.NewRequestWithContext(ctx, method, "https://"+x.member.Addr+path, bytes.NewReader(b))
	if err != nil {
		return fmt.Errorf("%w: %s: %w", errMember, x.member.Name, err)
	}
	res, err := x.do(req)
	if err != nil {
		return fmt.Errorf("%w: %s: %w", errMember, x.member.Name, err)
	}
	b, err = io.ReadAll(io.LimitReader(res.Body, limit))
	if err = errors.Join(err, res.Body.Close()); err != nil {
		return fmt.Errorf("%w: %s: %w", errMember, x.member.Name, err)
	}
	if res.StatusCode == http.StatusBadRequest { // other errors have another status
		return fmt.Errorf("%w: %s: %w", errMember, x.member.Name, errNotUnderstood)
	}
	if res.StatusCode != http.StatusOK {
		return readFailure(b)
	}
	if err := json.Unmarshal(b, out); err != nil {
		return fmt.Errorf("%w: %s: %w", errMember, x.member.Name, err)
	}
	return nil
}
