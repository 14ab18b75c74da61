//go:build !linux && !darwin && !freebsd

package system

func mapMemory(n int) []byte { return make([]byte, n) }

func unmapMemory([]byte) {}
