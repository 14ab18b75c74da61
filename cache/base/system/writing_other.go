//go:build !linux || portable

package system

// StartWriting does nothing: this system has no such request.
func StartWriting(Descriptor, int64, int64, int64) {}
