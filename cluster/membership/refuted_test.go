package membership_test

import (
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cluster/membership"
)

// accusation returns a packet that declares a member suspect, as a member sends that has lost contact (memberlist's
// net.go). The accused member refutes it.
func accusation(t *testing.T, name string, incarnation uint32) []byte {
	t.Helper()
	msg := append([]byte{3, 0x83, 0xab}, "Incarnation\xce"...) // MessagePack: a map of three
	msg = binary.BigEndian.AppendUint32(msg, incarnation)
	msg = append(append(msg, 0xa4), "Node"...)
	msg = append(append(msg, 0xa0|byte(len(name))), name...)
	msg = append(append(msg, 0xa4), "From\xa1x"...)
	return sealed(t, msg, false)
}

// refutations pauses a member in the middle of a refutation. memberlist logs each one while it holds the lock of its state.
type refutations struct {
	pause   atomic.Bool
	paused  chan struct{}
	resume  chan struct{}
	dropped atomic.Bool // the member has noticed that memberlist dropped a change
}

func (r *refutations) observe(entry zapcore.Entry) error {
	switch {
	case strings.Contains(entry.Message, "Refuting a ") && r.pause.CompareAndSwap(true, false):
		r.paused <- struct{}{}
		<-r.resume
	case strings.Contains(entry.Message, "gossip of a change was dropped"):
		r.dropped.Store(true)
	}
	return nil
}

// waitsInUpdateNode reports whether a goroutine waits for memberlist's lock in order to announce a change.
func waitsInUpdateNode() bool {
	stacks := make([]byte, 4<<20)
	for stack := range strings.SplitSeq(string(stacks[:runtime.Stack(stacks, true)]), "\n\n") {
		if strings.Contains(stack, "[sync.RWMutex.RLock") && strings.Contains(stack, ".UpdateNode(") {
			return true
		}
	}
	return false
}

// TestWhoRefutesIsHeard checks that a change of a member reaches the others even if a refutation comes between. memberlist
// drops the change if the refutation falls between the two times that UpdateNode takes the lock. The test makes that likely
// by lining UpdateNode up behind one refutation, with more accusations waiting, and tries until it has happened.
func TestWhoRefutesIsHeard(t *testing.T) {
	testenv.Slow(t)
	testenv.Extended(t)
	t.Parallel() // memberlist waits three seconds for the change that it has dropped
	r := &refutations{paused: make(chan struct{}, 1), resume: make(chan struct{})}
	core := zapcore.NewCore(zapcore.NewJSONEncoder(zapcore.EncoderConfig{}), zapcore.AddSync(io.Discard), zap.DebugLevel)
	one, two, at := real(t, func(o *membership.Options) { o.Log = zap.New(core, zap.Hooks(r.observe)) })
	defer close(r.resume)
	to, err := net.Dial("udp", at)
	if err != nil {
		t.Fatal(err)
	}
	defer to.Close()
	late, tick := time.After(2*patience), time.Tick(10*time.Millisecond)
	await := func(what string, ok func() bool) {
		t.Helper()
		for !ok() {
			select {
			case <-tick:
			case <-late:
				t.Fatalf("waited in vain for: %s; a change was dropped: %t; two sees %+v", what, r.dropped.Load(), two.View().Members["one"])
			}
		}
	}
	incarnation := uint32(1000)
	accuse := func() {
		incarnation += 1000 // higher than that of the last refutation
		to.Write(accusation(t, "one", incarnation))
	}
	for i := 0; !r.dropped.Load(); i++ {
		r.pause.Store(true)
		await("a refutation", func() bool {
			accuse()
			return len(r.paused) > 0
		})
		<-r.paused
		state := []membership.State{membership.Draining, membership.Ready}[i%2]
		one.SetState(state)
		tries := 0 // the announcer may be waiting for the lock elsewhere, and then the next round has to do
		await("the announcement of the change", func() bool {
			accuse()
			tries++
			return waitsInUpdateNode() || tries > 20
		})
		r.resume <- struct{}{}
		await(fmt.Sprintf("two hears of change %d", i+1), func() bool { return two.View().Members["one"].State == state })
	}
}
