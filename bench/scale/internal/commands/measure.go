package commands

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/tidepool-oci/tidepool/bench/netns"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/test/programtest"
)

// figures are what a job has cost.
type figures struct {
	job string
	err error // why it has failed

	cpu, commandCPU             time.Duration
	commandMemory, serverMemory float64 // MiB
	requests                    int
	written                     float64 // bytes
}

const (
	sampleEvery = 20 * time.Millisecond
	// Servers are idle once they have used less than idleShare of a core for a while. Members work through events once a second.
	idleShare                = 0.02
	idleFor, membersIdleFor  = 300 * time.Millisecond, 1200 * time.Millisecond
	longestJob, longestAfter = 10 * time.Minute, time.Minute
)

// measure runs a job. The error says that it cannot be measured.
func (s *site) measure(ctx context.Context, j job) (f figures, err error) {
	f.job = j.name
	if j.name == restart {
		err = s.servers[0].Stop()
	}
	requests, e := s.countRequests(ctx)
	cpu, written := s.usage()
	if err := errors.Join(err, e); err != nil {
		return f, err
	}
	switch line := cmp.Or(j.line, j.name); {
	case line == restart:
		f.err = s.servers.Start(ctx)
	case strings.HasPrefix(line, "/"):
		_, f.err = s.servers[0].API.Get(ctx, s.admin.URL+line)
	default:
		f.err = s.runCommand(ctx, line, &f)
	}
	idle := s.awaitIdle(ctx, &f)
	f.cpu, f.written = s.usage()
	f.cpu += f.commandCPU - cpu - idle
	f.written -= written
	f.requests, err = s.countRequests(ctx)
	f.requests -= requests
	return f, err
}

func (s *site) runCommand(ctx context.Context, line string, f *figures) error {
	ctx, cancel := context.WithTimeout(ctx, longestJob)
	defer cancel()
	cmd := exec.CommandContext(ctx, s.binary, strings.Fields(line)...)
	cmd.Dir = s.dir
	cmd.Env = append(programtest.Environment(s.dir), "TIDEPOOL_CONFIG="+filepath.Join(s.servers[0].Dir, "config.yaml"),
		"TIDEPOOL_LISTEN="+s.servers[0].Listen, "TIDEPOOL_ADMIN="+s.admin.Listener.Addr().String())
	log := filepath.Join(s.dir, "output")
	_ = os.Remove(log) // there is none before the first command
	p, err := programtest.Start(cmd, log)
	if err != nil {
		return err
	}
	for ; p.Running(); time.Sleep(sampleEvery) {
		memory, _, _ := netns.Process{Cmd: cmd}.Memory() // zero once it has ended
		f.commandMemory = max(f.commandMemory, memory)
		s.sampleMemory(f)
	}
	f.commandCPU = cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()
	if err, output := p.Wait(), programtest.Tail(log); err != nil && !strings.Contains(output, "the list is truncated") {
		return fmt.Errorf("%w: %s", err, output[max(0, len(output)-500):])
	}
	if text, err := os.ReadFile(log); err != nil || bytes.Contains(text, []byte("did not respond")) {
		return cmp.Or(err, errors.New("the result is incomplete, because a member or the bucket did not respond in time"))
	}
	return nil
}

func (s *site) sampleMemory(f *figures) {
	var sum float64
	for _, server := range s.servers {
		if server.Process != nil {
			memory, _, _ := server.Memory() // countRequests notices a server that has ended
			sum += memory
		}
	}
	f.serverMemory = max(f.serverMemory, sum)
}

// awaitIdle waits for the work that the servers do after their response. It returns the CPU time of the idle period.
func (s *site) awaitIdle(ctx context.Context, f *figures) (used time.Duration) {
	period := idleFor
	if s.kind == threeMembers {
		period = membersIdleFor
	}
	for began := time.Now(); ctx.Err() == nil && time.Since(began) < longestAfter; {
		before, _ := s.usage()
		for range period / sampleEvery {
			s.sampleMemory(f)
			time.Sleep(sampleEvery)
		}
		if after, _ := s.usage(); (after - before).Seconds() < idleShare*period.Seconds()*float64(len(s.servers)) {
			return after - before
		}
	}
	return 0
}

var (
	firstNumber   = regexp.MustCompile(`^(\d+)`)
	bytesWritten  = regexp.MustCompile(`(?m)^write_bytes: (\d+)`)
	requestCounts = regexp.MustCompile(`(?m)^tidepool_(?:http_requests|cluster_questions)_total\S* (\S+)`)
)

// usage returns the CPU time of the servers, and the bytes that they and the bucket have written. The scheduler's statistics are more
// exact than the ticks in /proc/PID/stat.
func (s *site) usage() (cpu time.Duration, written float64) {
	for _, server := range s.servers {
		cpu += time.Duration(sumOfFiles(server.Process, "task/*/schedstat", firstNumber))
		written += sumOfFiles(server.Process, "io", bytesWritten)
	}
	return cpu, written + sumOfFiles(s.bucket, "io", bytesWritten)
}

func sumOfFiles(p *programtest.Process, pattern string, number *regexp.Regexp) (sum float64) {
	if p == nil {
		return 0
	}
	files, _ := filepath.Glob(fmt.Sprintf("/proc/%d/%s", p.Process.Pid, pattern)) // the pattern is valid
	for _, file := range files {
		text, _ := os.ReadFile(file) // a thread may have ended
		sum += sumOf(text, number)
	}
	return sum
}

func sumOf(text []byte, number *regexp.Regexp) (sum float64) {
	for _, match := range number.FindAllSubmatch(text, -1) {
		n, _ := strconv.ParseFloat(string(match[1]), 64)
		sum += n
	}
	return sum
}

func (s *site) countRequests(ctx context.Context) (int, error) {
	log, _ := os.ReadFile(s.bucketLog()) // only a bucket has one
	n := int(s.requests.Load()) + bytes.Count(log, []byte("\n"))
	for _, server := range s.servers {
		if server.Process == nil {
			continue
		}
		metrics, err := server.API.Read(ctx, "/metrics")
		if err != nil {
			return 0, err
		}
		n += int(sumOf(metrics, requestCounts))
	}
	return n, nil
}
