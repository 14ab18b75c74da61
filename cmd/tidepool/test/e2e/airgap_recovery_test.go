package e2e

import (
	"os"
	"path/filepath"
	"regexp"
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

// siteCommands returns the tidepool and openssl commands of the first block in docs/air-gapped-site.md that contains a text. It leaves out
// --self, which needs a static binary, and which TestGuideAirGappedSite runs.
func siteCommands(t *testing.T, text string) (commands string) {
	t.Helper()
	page, err := os.ReadFile("../../../../docs/air-gapped-site.md")
	must(t, err)
	for _, block := range strings.Split(string(page), "```sh\n")[1:] {
		if block, _, _ = strings.Cut(block, "```"); strings.Contains(block, text) {
			return strings.ReplaceAll(strings.Join(tidepoolOrOpenSSL.FindAllString(block, -1), ""), " --self", "")
		}
	}
	t.Fatalf("docs/air-gapped-site.md should have a command with %q", text)
	return ""
}

var tidepoolOrOpenSSL = regexp.MustCompile(`(?m)^(tidepool|openssl) .*\n`)

// TestAirGapRecovery runs the manual's commands for a rehearsal and for lost disks as they are written, but for the directories.
func TestAirGapRecovery(t *testing.T) {
	testenv.Extended(t)
	rehearse := airGapCommands(t, "Find the images with a trial installation", 1)[0]
	first, keys := siteCommands(t, "--self"), siteCommands(t, "-out site.key")
	visit, next := siteCommands(t, "--dry-run"), siteCommands(t, "--have")
	_, everything, _ := strings.Cut(first, "sign.pub\n")
	lost := airGapCommands(t, "When a disk or a receipt is lost", 3)
	wanted, together, asNewest := lost[0], lost[1], lost[2]
	if !testenv.InNetwork(t, "docker-registry", "openssl", "bash", "crane") {
		return
	}
	v := newVisits(t, 3)
	v.online("", "crane pull --insecure $TIDEPOOL_LISTEN/docker.io/library/app:1 pulled.tar\n"+rehearse+first)
	v.atSite(keys, "1")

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
