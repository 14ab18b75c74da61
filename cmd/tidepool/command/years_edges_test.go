package command

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
)

// These stories need several rare events at once, so only a few seeds of TestSiteOverYears come upon them.

func TestReplacedImageKeepsAllItsPlatforms(t *testing.T) {
	t.Parallel()
	playStory(t, "one came after the tag had moved", "1GiB", func(s *story) {
		old := s.upstream.publish(simApp, bothPlatforms, "1", "1.4.1")
		s.carry(0, simApp+":1", simApp+":1.4.1", "--platform", amd64)
		s.upstream.publish(simApp, bothPlatforms, "1")
		s.carry(0, simApp+":1", simApp+":1.4.1")
		s.carry(0, simApp+":1")
		s.serves(simApp+":1.4.1", nil)
		s.serves(old.name(), old)
	})
}

func TestListsAfterAWrongClock(t *testing.T) {
	testenv.Extended(t)
	t.Parallel()
	// misdated imports a list from the future, and keeps its receipt.
	misdated := func(s *story, code int, images ...string) (receipt string) {
		s.command(code, "import "+s.export(s.calendar.offBy(365*simDay), append(images, "--list", "plant")...).file, "which is in the future")
		s.site.must(os.Rename(s.path("receipt.txt"), s.path("old.txt")))
		return s.path("old.txt")
	}
	playStory(t, "an old receipt gives a number that is too low", "1GiB", func(s *story) {
		s.upstream.publish(simApp, bothPlatforms, "1")
		receipt := misdated(s, 0, simApp+":1")
		s.carry(0, simApp+":1", "--have", receipt)
		s.carry(0, simApp+":1", "--have", s.path("receipt.txt"))
		next := s.upstream.publish(simApp, bothPlatforms, "1")
		file := s.write(simApp+":1", "--have", receipt)
		s.command(partlyDone, "import "+file, "--as-newest")
		s.command(0, "import --as-newest "+file)
		s.serves(simApp+":1", next)
	})
	playStory(t, "export notices a clock that went back between two uses of a receipt", "1GiB", func(s *story) {
		s.upstream.publish(simApp, bothPlatforms, "1")
		receipt := misdated(s, 0, simApp+":1")
		s.write(simApp+":1", "--have", receipt)
		_, output := commandAt(t.Context(), s.calendar.offBy(-10*simDay),
			append(s.from, "export", "-o", s.path("early.tar"), "--sign-key", s.key, "--list", "plant", "--have", receipt, simApp+":1")...)
		if !strings.Contains(output, "check its clock") {
			s.t.Errorf("want a warning about the clock, got:\n%s", output)
		}
	})
	playStory(t, "a disk that is only late is no error", "1GiB", func(s *story) {
		s.upstream.publish(simApp, bothPlatforms, "1")
		late := s.write(simApp + ":1")
		s.upstream.publish(simApp, bothPlatforms, "1")
		s.carry(0, simApp+":1", "--have", misdated(s, 0, simApp+":1"))
		s.command(0, "import "+late, "superseded")
	})
	playStory(t, "the bundle that completes an image moves no tag back", "1GiB", func(s *story) {
		s.upstream.loseLayer(s.upstream.publish(simApp, bothPlatforms, "1"))
		receipt := misdated(s, partlyDone, simApp+":1")
		s.upstream.repair()
		rest := s.export(s.calendar.now, "--want", s.path("want.txt")).file
		next := s.upstream.publish(simApp, bothPlatforms, "1")
		s.carry(0, simApp+":1", "--have", receipt)
		s.command(0, "import "+rest, "superseded")
		s.serves(simApp+":1", next)
	})
	playStory(t, "nor if the next list is dated in the past", "1GiB", func(s *story) {
		s.upstream.loseLayer(s.upstream.publish(simApp, bothPlatforms, "1"))
		s.carry(partlyDone, simApp+":1")
		s.upstream.repair()
		rest := s.export(s.calendar.now, "--want", s.path("want.txt")).file
		next := s.upstream.publish(simApp, bothPlatforms, "1")
		s.command(0, "import "+s.export(s.calendar.offBy(-365*simDay), "--list", "plant", simApp+":1", "--have", s.path("receipt.txt")).file)
		s.command(0, "import "+rest, "superseded")
		s.serves(simApp+":1", next)
	})
}

func TestWantBringsSignaturesThatWereAddedSince(t *testing.T) {
	t.Parallel()
	playStory(t, "signature", "1GiB", func(s *story) {
		r := s.upstream.publish(simApp, bothPlatforms, "1")
		s.command(failed, "import "+s.write(simApp+":1", "--since", s.write(simApp+":1")))
		s.upstream.sign(r)
		s.upstream.attest(r)
		s.command(0, "import "+s.export(s.calendar.now, "--want", s.path("want.txt")).file)
		s.serves(simApp+":1", r)
		s.hasSignatures(r, 1)
	})
}

func TestRecalledTagLeavesWithItsList(t *testing.T) {
	t.Parallel()
	playStory(t, "tag", "1GiB", func(s *story) {
		bad := s.upstream.publish(simApp, bothPlatforms, "1")
		s.upstream.publish(simApp, bothPlatforms, "2")
		s.carry(0, simApp+":1", simApp+":2")
		s.command(0, "recall --yes --because malware "+bad.name())
		s.command(0, "import --remove --yes "+s.write(simApp+":2"), "no longer on any list", bad.top.Digest.String())
		s.command(0, "recall --yes --undo "+bad.name())
		s.serves(simApp+":1", nil)
	})
}

func TestImportCountsTheDisksOfAllMembers(t *testing.T) {
	testenv.Extended(t)
	t.Parallel()
	playStory(t, "three members", "512KiB", func(s *story) {
		s.site = s.years.newSite(3, "512KiB", 0)
		var names []string
		for n := range 18 {
			s.upstream.serial = 8 * n // for a base layer of its own
			r := s.upstream.publish(fmt.Sprint(simTool, n), []string{amd64}, "1")
			names = append(names, r.repo+":1")
		}
		s.command(failed, "import "+s.write(names...), "need 865 KiB", "room for 768 KiB")
		s.command(0, "import --dry-run "+s.write(names[:12]...), "12 can be imported (576 KiB") // more than one member has
	})
}
