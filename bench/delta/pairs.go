package main

import (
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/tidepool-oci/tidepool/bench/internal/rig"
	"github.com/tidepool-oci/tidepool/bench/netns"
)

var pairNames = []string{"base", "install", "python", "node", "java", "go"}

// oldVersion returns the version that the third is compared with: the one before it of npm's packages, and for Debian's the first.
func oldVersion(name string) int {
	if name == "node" || name == "go" {
		return 2
	}
	return 1
}

// cost is what a process has taken.
type cost struct {
	time   time.Duration // of the processors
	memory int64         // the peak, in bytes; at least that of this process
}

func (c cost) String() string { return fmt.Sprintf("%.2f s, %d MB", c.time.Seconds(), c.memory/1e6) }

// run runs a command that must print a text.
func run(ctx context.Context, want string, line ...string) (cost, error) {
	cmd := exec.CommandContext(ctx, line[0], line[1:]...)
	said, err := cmd.CombinedOutput()
	if err != nil || !strings.Contains(string(said), want) {
		return cost{}, fmt.Errorf("%v: %v, want %q: %s", line, err, want, said)
	}
	s := cmd.ProcessState
	return cost{s.UserTime() + s.SystemTime(), int64(s.SysUsage().(*syscall.Rusage).Maxrss) << 10}, nil
}

// method is a way to make a delta and to apply it, and what that has taken.
type method struct {
	name        string
	delta       string // the file
	make, apply []string
	says        string // after it is applied

	size          int64
	made, applied cost
}

// measure makes the delta, and applies it several times.
func (m *method) measure(ctx context.Context, reps int) (err error) {
	if m.made, err = run(ctx, "", m.make...); err != nil {
		return err
	}
	for range reps {
		c, err := run(ctx, m.says, m.apply...)
		if err != nil {
			return err
		}
		if m.applied.time == 0 || c.time < m.applied.time {
			m.applied = c
		}
	}
	m.size, err = sizeOf(m.delta)
	return err
}

func measurePairs(ctx context.Context, o options) error {
	rig.NewTable(os.Stdout, "pair", "compressor", "new layer", "by", "delta", "to make", "to apply",
		"tidepool's size and time to apply, relative to this")
	for _, name := range o.pairs {
		delta := filepath.Join(o.Dir, "zstd")
		zstd := []string{"zstd", "-q", "-f", "--long=31", "--patch-from", o.tar(name, oldVersion(name))}
		ofTars := &method{name: "zstd, of the tars", delta: delta,
			make: slices.Concat(zstd, []string{"-9", o.tar(name, 3), "-o", delta}), apply: slices.Concat(zstd, []string{"-t", delta})}
		if err := ofTars.measure(ctx, 1); err != nil {
			return err
		}
		for _, compressor := range o.compressors {
			if err := measurePair(ctx, o, name, compressor, ofTars); err != nil {
				return err
			}
		}
	}
	return nil
}

func measurePair(ctx context.Context, o options, name, compressor string, ofTars *method) error {
	old, err := o.layer(name, oldVersion(name), compressor)
	if err != nil {
		return err
	}
	layer, err := o.layer(name, 3, compressor)
	if err != nil {
		return err
	}
	digest, size, err := digestOf(layer)
	if err != nil {
		return err
	}
	self, err := os.Executable()
	if err != nil {
		return err
	}
	delta := filepath.Join(o.Dir, "tidepool")
	child := []string{self, childWord, digest, fmt.Sprint(size)}
	ours := &method{name: "tidepool", delta: delta, says: digest,
		make: slices.Concat(child, []string{"make", delta, layer, old}), apply: slices.Concat(child, []string{"apply", delta, "-", old})}
	if err := ours.measure(ctx, o.reps); err != nil {
		return err
	}
	for _, m := range []*method{ours, ofTars} {
		relative := fmt.Sprintf("%.3f, %.2f", float64(ours.size)/float64(m.size), ours.applied.time.Seconds()/m.applied.time.Seconds())
		netns.Row(os.Stdout, name, compressor, megabytes(size), m.name, share(m.size, size), m.made.String(), m.applied.String(), relative)
	}
	return nil
}

func digestOf(file string) (digest string, size int64, err error) {
	f, err := os.Open(file)
	if err != nil {
		return "", 0, err
	}
	defer f.Close()
	sum := sha256.New()
	size, err = io.Copy(sum, f)
	return fmt.Sprintf("sha256:%x", sum.Sum(nil)), size, err
}
