package main

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"time"

	"github.com/tidepool-oci/tidepool/bench/internal/rig"
	"github.com/tidepool-oci/tidepool/bench/netns"
)

// machine is where and with what a run was made.
type machine struct {
	CPU      string            `json:"cpu"`
	Cores    int               `json:"cores"`
	SHA256   float64           `json:"sha256"` // MB/s on one core
	Kernel   string            `json:"kernel"`
	Go       string            `json:"go"`
	Network  string            `json:"network"`
	Commit   string            `json:"commit"`
	Command  string            `json:"command"`
	Date     string            `json:"date"`
	Versions map[string]string `json:"versions"` // of the other contestants, where they tell
}

func describe(ctx context.Context, o options) machine {
	return machine{
		CPU:     netns.CPU(),
		Cores:   runtime.NumCPU(),
		SHA256:  hashSpeed(),
		Kernel:  netns.Kernel(),
		Go:      runtime.Version(),
		Network: network(o.Inside),
		Commit:  netns.Commit(ctx),
		Command: command(o.Inside),
		Date:    time.Now().UTC().Format(time.DateOnly),
		Versions: map[string]string{
			"nginx":           version(ctx, "nginx", "-v"),
			"docker-registry": version(ctx, o.registry, "--version"),
			"zot":             version(ctx, "zot", "--version"),
			"varnish":         version(ctx, "varnishd", "-V"),
		},
	}
}

func network(inside bool) string {
	if inside {
		return "loopback in a network namespace, " + netns.Congestion()
	}
	return "the machine's loopback, " + netns.Congestion()
}

// command is what was typed: the arguments that start adds are left out.
func command(inside bool) string {
	args := os.Args[1:]
	if inside {
		args = args[:len(args)-3]
		if n := len(args) - 2; n >= 0 && args[n] == "-tidepool" {
			args = args[:n]
		}
	}
	return strings.Join(append([]string{"go run ./bench/versus"}, args...), " ")
}

// version is the first line that a program prints of itself; some print it and fail.
func version(ctx context.Context, program, flag string) string {
	path, err := rig.Installed(program)
	if err != nil {
		return ""
	}
	out, _ := exec.CommandContext(ctx, path, flag).CombinedOutput()
	first, _, _ := bytes.Cut(out, []byte("\n"))
	var zot struct{ Commit string } // it prints its version as an entry of its log
	if json.Unmarshal(first, &zot) == nil {
		return zot.Commit
	}
	return strings.TrimPrefix(string(first), path+" ") // distribution begins with its own path
}

// hashSpeed is how many MB one core hashes in a second.
func hashSpeed() float64 {
	const pieces = 1000
	piece, h, began := make([]byte, 128<<10), sha256.New(), time.Now()
	for range pieces {
		h.Write(piece)
	}
	return float64(pieces*len(piece)) / time.Since(began).Seconds() / 1e6
}
