//go:build !linux && !darwin && !freebsd

package system

import (
	"syscall"
	"time"
)

// Memory is not known.
func Memory() int64 { return 0 }

// LimitSilence does nothing.
func LimitSilence(syscall.RawConn, time.Duration) error { return nil }
