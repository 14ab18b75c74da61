package main

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/tidepool-oci/tidepool/bench/internal/rig"
)

const (
	layers       = 6
	configSize   = 2000
	pushesAtOnce = 5 // blobs of an image, as in Docker's default configuration
)

// image is an image and the content of its blobs, starting with the configuration.
type image struct {
	rig.Image
	content []layer
}

func newImage(repo string, number int, layerSize int64) (img image) {
	var blobs []rig.Descriptor
	for n, size := range append([]int64{configSize}, slices.Repeat([]int64{layerSize}, layers)...) {
		l := newLayer(uint64(1000*number+n), size)
		img.content = append(img.content, l)
		blobs = append(blobs, rig.Descriptor{Digest: l.digest, Size: size})
	}
	img.Image = rig.NewImage(repo, fmt.Sprint("v", number), blobs, nil)
	return img
}

// pushImage pushes an image as Docker does: it checks for each blob, uploads it, and then sends the manifest.
func (s *server) pushImage(ctx context.Context, img image) (time.Duration, error) {
	began := time.Now()
	uploads, uploadCtx := errgroup.WithContext(ctx)
	uploads.SetLimit(pushesAtOnce)
	for _, l := range slices.Backward(img.content) {
		uploads.Go(func() error {
			if err := s.client.Send(uploadCtx, http.MethodHead, rig.BlobPath(s.repo, l.digest), http.StatusNotFound); err != nil {
				return err
			}
			_, err := s.push(uploadCtx, l)
			return err
		})
	}
	if err := uploads.Wait(); err != nil {
		return 0, err
	}
	err := s.client.PutManifest(ctx, img.Image)
	return time.Since(began), err
}

// push uploads a layer as Docker does: a POST, one PATCH with all the content, and a PUT. It returns how long that took.
func (s *server) push(ctx context.Context, l layer) (time.Duration, error) {
	began := time.Now()
	path := "/v2/" + s.repo + "/blobs/uploads/"
	for _, step := range []rig.Request{{Method: http.MethodPost}, {Method: http.MethodPatch, Body: l.reader()}} {
		step.Path = path
		step.WantStatus = http.StatusAccepted
		res, err := s.client.Do(ctx, step)
		if err != nil {
			return 0, err
		}
		location, err := res.Location()
		if err != nil {
			return 0, err
		}
		if step.Method == http.MethodPatch {
			query := location.Query()
			query.Set("digest", l.digest.String())
			location.RawQuery = query.Encode()
		}
		path = location.String()
	}
	err := s.client.Send(ctx, http.MethodPut, path, http.StatusCreated)
	return time.Since(began), err
}
