package stores

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"sync"
	"time"

	"github.com/tidepool-oci/tidepool/bench/internal/rig"
	"github.com/tidepool-oci/tidepool/cache/base/system"
)

// usage is what has been used so far.
type usage struct {
	cpu                    time.Duration
	requests, lists, bytes float64
}

// plus adds another usage, or with a factor of -1 subtracts it.
func (u usage) plus(v usage, factor float64) usage {
	return usage{u.cpu + time.Duration(factor)*v.cpu, u.requests + factor*v.requests, u.lists + factor*v.lists, u.bytes + factor*v.bytes}
}

// figures are what a job has cost.
type figures struct {
	usage
	memory      float64 // MiB
	otherClient string
}

func (s *site) measure(ctx context.Context, j job) (f figures, err error) {
	before, err := s.usage(ctx)
	if err != nil {
		return f, err
	}
	during, stop := context.WithCancel(ctx)
	var watchers sync.WaitGroup
	var otherError error
	watchers.Go(func() { f.memory = s.peakMemory(during) })
	if j.hasOtherClient && (j.name != "restart" || s.kind == inCluster) {
		watchers.Go(func() { f.otherClient, otherError = s.otherClient(during) })
	}
	for n := 0; n < max(1, j.times) && err == nil; n++ {
		err = j.run(s, ctx)
	}
	stop()
	watchers.Wait()
	idle := s.awaitIdle(ctx)
	after, usageError := s.usage(ctx)
	f.usage = after.plus(before, -1)
	f.cpu -= idle
	return f, errors.Join(err, otherError, usageError)
}

func (s *site) peakMemory(ctx context.Context) (peak float64) {
	for isOver := false; !isOver; isOver = system.Sleep(ctx, 50*time.Millisecond) != nil {
		s.mu.Lock()
		for _, server := range s.servers {
			if server.Process != nil {
				memory, _, _ := server.Memory() // usage notices a server that has ended
				peak = max(peak, memory)
			}
		}
		s.mu.Unlock()
	}
	return peak
}

// awaitIdle waits for the work that the servers do after their response. It returns the CPU time of the idle period.
func (s *site) awaitIdle(ctx context.Context) time.Duration {
	const period, idleShare, longest = 1200 * time.Millisecond, 0.02, 5 * time.Minute
	cpu := func() (sum time.Duration) {
		for _, server := range s.servers {
			sum += cpuOf(server)
		}
		return sum
	}
	for began := time.Now(); time.Since(began) < longest; {
		before := cpu()
		if system.Sleep(ctx, period) != nil {
			break
		}
		if used := cpu() - before; used.Seconds() < idleShare*period.Seconds()*float64(len(s.servers)) {
			return used
		}
	}
	return 0
}

var (
	firstNumber  = regexp.MustCompile(`^(\d+)`)
	bytesWritten = regexp.MustCompile(`(?m)^wchar: (\d+)`)
	requestCount = regexp.MustCompile(`(?m)^tidepool_http_requests_total\S* (\S+)`)
)

func (s *site) usage(ctx context.Context) (usage, error) {
	all := s.ended
	if s.bucket != nil {
		all = all.plus(s.bucket.usage(), 1)
	}
	for _, server := range s.servers {
		its, err := usageOf(ctx, server)
		if err != nil {
			return all, err
		}
		all = all.plus(its, 1)
	}
	return all, nil
}

func usageOf(ctx context.Context, server *rig.Server) (usage, error) {
	metrics, err := server.API.Read(ctx, "/metrics")
	return usage{cpu: cpuOf(server), requests: sumOf(metrics, requestCount), bytes: sumOfFiles(server, "io", bytesWritten)}, err
}

// cpuOf reads the scheduler's statistics, which are more exact than the ticks in /proc/PID/stat.
func cpuOf(server *rig.Server) time.Duration {
	return time.Duration(sumOfFiles(server, "task/*/schedstat", firstNumber))
}

func sumOfFiles(server *rig.Server, pattern string, number *regexp.Regexp) (sum float64) {
	if server.Process == nil {
		return 0
	}
	files, _ := filepath.Glob(fmt.Sprintf("/proc/%d/%s", server.Cmd.Process.Pid, pattern)) // the pattern is valid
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
