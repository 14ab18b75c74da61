// Package system has what differs between operating systems: files, file systems, memory and sockets. It is compiled for
// each of them; a server runs on Linux, macOS and FreeBSD. Sleep, Wake, Later and Earlier are here because all may use them.
package system

import (
	"errors"
	"math"
	"math/bits"
)

// ErrLocked says that another process has the file locked.
var ErrLocked = errors.New("another process has it locked")

// Descriptor is an *os.File, or has one in it.
type Descriptor interface {
	Fd() uintptr
	Sync() error
}

// State tells two states of a file apart.
type State struct {
	device, inode     uint64
	size              int64
	modified, changed int64 // nanoseconds since 1970
}

// product is blocks times size in bytes. File systems without an end report numbers whose product is too large.
func product(blocks, size uint64) int64 {
	high, low := bits.Mul64(blocks, size)
	if high > 0 || low > math.MaxInt64 {
		return math.MaxInt64
	}
	return int64(low)
}
