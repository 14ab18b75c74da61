package server

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/base/system"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/config"
)

// freeFile, in the data directory, has the number of bytes that were free when the store was first used. Later the
// store itself uses some of them.
const freeFile = "free-space"

// diskBudget returns the disk budget in bytes.
func diskBudget(cfg config.Config) int64 {
	if !cfg.Disk.OfFree {
		return cfg.Disk.Of(volumeSize(cfg.Data))
	}
	return max(cfg.Disk.Of(freeFor(cfg.Data)), 1) // 0 would be the store's own default
}

// claimVariable has the size of the chart's volume claim. It is not a configuration key, because an older image would reject that.
const claimVariable = "POD_VOLUME_SIZE"

// volumeSize returns the size of the file system of dir. The volumes of k3s and kind are only directories on the node's disk, and nothing
// enforces their size, so there it is at most that of the claim.
func volumeSize(dir string) int64 {
	total := config.Space(dir)
	var claim config.Size
	if claim.UnmarshalText([]byte(os.Getenv(claimVariable))) != nil || claim <= 0 {
		return total
	}
	mounts, _ := os.ReadFile("/proc/self/mountinfo") // without it, the claim applies
	if isWholeFileSystem(string(mounts), dir) {
		return total
	}
	return min(total, int64(claim))
}

// isWholeFileSystem reports whether the root of a file system is mounted at dir, rather than one of its directories. mounts has the format
// of proc_pid_mountinfo(5), in which later mounts cover earlier ones.
func isWholeFileSystem(mounts, dir string) (isWhole bool) {
	const root, mountPoint = 3, 4
	for line := range strings.Lines(mounts) {
		if fields := strings.Fields(line); len(fields) > mountPoint && fields[mountPoint] == filepath.Clean(dir) {
			isWhole = fields[root] == "/"
		}
	}
	return isWhole
}

// checkVolume returns an error if there is no store although there must be one, or if the file system is too small for the budget and has
// no store yet. Then the volume may not be mounted, and images would fill another one. A server whose disk became smaller starts, and stores less.
func checkVolume(cfg config.Config) error {
	if cfg.DataMustExist && !cache.IsStore(cfg.Data) {
		return config.Unusable(notMounted{fmt.Errorf("data_must_exist: there is no store in %s: mount its volume; "+
			"to create a new store, start tidepool once without data_must_exist", cfg.Data)})
	}
	err := cfg.CheckDisk()
	if err == nil || cache.IsStore(cfg.Data) {
		return nil
	}
	return config.Unusable(notMounted{fmt.Errorf("disk: %w, and nothing is stored there yet: if %s is a dedicated volume, mount it; "+
		"otherwise lower the budget, or set overcommit: true if the file system grows",
		err, cfg.Data)})
}

// notMounted counts as a file that does not exist.
type notMounted struct{ error }

func (notMounted) Is(target error) bool { return target == fs.ErrNotExist }

// freeFor returns how many bytes were free for the store in dir when it was first used.
func freeFor(dir string) int64 {
	path := filepath.Join(dir, freeFile)
	if b, err := os.ReadFile(path); err == nil {
		if n, err := strconv.ParseInt(strings.TrimSpace(string(b)), 10, 64); err == nil && n > 0 {
			return n
		}
	}
	_ = os.MkdirAll(dir, 0o700) // the store reports an error later
	free, _, err := system.Space(dir)
	if err != nil {
		return 0
	}
	free += taken(dir)
	_ = os.WriteFile(path, []byte(strconv.FormatInt(free, 10)+"\n"), 0o600) // if this fails, the store cannot use space either
	return free
}

// taken returns how many bytes the files below dir use on disk.
func taken(dir string) (sum int64) {
	_ = filepath.WalkDir(dir, func(_ string, f fs.DirEntry, err error) error {
		if err != nil || f.IsDir() {
			return nil // what cannot be read is not counted
		}
		if i, err := f.Info(); err == nil {
			sum += system.Allocated(i)
		}
		return nil
	})
	return sum
}
