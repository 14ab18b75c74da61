package upstream

import (
	"net"
	"runtime"
	"testing"
	"time"
)

func TestRoundTripReachesBeyondANearbyRelay(t *testing.T) {
	relay, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer relay.Close()
	near, err := net.Dial("tcp", relay.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer near.Close()
	const far = 100 * time.Millisecond
	if got := (distance{&conn{Conn: near}, far}).roundTrip(); got < far {
		t.Errorf("behind a relay, the round trip is %v, want the %v that the response took", got, far)
	}
	if got := (distance{&conn{Conn: near}, 1}).roundTrip(); got <= 1 && runtime.GOOS == "linux" {
		t.Errorf("the round trip is %v, want the kernel's longer one", got)
	}
	if got := (distance{wait: time.Minute}).roundTrip(); got != longestRoundTrip {
		t.Errorf("at a slow server, the round trip is %v, want %v", got, longestRoundTrip)
	}
}
