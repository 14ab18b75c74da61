package backup

import (
	"context"
	"io"
	"slices"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/shared"
)

// withLastCopies adds a pin for each image that is still served although its registry has deleted it. A restored server could not fetch
// such an image again.
func (s *service) withLastCopies(ctx context.Context, pins []feature.Pin) []feature.Pin {
	positions := map[string]int{}
	for i, p := range pins {
		positions[p.Of] = i
	}
	for _, x := range s.Store.Vanished() {
		if !x.Served || x.Pinned {
			continue
		}
		tag := x.Ref()
		i, isRecorded := positions[feature.PinKey(feature.ManualOwner, tag)]
		if isRecorded && !pins[i].Undone {
			continue
		}
		parts := s.storedParts(ctx, tag.At(x.Digest), map[content.Digest]bool{})
		if len(parts) == 0 {
			parts = []cache.Part{{Ref: tag.At(x.Digest), Digest: x.Digest}} // so that export reports it as missing
		}
		name := cache.Part{Ref: tag, Desc: parts[0].Desc, AsOf: x.Confirmed}
		p := cache.Pin{Ref: tag, Owner: feature.ManualOwner, At: x.Since, Parts: slices.Insert(parts, 0, name)}
		if isRecorded { // it was unpinned, and is served all the same
			p.At = shared.Later(p.At, pins[i].At)
			pins[i] = feature.RecordOf(p)
		} else {
			pins = append(pins, feature.RecordOf(p))
		}
	}
	return pins
}

// storedParts returns a manifest and those of its parts that any member stores, or nothing if none has the manifest. An index usually
// lacks the platforms that nobody has pulled.
func (s *service) storedParts(ctx context.Context, ref content.Ref, seen map[content.Digest]bool) []cache.Part {
	if seen[ref.Digest] {
		return nil
	}
	seen[ref.Digest] = true
	at, err := s.locate(ctx, ref)
	if err != nil {
		return nil
	}
	parts := []cache.Part{{Ref: ref, Desc: at.Desc}}
	if ref.Kind != content.KindManifest {
		return parts
	}
	m, err := s.readManifest(ctx, at, ref)
	if err != nil {
		return nil
	}
	for _, platform := range m.Manifests {
		parts = append(parts, s.storedParts(ctx, ref.At(platform.Digest), seen)...)
	}
	for _, blob := range m.AllBlobs() {
		if !blob.Digest.IsZero() {
			parts = append(parts, s.storedParts(ctx, ref.Blob(blob.Digest), seen)...)
		}
	}
	return parts
}

func (s *service) readManifest(ctx context.Context, at location, ref content.Ref) (content.Manifest, error) {
	body, err := s.open(ctx, at, ref, 0)
	if err != nil {
		return content.Manifest{}, err
	}
	defer body.Close()
	data, err := io.ReadAll(io.LimitReader(body, at.Desc.Size))
	if err != nil {
		return content.Manifest{}, err
	}
	return content.ReadManifest(data)
}
