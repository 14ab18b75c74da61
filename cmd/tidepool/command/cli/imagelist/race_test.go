//go:build race

package imagelist

// The race detector makes sync.Pool drop items at random, so regexp allocates its large buffers again and again.
func init() { allocationsAreExact = false }
