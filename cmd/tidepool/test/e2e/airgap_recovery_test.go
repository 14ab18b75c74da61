package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
)

// airGapCommands returns the blocks of commands in a section of docs/air-gap.md.
func airGapCommands(t *testing.T, heading string, count int) (blocks []string) {
	t.Helper()
	text, err := os.ReadFile("../../../../docs/air-gap.md")
	must(t, err)
	_, section, _ := strings.Cut(string(text), "\n## "+heading+"\n")
	section, _, _ = strings.Cut(section, "\n## ")
	for _, block := range strings.Split(section, "```sh\n")[1:] {
		block, _, _ = strings.Cut(block, "```")
		blocks = append(blocks, block)
	}
	if len(blocks) != count {
		t.Fatalf("%q has %d blocks of commands, want %d", heading, len(blocks), count)
	}
	return blocks
}

// TestAirGapRecovery runs the manual's commands for a rehearsal and for lost disks as they are written, but for the directories.
func TestAirGapRecovery(t *testing.T) {
	testenv.Extended(t)
	signed, monthly := airGapCommands(t, "Export a signed bundle", 3), airGapCommands(t, "The monthly visit", 3)
	everything, rehearse := signed[1], signed[2]
	visit, next := monthly[1], monthly[2]
	lost := airGapCommands(t, "When a disk or a receipt is lost", 3)
	wanted, together, asNewest := lost[0], lost[1], lost[2]
	if !testenv.InNetwork(t, "docker-registry", "openssl", "bash", "crane") {
		return
	}
	v := newVisits(t, 3)
	v.run(v.site, monthly[0])
	v.online("", "crane pull --insecure $TIDEPOOL_LISTEN/docker.io/library/app:1 pulled.tar\n"+rehearse+everything)
	v.atSite(visit, "1")

	v.online("app:1\n", everything+"cp /media/usb/site.tar first.tar")
	v.atSite(visit, "1")
	v.online("app:2\n", next)
	v.site = serve(t, "--offline") // which lacks the layers that the update leaves out
	v.run(v.site, "("+visit+") 2>&1 | grep -q 'cannot be imported'\n"+strings.Split(visit, "\n")[1]+" || test -s /media/usb/want.txt")
	v.online("", wanted)
	must(t, os.Link(filepath.Join(v.dir, "first.tar"), filepath.Join(v.dir, "media/usb/first.tar")))
	v.atSite(together, "2")

	v.atSite("cp first.tar /media/usb/site.tar\n"+asNewest, "1", "2")
}
