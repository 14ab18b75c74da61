package rollout

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/tidepool-oci/tidepool/bench/internal/rig"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// layerPercents are the sizes of an image's layers: a base system, a runtime, dependencies, the application, and small ones in between.
var layerPercents = []int64{25, 1, 40, 4, 20, 9, 1}

// workload is what each member pulls in one run.
type workload struct {
	largest content.Digest
	pull    func(context.Context, *rig.Client) error
}

// publish puts new content into the registry.
func (f *fleet) publish(seed uint64) workload {
	if !f.image {
		blob := f.origin.PutBlob(repository, origintest.Synthetic(seed, f.size)).Digest()
		return workload{blob, func(ctx context.Context, c *rig.Client) error {
			_, err := c.Verify(ctx, rig.BlobPath(repository, blob), blob)
			return err
		}}
	}
	spec := origintest.Spec{Seed: seed}
	for _, percent := range layerPercents {
		spec.Layers = append(spec.Layers, origintest.Layer{Size: f.size * percent / 100, Form: origintest.Raw})
	}
	tag := fmt.Sprint("v", seed)
	image := rig.Named(repository, tag, f.origin.PutImage(repository, tag, spec))
	largest := slices.MaxFunc(image.Blobs, func(a, b rig.Descriptor) int { return cmp.Compare(a.Size, b.Size) })
	return workload{largest.Digest, func(ctx context.Context, c *rig.Client) error { return c.PullAsContainerd(ctx, image, 3) }}
}

func (w workload) timePull(ctx context.Context, c *rig.Client) (time.Duration, error) {
	began := time.Now()
	err := w.pull(ctx, c)
	return time.Since(began), err
}

// timeDirectPull measures the control: one host pulls from the registry while all others are idle.
func (f *fleet) timeDirectPull(ctx context.Context) (err error) {
	c := &rig.Client{URL: "http://" + registryAddr, Header: http.Header{"Accept": {rig.AcceptOCI}}}
	c.Transport.DialContext = f.hosts[0].Dial
	defer c.Transport.CloseIdleConnections()
	f.direct, err = f.publish(0).timePull(ctx, c)
	return err
}
