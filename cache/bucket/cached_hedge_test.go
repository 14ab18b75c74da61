package bucket

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidepool-oci/tidepool/cache/base/system"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/waiting"
)

// slowUpstream is a registry that takes some time to resolve a reference.
type slowUpstream struct {
	*upstream
	takes time.Duration
}

func (u slowUpstream) Resolve(ctx context.Context, ref content.Ref, want content.Want) (content.Answer, error) {
	if err := system.Sleep(ctx, u.takes); err != nil {
		return content.Answer{}, err
	}
	return u.upstream.Resolve(ctx, ref, want)
}

func TestHangingRegistryDelaysOnlyTheFirstRequestOfAPull(t *testing.T) {
	for _, access := range []Access{WithoutLogin, WithLogin} {
		synctest.Test(t, func(t *testing.T) {
			registry := newUpstream(t)
			objects := newFake()
			newSite(t, registry, objects, access).pullImage(t)
			time.Sleep(time.Hour)
			began := time.Now()
			newSite(t, slowUpstream{registry, time.Hour}, objects, access).pullImage(t)
			if took, want := time.Since(began), waiting.Limit+3*briefWait; took > want {
				t.Errorf("access %d: the pull took %v, want at most %v", access, took, want)
			}
		})
	}
}

func TestSlowRegistryStillDecidesWhoReads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		registry := newUpstream(t)
		objects := newFake()
		newSite(t, registry, objects, WithLogin).pullImage(t)
		time.Sleep(time.Hour)
		registry.err.Store(new(content.ErrDenied))
		s := newSite(t, slowUpstream{registry, waiting.Limit - time.Second}, objects, WithLogin)
		if _, err := s.pull(t.Context(), app.Blob(layerDigest)); !errors.Is(err, content.ErrDenied) {
			t.Errorf("got %v, want the registry's denial", err)
		}
	})
}
