package command

import (
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
)

// outcome is what a command line should do. If it has no text for stderr, it must not warn.
type outcome struct {
	line           string
	code           int
	stdout, stderr string
}

func wantOutcomes(t *testing.T, all ...outcome) {
	t.Helper()
	for _, want := range all {
		code, stdout, stderr := typed(t, strings.Fields(want.line)...)
		hasTexts := strings.Contains(stdout, want.stdout) && strings.Contains(stderr, want.stderr)
		if code != want.code || !hasTexts || want.stderr == "" && strings.Contains(stderr, "warning") {
			t.Errorf("got exit code %d, stdout %q and stderr %q; want %+v", code, stdout, stderr, want)
		}
	}
}

// writeUsual writes the file that commands find by themselves.
func writeUsual(t *testing.T, text string, mode os.FileMode) (file string) {
	home := t.TempDir()
	t.Setenv("XDG_CONFIG_HOME", home)
	file = filepath.Join(home, "tidepool", "config.yaml")
	if err := os.Mkdir(filepath.Dir(file), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(file, []byte(text), mode); err != nil {
		t.Fatal(err)
	}
	return file
}

func TestRunningServerIsReachedDespiteInvalidConfiguration(t *testing.T) {
	if !testenv.InNetwork(t) {
		return
	}
	const addresses = "listen: 127.0.0.1:6000\nadmin: 127.0.0.1:6001\n"
	serveText(t, addresses)
	warning := "assuming that the server is at 127.0.0.1:6001"
	for _, mistake := range []string{"disc: 100MiB", "upstreams: {docker.io: {credentials: {username: a, password_file: gone}}}"} {
		file := writeUsual(t, addresses+mistake, 0o600)
		wantOutcomes(t, []outcome{
			{"health --live", 0, "ok", warning}, {"status", 0, "", warning}, {"ls", 0, "", warning}, {"offline off", 0, "", warning},
			{"doctor", 1, "ERROR configuration: " + file + ":3:", warning}, {"doctor", 1, "ok    server", warning},
			{"config check", 2, "", file},
			{"config show", 2, "", file}, {"access check anyone admin", 2, "", file}, {"token list", 2, "", file}, {"version", 0, "", ""},
			{"health --admin nonsense", 1, "", "cannot find the admin listener"}, {"health --config gone", 1, "", "cannot find the admin listener"},
		}...)
	}
	writeUsual(t, "admin: off\nmetrics: 127.0.0.1:6001\ndisc: 1GiB", 0o600)
	wantOutcomes(t, outcome{"health", 0, "ok", warning})

	serveText(t, "") // another server, at the default address
	guess := "assuming that the server is at 127.0.0.1:5001"
	for _, text := range []string{"admin: [", "some text", "", "admn: 127.0.0.1:6001", "admin: nonsense"} {
		writeUsual(t, text, 0o600)
		wantOutcomes(t, []outcome{
			{"health --live", 0, "ok", guess}, {"ls", 0, "", guess},
			{"offline on", 1, "", "cannot find the admin listener"}, {"pin alpine", 1, "", "cannot find the admin listener"},
			{"offline off --admin 127.0.0.1:6001", 0, "", warning}, {"offline off --server 127.0.0.1:6001", 0, "", ""},
		}...)
	}
}

func TestUnreadableConfigurationIsNotTakenForTheDefaults(t *testing.T) {
	if !testenv.InNetwork(t) {
		return
	}
	serveText(t, "")
	file := writeUsual(t, "access: {rules: [{who: anyone, deny: pull}]}", 0)
	runtime.LockOSThread() // never unlocked, so the thread that has given up root's rights ends with the test
	header := unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}
	if err := unix.Capset(&header, &new([2]unix.CapUserData)[0]); err != nil {
		t.Fatal(err)
	}
	const denied = "permission denied: run this as a user who may read the file"
	const warning = "warning: continuing without the configuration file"
	wantOutcomes(t, []outcome{
		{"serve --data " + t.TempDir(), 2, "", denied}, {"config check", 2, "", denied}, {"config show", 2, "", denied},
		{"access check anyone pull alpine", 2, "", denied},
		{"health", 0, "ok", ""}, {"status", 0, "", ""}, {"ls", 0, "", ""}, {"offline off", 0, "", ""},
		{"setup docker", 0, "127.0.0.1:5000", warning}, {"token list", 2, "", warning},
		{"doctor --admin 127.0.0.1:5001", 1, "ok    server", ""}, {"doctor --server 127.0.0.1:5001", 0, "ok    server", ""},
		{"version", 0, "", ""}, {"help", 0, "", ""},
	}...)
	if code, out, _ := typed(t, "doctor"); code != 1 || !strings.Contains(out, denied) || strings.Count(out, "\n") != 2 {
		t.Errorf("doctor: exit code %d, want 1 and only the unreadable file: %s", code, out)
	}
	if err := os.Chmod(filepath.Dir(file), 0); err != nil {
		t.Fatal(err)
	}
	defer os.Chmod(filepath.Dir(file), 0o700)
	wantOutcomes(t, outcome{"access check anyone pull alpine", 0, "yes", ""}) // as with another user's $HOME
}

func TestUnreadableConfigurationMayDescribeAServerElsewhere(t *testing.T) {
	if !testenv.InNetwork(t) {
		return
	}
	other := startOtherRegistry(t, "127.0.0.1:5000")
	file := writeUsual(t, "{}", 0o600)
	if err := errors.Join(os.Remove(file), os.Symlink("unmounted", file)); err != nil {
		t.Fatal(err)
	}
	wantOutcomes(t, outcome{"delete --yes apps.corp/app:1", 1, "", "is not tidepool: specify tidepool's address"})
	if n := other.used.Load(); n > 0 {
		t.Errorf("the other registry got %d requests, want none", n)
	}
}

func TestDanglingLinkIsNotTakenForTheDefaults(t *testing.T) {
	for _, link := range []string{"tidepool/config.yaml", "tidepool"} {
		home := filepath.Dir(filepath.Dir(writeUsual(t, "{}", 0o600)))
		link = filepath.Join(home, link)
		if err := errors.Join(os.RemoveAll(link), os.Symlink(filepath.Join(home, "unmounted"), link)); err != nil {
			t.Fatal(err)
		}
		dangling := link + " is a symbolic link to"
		wantOutcomes(t, []outcome{
			{"config check", 2, "", dangling}, {"access check anyone pull alpine", 2, "", dangling}, {"version", 0, "", ""},
			{"setup docker --address 127.0.0.1:6000 --registry docker.io", 0, "127.0.0.1:6000", "warning: continuing without the configuration file"},
		}...)
		if !t.Failed() { // or it would keep running
			wantOutcomes(t, outcome{"serve --listen 127.0.0.1:0 --admin off --data " + t.TempDir(), 2, "", dangling})
		}
	}
}
