package run

import (
	"math"
	"runtime/debug"
	"strconv"
	"testing"
	"testing/fstest"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"
)

func TestCgroupMemory(t *testing.T) {
	for name, c := range map[string]struct {
		files map[string]string
		want  int64 // 0: none
	}{
		"none":           {nil, 0},
		"v2":             {map[string]string{"proc/self/cgroup": "0::/a/b\n", "sys/fs/cgroup/a/b/memory.max": "1000\n"}, 1000},
		"v2 unlimited":   {map[string]string{"proc/self/cgroup": "0::/a\n", "sys/fs/cgroup/a/memory.max": "max\n"}, 0},
		"v2 parent":      {map[string]string{"proc/self/cgroup": "0::/a/b\n", "sys/fs/cgroup/a/b/memory.max": "max", "sys/fs/cgroup/a/memory.max": "500"}, 500},
		"v2 high":        {map[string]string{"proc/self/cgroup": "0::/\n", "sys/fs/cgroup/memory.max": "900", "sys/fs/cgroup/memory.high": "800"}, 800},
		"v2 no high":     {map[string]string{"proc/self/cgroup": "0::/\n", "sys/fs/cgroup/memory.max": "900", "sys/fs/cgroup/memory.high": "max"}, 900},
		"v2 namespaced":  {map[string]string{"proc/self/cgroup": "0::/\n", "sys/fs/cgroup/memory.max": "700\n"}, 700},
		"v1":             {map[string]string{"proc/self/cgroup": "9:cpu,cpuacct:/x\n5:memory:/docker/abc\n", "sys/fs/cgroup/memory/docker/abc/memory.limit_in_bytes": "2000\n"}, 2000},
		"v1 own mount":   {map[string]string{"proc/self/cgroup": "5:memory:/docker/abc\n", "sys/fs/cgroup/memory/memory.limit_in_bytes": "3000\n"}, 3000},
		"v1 unlimited":   {map[string]string{"proc/self/cgroup": "5:memory:/\n", "sys/fs/cgroup/memory/memory.limit_in_bytes": "9223372036854771712\n"}, 0},
		"v1 64K pages":   {map[string]string{"proc/self/cgroup": "5:memory:/\n", "sys/fs/cgroup/memory/memory.limit_in_bytes": "9223372036854710272\n"}, 0},
		"both":           {map[string]string{"proc/self/cgroup": "5:memory:/a\n0::/b\n", "sys/fs/cgroup/memory/a/memory.limit_in_bytes": "9", "sys/fs/cgroup/b/memory.max": "8"}, 8},
		"outside":        {map[string]string{"proc/self/cgroup": "0::/../../x\n", "sys/fs/cgroup/x/memory.max": "6"}, 6},
		"not understood": {map[string]string{"proc/self/cgroup": "what\n"}, 0},
	} {
		root := fstest.MapFS{}
		for name, text := range c.files {
			root[name] = &fstest.MapFile{Data: []byte(text)}
		}
		if got, ok := cgroupMemory(root); ok != (c.want > 0) || ok && got != c.want {
			t.Errorf("%s: %d, %v; want %d", name, got, ok, c.want)
		}
	}
}

func TestMemoryLimit(t *testing.T) {
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(-1))
	debug.SetMemoryLimit(math.MaxInt64)
	root := fstest.MapFS{"proc/self/cgroup": {Data: []byte("0::/\n")}, "sys/fs/cgroup/memory.max": {Data: []byte("1073741824\n")}}
	if limit, ok := limitMemory(root, "2GiB"); ok || debug.SetMemoryLimit(-1) != math.MaxInt64 {
		t.Errorf("the operator's own limit was replaced by %d", limit)
	}
	if limit, ok := limitMemory(root, ""); !ok || limit != 1073741824/10*9 || debug.SetMemoryLimit(-1) != limit {
		t.Errorf("got %d, %v", limit, ok)
	}
}

// TestWarnMemory checks that a memory cache that does not fit into a container is named at the start, and the
// recommended limit is not.
func TestWarnMemory(t *testing.T) {
	const recommended = 256 << 20 // for the default of 64 MiB
	for limit, lines := range map[int]int{recommended: 0, recommended - 1: 1} {
		core, logs := observer.New(zap.WarnLevel)
		root := fstest.MapFS{"proc/self/cgroup": {Data: []byte("0::/\n")}, "sys/fs/cgroup/memory.max": {Data: []byte(strconv.Itoa(limit))}}
		warnMemory(root, 64<<20, zap.New(core))
		if logs.Len() != lines {
			t.Errorf("%d bytes: %v", limit, logs.All())
		}
	}
}
