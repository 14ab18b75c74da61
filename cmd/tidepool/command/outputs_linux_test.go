package command

import (
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// A named pipe stands for a device, which only root could create.
func TestOutputsDoNotReplaceLinksAndPipes(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	s := startRetaining(t, newCalendar(), 1, origintest.New(), "")
	s.push("apps.test/other", "1", tinyImage(1))
	dir := t.TempDir()
	target, link, pipe := filepath.Join(dir, "target"), filepath.Join(dir, "link"), filepath.Join(dir, "pipe")
	s.must(os.Symlink("target", link))
	s.must(syscall.Mkfifo(pipe, 0o600))
	reader, err := os.OpenFile(pipe, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	s.must(err)
	defer reader.Close()

	for file, kind := range map[string]fs.FileMode{link: fs.ModeSymlink, pipe: fs.ModeNamedPipe} {
		if code, output := s.try("export", "--pushed", "-o", file); file == link {
			succeeds(t, "verify", target)
		} else if code != misused || !strings.Contains(output, "specify a regular file") {
			t.Errorf("export to a pipe: exit code %d, want it rejected: %s", code, output)
		}
		s.run("inventory", "-o", file)
		if info, err := os.Lstat(file); err != nil || info.Mode().Type() != kind {
			t.Errorf("%s was replaced (%v)", file, err)
		}
	}
	linked, _ := os.ReadFile(target)
	piped, _ := io.ReadAll(reader)
	if !strings.Contains(string(linked), "apps.test/other") || !strings.Contains(string(piped), "apps.test/other") {
		t.Errorf("the link's target has %q and the pipe %q, want the inventory in both", linked, piped)
	}
	if code, _, said := typed(t, "token", "create", "ci", "--tokens", pipe); code == 0 || !strings.Contains(said, "not a regular file") {
		t.Errorf("token create: exit code %d, want the pipe rejected: %s", code, said)
	}
}
