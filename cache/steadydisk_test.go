package cache

import (
	"time"

	"github.com/tidepool-oci/tidepool/cache/internal/disk"
)

// steadyDisk is the file system for tests in which weeks pass. It is checked once an hour instead of every ten seconds.
type steadyDisk struct{ disk.OS }

func (steadyDisk) CheckInterval() time.Duration { return time.Hour }
