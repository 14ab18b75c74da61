//go:build !unix

package download

import "time"

// processCPU is unknown here, so downloads never count as limited by the CPU.
func processCPU() time.Duration { return 0 }
