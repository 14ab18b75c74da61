package e2e

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"

	testenv "github.com/tidepool-oci/tidepool/cmd/tidepool/internal/test/env"

	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// unit is deploy/tidepool.service. The test applies those of its settings that have kept tidepool from working, as there is no
// systemd where it runs.
type unit string

func readUnit(t *testing.T) unit {
	t.Helper()
	return unit(read(t, "../../../../../deploy/tidepool.service"))
}

// all are the words of each line that sets key.
func (u unit) all(key string) (words []string) {
	for _, m := range regexp.MustCompile(`(?m)^`+key+`=(.*)$`).FindAllStringSubmatch(string(u), -1) {
		words = append(words, strings.Fields(m[1])...)
	}
	return words
}

// unitVar has the test run as the unit's process: it becomes the program that its arguments name.
const unitVar = "TIDEPOOL_TEST_UNIT"

// dynamicUser is the first that DynamicUser= takes.
const dynamicUser = 61184

// become runs a program as the service manager would. It does not return.
func (u unit) become(t *testing.T, args []string) {
	runtime.LockOSThread() // what follows is this thread's, and that of the program which it becomes
	if slices.Contains(u.all("ProcSubset"), "pid") {
		must(t, unix.Unshare(unix.CLONE_NEWNS))
		must(t, unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""))
		must(t, unix.Mount("proc", "/proc", "proc", 0, "subset=pid"))
	}
	for _, set := range []func(uintptr) syscall.Errno{
		func(id uintptr) syscall.Errno {
			_, _, e := syscall.RawSyscall(syscall.SYS_SETGROUPS, 0, 0, 0)
			return e
		},
		func(id uintptr) syscall.Errno {
			_, _, e := syscall.RawSyscall(syscall.SYS_SETRESGID, id, id, id)
			return e
		},
		func(id uintptr) syscall.Errno {
			_, _, e := syscall.RawSyscall(syscall.SYS_SETRESUID, id, id, id)
			return e
		},
	} {
		if e := set(dynamicUser); e != 0 {
			t.Fatal(e)
		}
	}
	must(t, unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0))
	u.restrict(t)
	env := slices.DeleteFunc(os.Environ(), func(v string) bool { return strings.HasPrefix(v, unitVar) })
	must(t, syscall.Exec(args[0], args, env))
}

// restrict refuses sockets of families that RestrictAddressFamilies= does not have.
func (u unit) restrict(t *testing.T) {
	numbers := map[string]uint32{"AF_UNIX": unix.AF_UNIX, "AF_INET": unix.AF_INET, "AF_INET6": unix.AF_INET6, "AF_NETLINK": unix.AF_NETLINK}
	const load, equal, answer = unix.BPF_LD | unix.BPF_W | unix.BPF_ABS, unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, unix.BPF_RET | unix.BPF_K
	const number, first = 0, 16 // of struct seccomp_data: the call, and its first argument
	const allow, refuse = 0x7fff0000, 0x00050000 | uint32(unix.EAFNOSUPPORT)
	filter := []unix.SockFilter{
		{Code: load, K: number}, {Code: equal, K: unix.SYS_SOCKET, Jt: 1}, {Code: answer, K: allow}, {Code: load, K: first},
	}
	for _, family := range u.all("RestrictAddressFamilies") {
		n, ok := numbers[family]
		if !ok {
			t.Fatalf("%s is not known here", family)
		}
		filter = append(filter, unix.SockFilter{Code: equal, K: n, Jf: 1}, unix.SockFilter{Code: answer, K: allow})
	}
	filter = append(filter, unix.SockFilter{Code: answer, K: refuse})
	program := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	const modeFilter = 1
	if _, _, e := syscall.RawSyscall(unix.SYS_SECCOMP, modeFilter, 0, uintptr(unsafe.Pointer(&program))); e != 0 {
		t.Fatal(e)
	}
}

// credential is where the service finds a secret that it has as a file of root's: as a copy, where the unit loads one.
func (u unit) credential(t *testing.T, dir, secret string) string {
	t.Helper()
	for _, id := range u.all("LoadCredential") {
		path := filepath.Join(dir, id)
		must(t, os.WriteFile(path, []byte(read(t, secret)), 0o400))
		must(t, os.Chown(path, dynamicUser, dynamicUser))
		return path
	}
	return secret
}

// TestUnit has tidepool at work in what the unit leaves it.
func TestUnit(t *testing.T) {
	u := readUnit(t)
	if os.Getenv(unitVar) != "" {
		u.become(t, flag.Args())
	}
	if !testenv.InNetwork(t, "nsenter", "ss") {
		return
	}
	l := newLAN(t, origintest.New())
	must(t, os.Chmod(l.secret, 0o600))
	serve := func(t *testing.T, args func(s *station, dir string) []string) (*station, *tidepool) {
		s := l.station()
		dir, err := os.MkdirTemp("", "unit") // which another user may enter
		must(t, err)
		t.Cleanup(func() { os.RemoveAll(dir) })
		p := &tidepool{t: t, addr: s.ip + ":5000", admin: s.ip + ":5001", data: filepath.Join(dir, "data"), env: []string{unitVar + "=1"}}
		must(t, os.Chmod(dir, 0o755))
		must(t, os.Mkdir(p.data, 0o700))
		must(t, os.Chown(p.data, dynamicUser, dynamicUser))
		bin, err := program()
		must(t, err)
		p.binary = filepath.Join(dir, "program")
		must(t, os.WriteFile(p.binary, []byte(read(t, bin)), 0o755))
		p.under, p.args = append([]string{"nsenter"}, s.enter(os.Args[0], "-test.run=^TestUnit$", "--")...), args(s, dir)
		p.restart()
		return s, p
	}
	t.Run("a secret that root alone can read", func(t *testing.T) {
		serve(t, func(s *station, dir string) []string {
			return []string{"--cluster-bind", s.ip + ":7946", "--cluster-secret-file", u.credential(t, dir, l.secret)}
		})
	})
	t.Run("a cluster without cluster.advertise", func(t *testing.T) {
		serve(t, func(_ *station, dir string) []string {
			readable := filepath.Join(dir, "secret")
			must(t, os.WriteFile(readable, []byte(read(t, l.secret)), 0o644))
			return []string{"--cluster-bind", "0.0.0.0:7946", "--cluster-secret-file", readable}
		})
	})
	t.Run("as many connections may wait as the kernel allows", func(t *testing.T) {
		s, _ := serve(t, func(*station, string) []string { return nil })
		most := strings.TrimSpace(run(t, nil, "nsenter", s.enter("cat", "/proc/sys/net/core/somaxconn")...))
		listens := run(t, nil, "nsenter", s.enter("ss", "-Hltn", "sport = :5000")...)
		if f := strings.Fields(listens); len(f) < 3 || f[2] != most {
			t.Errorf("want a backlog of %s: %s", most, fmt.Sprint(f))
		}
	})
}
