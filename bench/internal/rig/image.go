package rig

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// Descriptor identifies a blob or a manifest.
type Descriptor = origintest.Descriptor

// Describe returns the digest and size of data.
func Describe(data []byte) Descriptor {
	return Descriptor{Digest: content.Sum(data), Size: int64(len(data))}
}

// ManifestPath returns the path of a manifest by tag or digest.
func ManifestPath(repo, reference string) string { return "/v2/" + repo + "/manifests/" + reference }

// BlobPath returns the path of a blob.
func BlobPath(repo string, d content.Digest) string { return "/v2/" + repo + "/blobs/" + d.String() }

// Image is a single-platform image as a client refers to it.
type Image struct {
	Repo, Reference string // the reference is a tag or a digest
	Manifest        []byte
	Blobs           []Descriptor
}

// NewImage builds an image from its blobs: the configuration, and then uncompressed layers. The subject is optional.
func NewImage(repo, tag string, blobs []Descriptor, subject *Descriptor) Image {
	blobs = slices.Clone(blobs)
	for i := range blobs {
		blobs[i].MediaType = "application/vnd.oci.image.layer.v1.tar"
	}
	blobs[0].MediaType = content.TypeConfig
	fields := map[string]any{"schemaVersion": 2, "mediaType": content.TypeImage, "config": blobs[0], "layers": blobs[1:]}
	if subject != nil {
		fields["subject"] = Descriptor{MediaType: content.TypeImage, Digest: subject.Digest, Size: subject.Size}
	}
	manifest, _ := json.Marshal(fields) // strings and numbers always encode
	return Image{repo, tag, manifest, blobs}
}

// Named gives a name to an image of origintest.
func Named(repo, reference string, img *origintest.Image) Image {
	named := Image{Repo: repo, Reference: reference, Manifest: img.Top.Content.Bytes()}
	for _, blob := range img.Blobs {
		named.Blobs = append(named.Blobs, blob.Descriptor)
	}
	return named
}

// PullAsContainerd resolves the tag with a HEAD request, fetches the manifest by digest, and then up to parallel blobs at a time.
func (c *Client) PullAsContainerd(ctx context.Context, img Image, parallel int) error {
	if err := c.Send(ctx, http.MethodHead, ManifestPath(img.Repo, img.Reference), http.StatusOK); err != nil {
		return err
	}
	return c.pull(ctx, img, content.Sum(img.Manifest).String(), parallel)
}

// PullAsDocker fetches the manifest by its reference, and then three blobs at a time.
func (c *Client) PullAsDocker(ctx context.Context, img Image) error {
	return c.pull(ctx, img, img.Reference, 3)
}

func (c *Client) pull(ctx context.Context, img Image, reference string, parallel int) error {
	if err := c.fetch(ctx, ManifestPath(img.Repo, reference), Describe(img.Manifest)); err != nil {
		return err
	}
	blobs, ctx := errgroup.WithContext(ctx)
	blobs.SetLimit(parallel)
	for _, blob := range img.Blobs {
		blobs.Go(func() error { return c.fetch(ctx, BlobPath(img.Repo, blob.Digest), blob) })
	}
	return blobs.Wait()
}

func (c *Client) fetch(ctx context.Context, path string, want Descriptor) error {
	if !c.SkipDigests {
		_, err := c.Verify(ctx, path, want.Digest)
		return err
	}
	res, err := c.Get(ctx, path)
	if err == nil && res.Size != want.Size {
		err = fmt.Errorf("GET %s: got %d bytes, want %d", path, res.Size, want.Size)
	}
	return err
}

// PutManifest pushes the manifest of an image whose blobs the registry already has.
func (c *Client) PutManifest(ctx context.Context, img Image) error {
	_, err := c.Do(ctx, Request{Method: http.MethodPut, Path: ManifestPath(img.Repo, img.Reference), Body: bytes.NewReader(img.Manifest),
		ContentType: content.TypeImage, WantStatus: http.StatusCreated})
	return err
}
