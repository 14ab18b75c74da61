package inflight

import (
	"sync"
	"sync/atomic"
)

// smallBuffer is the size of one TLS record. A connection may always have a buffer of this size.
const smallBuffer = 16 << 10

// Buffers is a pool of large buffers. They only make a transfer faster, so nobody waits for one: all pools of the process share one
// budget, and once that is used up, transfers get small buffers.
type Buffers struct {
	Size int
	pool sync.Pool
}

var (
	bufferBytes  atomic.Int64
	bufferBudget = sync.OnceValue(Share)
	smallBuffers = sync.Pool{New: func() any { return new(make([]byte, smallBuffer)) }}
)

// Get returns a buffer of p.Size bytes, or else a small one.
func (p *Buffers) Get() *[]byte {
	if bufferBytes.Add(int64(p.Size)) > bufferBudget() {
		bufferBytes.Add(-int64(p.Size))
		return smallBuffers.Get().(*[]byte)
	}
	if buf, ok := p.pool.Get().(*[]byte); ok {
		return buf
	}
	return new(make([]byte, p.Size))
}

// Put gives back a buffer that Get has returned.
func (p *Buffers) Put(buf *[]byte) {
	if len(*buf) != p.Size {
		smallBuffers.Put(buf)
		return
	}
	bufferBytes.Add(-int64(p.Size))
	p.pool.Put(buf)
}
