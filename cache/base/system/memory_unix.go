//go:build linux || darwin || freebsd

package system

import "golang.org/x/sys/unix"

func mapMemory(n int) []byte {
	part, err := unix.Mmap(-1, 0, n, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_ANON|unix.MAP_PRIVATE)
	if err != nil {
		panic("out of memory: " + err.Error()) // as for make
	}
	return part
}

func unmapMemory(part []byte) { _ = unix.Munmap(part) }
