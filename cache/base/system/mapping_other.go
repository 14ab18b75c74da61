//go:build !linux

package system

// ReleasePages does nothing here: the kernel takes the pages of files back when it needs memory.
func ReleasePages(uintptr, int64) {}
