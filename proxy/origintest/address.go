package origintest

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"runtime"
	"sync"
	"syscall"
)

// The ports are below those that the kernel gives to outgoing connections and to listeners on port 0 (32768 and up, ip(7)), any of which
// could be in use by the time the program listens.
const lowestPort, highestPort, portsPerBlock = 10_000, 32_000, 100

// ports hands out each port once. Packages are tested in parallel, so a process first claims a block of ports by listening on the first of them.
var ports struct {
	sync.Mutex
	next, end int
	claims    []net.Listener // open until the process exits
}

// FreeAddress returns a loopback address at which nobody listens, for a program that must be told where to listen. It never returns the same
// address twice, nor one that it has returned in another running process.
func FreeAddress() (string, error) {
	ports.Lock()
	defer ports.Unlock()
	for range 1000 {
		if ports.next == ports.end {
			claimBlock()
			continue
		}
		addr := loopback(ports.next)
		ports.next++
		if isFree(addr) {
			return addr, nil
		}
	}
	return "", errors.New("no port is free on 127.0.0.1")
}

// claimBlock tries to claim a random block, and does nothing if that one is taken.
func claimBlock() {
	first := lowestPort + rand.IntN((highestPort-lowestPort)/portsPerBlock)*portsPerBlock
	if l, err := net.Listen("tcp", loopback(first)); err == nil {
		ports.claims, ports.next, ports.end = append(ports.claims, l), first+1, first+portsPerBlock
	}
}

func loopback(port int) string { return fmt.Sprintf("127.0.0.1:%d", port) }

// isFree tries both TCP and UDP, because members gossip over both.
func isFree(addr string) bool {
	// A child forked meanwhile would keep these sockets open until its exec. On macOS, net.Listen takes this lock itself, so it could deadlock.
	if runtime.GOOS == "linux" {
		finishPidfdCheck()
		syscall.ForkLock.RLock()
		defer syscall.ForkLock.RUnlock()
	}
	l, err := net.Listen("tcp", addr)
	if err != nil {
		return false
	}
	packets, err := net.ListenPacket("udp", addr)
	if err == nil {
		err = packets.Close()
	}
	return errors.Join(err, l.Close()) == nil
}

// The first time that package os deals with a process, it checks for pidfd support by cloning a child without taking syscall.ForkLock.
var finishPidfdCheck = sync.OnceFunc(func() {
	if self, err := os.FindProcess(os.Getpid()); err == nil {
		_ = self.Release()
	}
})
