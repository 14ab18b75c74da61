package cache

import "github.com/tidepool-oci/tidepool/cache/internal/disk"

var _ disk.SteadyFS = steadyDisk{}
