package cluster

import (
	"errors"
	"testing"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cluster/internal/transport"
)

func TestErrorToReport(t *testing.T) {
	for _, x := range []struct {
		name             string
		owner, own, want error
		isOutage         bool
	}{
		{"only the owner is cut off from the registry", content.ErrUnavailable, nil, nil, false},
		{"the registry tells this member that it has no such object", content.ErrUnavailable, content.ErrNotFound, content.ErrNotFound, false},
		{"the owner has recognized the denial as an outage", content.ErrRefusing, content.ErrDenied, content.ErrRefusing, false},
		{"only this member has tried the registry", transport.ErrMember, content.ErrUnavailable, content.ErrUnavailable, false},
		{"neither reaches the registry", content.ErrUnavailable, content.ErrUnavailable, content.ErrUnavailable, true},
	} {
		got := errorToReport("docker.io", x.owner, x.own)
		if _, isOutage := errors.AsType[*content.OutageError](got); !errors.Is(got, x.want) || isOutage != x.isOutage {
			t.Errorf("%s: got %v (outage: %t), want %v (outage: %t)", x.name, got, isOutage, x.want, x.isOutage)
		}
	}
}
