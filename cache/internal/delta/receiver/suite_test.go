package receiver

import (
	"context"
	"io"
	"testing"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/delta"
	"github.com/tidepool-oci/tidepool/cache/sourcetest"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
	"github.com/tidepool-oci/tidepool/proxy/upstream"
)

// busyCentre is a registry that is taken for a tidepool whose deltas are never made.
type busyCentre struct{ *upstream.Registries }

func (busyCentre) Line(string) (isTidepool bool, rate int64) { return true, fastLink - 1 }

func (busyCentre) FindDelta(context.Context, content.Delta, bool) (content.Desc, error) {
	return content.Desc{}, content.ErrPending
}

// fullCache has every old layer.
type fullCache struct{}

func (fullCache) OpenBase(context.Context, content.Delta, content.Digest) (delta.Layer, io.Closer, error) {
	return delta.Layer{}, io.NopCloser(nil), nil
}

func (fullCache) RecordDelta(_, _ content.Digest) {}
func (fullCache) Hint(string) string              { return "" }
func (fullCache) LeaveHint(_, _ string)           {}

// TestReceiverIsSource runs the tests of all sources on a Receiver that waits for the delta of each blob. The server's tests apply deltas.
func TestReceiverIsSource(t *testing.T) {
	sourcetest.Run(t, func(t *testing.T, s *sourcetest.Stock) content.Source {
		hub := upstream.Config{Name: s.Registry, Endpoints: []string{origintest.Serve(t, s.Origin()).URL}}
		registries, err := upstream.New([]upstream.Config{hub}, upstream.Options{})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = registries.Close() })
		sizes := map[content.Digest]int64{}
		for _, repo := range s.Repos {
			for _, b := range repo.Blobs {
				sizes[b.Digest] = int64(len(b.Data))
			}
		}
		r := New(Options{
			Upstream: func() Upstream { return busyCentre{registries} },
			Mode:     func() Mode { return Auto },
			Earlier: func(_ context.Context, layer content.Ref) content.Earlier {
				return content.Earlier{Size: sizes[layer.Digest], Offers: [][]content.Digest{{content.Sum(nil)}}}
			},
		}, fullCache{}, nil, zap.NewNop())
		t.Cleanup(r.Close)
		return r
	})
}
