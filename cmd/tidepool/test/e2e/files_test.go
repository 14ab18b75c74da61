package e2e

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// Data on SMB or NFS, or owned by another user: what the system refuses there is warned of, and pulls are served.
func TestFilesOfOthers(t *testing.T) {
	testenv.Extended(t)
	needs(t, "strace")
	for name, c := range map[string]struct{ call, want string }{
		"no modes":     {"fchmodat:error=EPERM", "cannot change the mode of the data directory"},
		"no locks":     {"flock:error=EOPNOTSUPP", "cannot be locked"},
		"locks of NFS": {"flock:error=ENOLCK", "cannot be locked"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			o := origintest.New()
			const size = 1 << 20
			blob := o.PutBlob("test/files", origintest.Synthetic(1, size))
			p := prepare(t, "--upstream", "docker.io="+origintest.Serve(t, o).URL)
			call, _, _ := strings.Cut(c.call, ":")
			p.under = []string{"strace", "-D", "-f", "-o", "/dev/null", "-e", "trace=" + call, "-e", "inject=" + c.call}
			p.restart()
			if _, err := fetch("http://"+p.addr+"/v2/test/files/blobs/"+blob.Digest().String(), blob, 0, size); err != nil {
				t.Error(err)
			}
			p.awaitLog(t, c.want)
		})
	}
}

// Blocks are counted in f_frsize; f_bsize, which over a network is far more, is how much to read at once.
func TestDiskInFragments(t *testing.T) {
	testenv.Extended(t)
	needs(t, "strace")
	bin, err := program()
	must(t, err)
	// What statfs says begins with its type, f_bsize and f_blocks: here 1 MiB, and 1 Mi of them, whose f_frsize stays 4 KiB.
	const large = "inject=statfs:poke_exit=@arg2=" + "0000000000000000" + "0000100000000000" + "0000100000000000"
	_, err = try(nil, "strace", "-f", "-o", "/dev/null", "-e", "trace=statfs", "-e", large, bin, "config", "check", "--strict", "--disk", "200GiB", "--data", t.TempDir())
	if err == nil || !strings.Contains(err.Error(), "can hold (4.0 GiB") {
		t.Errorf("200 GiB on a disk of 4: %v", err)
	}
}

// A share of a file system that has no size is no budget.
func TestDiskWithoutSize(t *testing.T) {
	bin, err := program()
	must(t, err)
	data := filepath.Join("/proc", "tidepool")
	if _, err := try(nil, bin, "config", "check", "--data", data); err == nil || !strings.Contains(err.Error(), "write a number of bytes") {
		t.Errorf("80%% of nothing: %v", err)
	}
	if _, err := try(nil, bin, "config", "check", "--data", data, "--disk", "1GiB"); err != nil {
		t.Error(err)
	}
}
