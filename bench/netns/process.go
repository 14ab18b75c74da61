package netns

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"time"
)

// Process is a program that a benchmark has started.
type Process struct{ *exec.Cmd }

// Memory returns the resident memory in MiB: that of the process itself, and the pages of files.
func (p Process) Memory() (own, files float64, err error) {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", p.Process.Pid))
	for line := range strings.Lines(string(text)) {
		parts := strings.Fields(line)
		if len(parts) < 2 {
			continue
		}
		n, _ := strconv.ParseFloat(parts[1], 64)
		switch parts[0] {
		case "RssAnon:":
			own = n / 1024
		case "RssFile:":
			files = n / 1024
		}
	}
	return own, files, err
}

// ProcessorTime returns how long the process has used a processor.
func (p Process) ProcessorTime() (time.Duration, error) {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", p.Process.Pid))
	if err != nil {
		return 0, err
	}
	_, rest, _ := strings.Cut(string(text), ") ")
	parts := strings.Fields(rest)
	if len(parts) < 13 {
		return 0, errors.New("/proc/PID/stat is too short")
	}
	user, err := strconv.Atoi(parts[11])
	system, err2 := strconv.Atoi(parts[12])
	return time.Duration(user+system) * 10 * time.Millisecond, errors.Join(err, err2)
}
