package run

import (
	"io/fs"
	"math"
	"path"
	"runtime/debug"
	"strconv"
	"strings"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/config"
)

// limitMemory sets the garbage collector's limit to 90 % of the cgroup's, which leaves space for the kernel's buffers.
// GOMEMLIMIT takes precedence.
func limitMemory(root fs.FS, own string) (limit int64, ok bool) {
	cgroup, ok := cgroupMemory(root)
	if own != "" || !ok {
		return 0, false
	}
	limit = cgroup / 10 * 9
	debug.SetMemoryLimit(limit)
	return limit, true
}

// besideCache is what the process needs in addition to a full memory cache.
const besideCache = 192 << 20

// warnMemory warns if the memory cache does not fit into the cgroup. When it is full, the garbage collector would take
// most of the CPU time, or the kernel would kill the process.
func warnMemory(root fs.FS, cache config.Size, log *zap.Logger) {
	if cgroup, ok := cgroupMemory(root); ok && cgroup < int64(cache)+besideCache {
		log.Warn("the memory limit of this container or service is too low for the memory cache: raise it to the value of least, or lower the memory "+
			"setting",
			zap.Stringer("limit", config.Size(cgroup)), zap.Stringer("memory", cache), zap.Stringer("least", cache+besideCache))
	}
}

// cgroupMemory returns the smallest memory limit of this process's cgroup and its parents, version 1 or 2, in bytes.
func cgroupMemory(root fs.FS) (int64, bool) {
	least := int64(math.MaxInt64)
	text, err := fs.ReadFile(root, "proc/self/cgroup")
	if err != nil {
		return 0, false
	}
	for line := range strings.Lines(string(text)) { // "0::/path" or "9:memory:/path" (cgroups(7))
		parts := strings.SplitN(strings.TrimSpace(line), ":", 3)
		if len(parts) != 3 {
			continue
		}
		switch {
		case parts[1] == "":
			// Above memory.high, which is systemd's MemoryHigh=, the kernel throttles the process.
			least = min(least, leastIn(root, "sys/fs/cgroup", parts[2], "memory.max"), leastIn(root, "sys/fs/cgroup", parts[2], "memory.high"))
		case strings.Contains(","+parts[1]+",", ",memory,"):
			least = min(least, leastIn(root, "sys/fs/cgroup/memory", parts[2], "memory.limit_in_bytes"))
		}
	}
	// Version 1 has no value for "none": it has the largest number of whole pages.
	const none = math.MaxInt64 >> 16 << 16
	return least, least < none
}

// leastIn returns the smallest value of file in dir and in every directory above it, up to the mount. In a container
// that sees only its own part of the tree, dir does not exist and the mount has the value.
func leastIn(root fs.FS, mount, dir, file string) int64 {
	least := int64(math.MaxInt64)
	for dir = path.Clean("/" + dir); ; dir = path.Dir(dir) {
		text, err := fs.ReadFile(root, path.Join(mount, dir, file))
		if n, bad := strconv.ParseInt(strings.TrimSpace(string(text)), 10, 64); err == nil && bad == nil {
			least = min(least, n)
		}
		if dir == "/" {
			return least
		}
	}
}
