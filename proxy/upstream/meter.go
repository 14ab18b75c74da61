package upstream

import (
	"sync"
	"sync/atomic"
	"time"
)

// meter measures how fast blobs come from an endpoint: all of them together, and only while one is open. The result is the best of
// the recent samples, because the endpoint may have waited for its own upstream in others. Samples expire as new ones are taken, so
// that a link that has become slow is noticed within seconds.
type meter struct {
	mu      sync.Mutex
	open    int
	since   time.Time     // up to when took is counted
	took    time.Duration // of the current sample
	bytes   int64
	samples [32]sample
	next    int

	isBehindCache atomic.Bool // a proxy has turned a HEAD request into a GET, as caches do
}

type sample struct {
	rate int64 // bytes a second
	at   time.Time
}

// A sample counts if it is among the last minSamples, or was taken within sampleLife before the last one.
const minSamples, sampleLife = 4, 2 * time.Second

// A sample ends after sampleTime or sampleBytes. They are more than the kernel buffers for a connection.
const sampleTime, sampleBytes = 250 * time.Millisecond, 8 << 20

// add records that n bytes have come, and that more or fewer blobs are open from now on.
func (m *meter) add(now time.Time, n, opened int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.open > 0 {
		m.took += max(0, now.Sub(m.since))
	}
	m.since, m.open, m.bytes = now, m.open+opened, m.bytes+int64(n)
	if m.took >= sampleTime || m.bytes >= sampleBytes && m.took > 0 {
		m.samples[m.next] = sample{1 + int64(float64(m.bytes)/m.took.Seconds()), now}
		m.next, m.took, m.bytes = (m.next+1)%len(m.samples), 0, 0
	}
}

// rate returns bytes a second; 0: there is no sample yet.
func (m *meter) rate() int64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	back := func(n int) sample { return m.samples[(m.next+len(m.samples)-1-n)%len(m.samples)] }
	var best int64
	for n := 0; n < len(m.samples) && (n < minSamples || back(0).at.Sub(back(n).at) <= sampleLife); n++ {
		best = max(best, back(n).rate)
	}
	return best
}

// blobBody returns the body of r, of which length bytes were announced. That of a tidepool is measured.
func (c *registryClient) blobBody(r *response, length int64) *body {
	b := c.newBody(r, length)
	if r.at.knows().tidepool {
		b.meter = &r.at.meter
		b.meter.add(time.Now(), 0, 1)
	}
	return b
}
