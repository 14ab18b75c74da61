package membership

import (
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/memberlist"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"
)

// TestRefusedGossip checks that messages that could not be sent, as while the network is cut, do not count as refused.
func TestRefusedGossip(t *testing.T) {
	for line, refused := range map[string]bool{
		"[ERR] memberlist: Failed to send gossip to 10.0.0.3:7946: write udp [::]:7946->10.0.0.3:7946: sendto: no route to host":          false,
		"[ERR] memberlist: Failed to send indirect ping: write udp [::]:7946->10.0.0.3:7946: sendto: no route to host from=10.0.0.2:7946": false,
		"[ERR] memberlist: Push/Pull with m3 failed: dial tcp 10.0.0.3:7946: i/o timeout":                                                 false,
		"[ERR] memberlist: failed to receive: no installed keys could decrypt the message from=10.0.0.4:40530":                            true,
		"[ERR] memberlist: Decrypt packet failed: no installed keys could decrypt the message from=10.0.0.4:7946":                         true,
		"[ERR] memberlist: discarding packet with unacceptable label \"other\": from=10.0.0.4:7946":                                       true,
		"[WARN] memberlist: Refuting a suspect message (from: m2)":                                                                        false,
	} {
		var c counts
		if _, err := gossipLog(zap.NewNop(), &c).Writer().Write([]byte(line + "\n")); err != nil {
			t.Fatal(err)
		}
		if got := c.refused.Load(); (got == 1) != refused {
			t.Errorf("%d refused: %s", got, line)
		}
	}
}

func TestEmptyConnectionIsNoWarning(t *testing.T) {
	core, logged := observer.New(zap.InfoLevel)
	log := gossipLog(zap.New(core), new(counts))
	log.Print(`[ERR] memberlist: discarding stream with unacceptable label "": from=10.0.0.4:40530`)
	log.Print(`[ERR] memberlist: discarding stream with unacceptable label "other": from=10.0.0.4:40530`)
	if all := logged.All(); len(all) != 1 || !strings.Contains(all[0].Message, "other") {
		t.Errorf("logged %v, want only the wrong label", all)
	}
}

func TestSlowMembersAreNotBlamedOnUDP(t *testing.T) {
	// A capital letter is a member that answers a probe by UDP, and a small one the same member answering by TCP only.
	for probes, want := range map[string]bool{"a": false, "aAaAaAa": false, "abCAabBb": false, "abc": true, "aBaBa": true} {
		var c counts
		core, logged := observer.New(zap.InfoLevel)
		log := gossipLog(zap.New(core), &c)
		for probe := range strings.SplitSeq(probes, "") {
			if member := strings.ToLower(probe); member != probe {
				c.udp.NotifyPingComplete(&memberlist.Node{Name: member}, 0, nil)
			} else {
				log.Printf("[WARN] memberlist: Was able to connect to %s over TCP but UDP probes failed, network may be misconfigured", member)
			}
		}
		if got := c.udp.isBlocked(time.Now()); got != want || (logged.Len() > 0) != want {
			t.Errorf("%s: blocked is %v with %d warnings, want %v", probes, got, logged.Len(), want)
		}
	}
}
