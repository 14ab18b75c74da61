package clustertest_test

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// layerSize is just enough for members to pass a layer on to each other.
const layerSize = 1 << 20

// image has a manifest, a config and one layer.
type image struct{ tag, config, layer content.Ref }

// registry is the upstream of all members.
type registry struct {
	objects sync.Map // content.Ref → []byte
	fetches atomic.Int64
}

func (r *registry) publish(version byte) image {
	config, layer := fmt.Appendf(nil, `{"version":%d}`, version), make([]byte, layerSize)
	_, _ = rand.NewChaCha8([32]byte{version}).Read(layer) // it never fails
	manifest := fmt.Appendf(nil, `{"schemaVersion":2,"mediaType":%q,"config":{"digest":%q,"size":%d},"layers":[{"digest":%q,"size":%d}]}`,
		content.TypeImage, content.Sum(config), len(config), content.Sum(layer), len(layer))
	tag := content.Ref{Registry: "registry.test", Repo: "app", Kind: content.KindManifest, Tag: fmt.Sprint(version)}
	i := image{tag, tag.Blob(content.Sum(config)), tag.Blob(content.Sum(layer))}
	for ref, data := range map[content.Ref][]byte{tag: manifest, tag.At(content.Sum(manifest)): manifest, i.config: config, i.layer: layer} {
		r.objects.Store(ref, data)
	}
	return i
}

func (r *registry) find(ref content.Ref) (a content.Answer, data []byte, err error) {
	time.Sleep(50 * time.Millisecond)
	found, ok := r.objects.Load(ref)
	if !ok {
		return a, nil, fmt.Errorf("%s: %w", ref, content.ErrNotFound)
	}
	data = found.([]byte)
	a.Desc = content.Desc{Digest: content.Sum(data), Size: int64(len(data))}
	if ref.Kind == content.KindManifest {
		a.MediaType = content.TypeImage
	}
	return a, data, nil
}

func (r *registry) Resolve(_ context.Context, ref content.Ref, _ content.Want) (content.Answer, error) {
	a, _, err := r.find(ref)
	return a, err
}

func (r *registry) Open(_ context.Context, ref content.Ref, _ content.Want) (content.Answer, error) {
	a, data, err := r.find(ref)
	if err == nil {
		r.fetches.Add(1)
		a.Body = io.NopCloser(bytes.NewReader(data))
	}
	return a, err
}
