package stores

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/tidepool-oci/tidepool/bench/internal/rig"
	"github.com/tidepool-oci/tidepool/cache/base/system"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/test/programtest"
)

type job struct {
	name           string
	run            func(*site, context.Context) error
	times          int  // how often it is repeated, if it is too small to be measured once
	hasOtherClient bool // see otherClient
}

// deletions is how many images are deleted by their digests. The command deletes one more.
const deletions = 40

// jobs run in this order.
var jobs = []job{
	{name: "push", times: 200, run: func(s *site, ctx context.Context) error { return s.push(ctx, &s.servers[0].Registry) }},
	{name: "pull", times: 40, run: (*site).pullNext},
	{name: "DELETE of a digest", times: deletions, run: (*site).deleteNext},
	{name: "tidepool delete", run: (*site).deleteByCommand},
	{name: "ls of one tag", run: func(s *site, ctx context.Context) error { return s.command(ctx, "ls "+tagOf(s.tags-1)) }},
	{name: "ls", run: func(s *site, ctx context.Context) error { return s.command(ctx, "ls") }},
	{name: "purge --expired --dry-run", run: func(s *site, ctx context.Context) error { return s.command(ctx, "purge --expired --dry-run") }},
	{name: "restart", run: (*site).restartHolder, hasOtherClient: true},
	{name: "collection", run: (*site).collect, hasOtherClient: true},
}

// pullNext pulls an image that nobody has pulled yet.
func (s *site) pullNext(ctx context.Context) error {
	s.pulled++
	image, _ := imageOf(tagOf(s.tags - s.pulled))
	return s.servers[0].Registry.PullAsDocker(ctx, image)
}

func (s *site) deleteByCommand(ctx context.Context) error {
	return s.command(ctx, "delete --yes "+fullName+":"+tagOf(s.tags/5))
}

func (s *site) deleteNext(ctx context.Context) error {
	s.deleted++
	image, _ := imageOf(tagOf(s.tags/5 + s.deleted))
	return s.servers[0].Registry.Send(ctx, http.MethodDelete, pathByDigest(image), http.StatusAccepted)
}

func pathByDigest(image rig.Image) string {
	return rig.ManifestPath(fullName, rig.Describe(image.Manifest).Digest.String())
}

func (s *site) command(ctx context.Context, line string) error {
	first := s.servers[0]
	cmd := exec.CommandContext(ctx, s.binary, strings.Fields(line)...)
	cmd.Env = append(programtest.Environment(s.dir), "TIDEPOOL_CONFIG="+filepath.Join(first.Dir, "config.yaml"),
		"TIDEPOOL_LISTEN="+first.Listen, "TIDEPOOL_ADMIN="+first.Admin)
	out, err := cmd.CombinedOutput()
	if cmd.ProcessState != nil {
		s.ended.cpu += cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()
	}
	isTruncated := line == "ls" && bytes.Contains(out, []byte("is truncated"))
	if err != nil && !isTruncated || bytes.Contains(out, []byte("did not respond")) {
		return errors.Join(err, fmt.Errorf("tidepool %s: %s", line, out[max(0, len(out)-500):]))
	}
	return nil
}

// collect lets the rule delete its tags, and frees the space of their images.
func (s *site) collect(ctx context.Context) error {
	for _, server := range s.servers {
		server.Config = strings.Replace(server.Config, "dry_run: true", "dry_run: false", 1)
		if err := os.WriteFile(filepath.Join(server.Dir, "config.yaml"), []byte(server.Config), 0o600); err != nil {
			return err
		}
	}
	if err := s.command(ctx, "reload"); err != nil {
		return err
	}
	if err := s.command(ctx, "purge --expired --yes"); err != nil {
		return err
	}
	var err error
	if s.bucket == nil {
		err = s.command(ctx, "purge --deleted --yes")
	} else {
		err = s.command(ctx, "purge --expired --yes") // it finds the images unused
		s.bucket.age("repos/"+fullName+"/-/unused/", 25*time.Hour)
		err = errors.Join(err, s.command(ctx, "purge --expired --yes"))
	}
	oldest, _ := imageOf(tagOf(0))
	return errors.Join(err, s.servers[0].Registry.Send(ctx, http.MethodDelete, pathByDigest(oldest), http.StatusNotFound))
}

// longestRestart is a little longer than a member waits for the replicas of pushed images.
const longestRestart = 12 * time.Minute

// restartHolder kills the server that answers for the repository, and starts it again.
func (s *site) restartHolder(ctx context.Context) error {
	holder := s.servers[s.holder]
	last, err := usageOf(ctx, holder)
	s.mu.Lock()
	s.ended = s.ended.plus(last, 1)
	holder.Kill()
	if err == nil {
		err = holder.Launch()
	}
	s.mu.Unlock()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, longestRestart)
	defer cancel()
	for _, err := holder.API.Get(ctx, "/readyz"); err != nil; _, err = holder.API.Get(ctx, "/readyz") {
		if system.Sleep(ctx, 100*time.Millisecond) != nil || !holder.Running() {
			return fmt.Errorf("the server has not become ready: %w", err)
		}
	}
	if s.kind == inCluster && s.tags > minTags {
		return system.Sleep(ctx, 30*time.Second) // until the repository has moved back
	}
	return nil
}

// findHolder finds the member that owns the repository.
func (s *site) findHolder(ctx context.Context) error {
	text, err := s.servers[0].API.Read(ctx, "/api/v1/ring?image="+fullName+":"+tagOf(0))
	var ring struct{ Owners []string }
	if err = cmp.Or(err, json.Unmarshal(text, &ring)); err != nil {
		return err
	}
	for i := range s.servers {
		if slices.Index(ring.Owners, rig.MemberName(i)) == 0 {
			s.holder = i
		}
	}
	return nil
}

// otherClient pulls and pushes through a server that is not restarted, until ctx ends. It describes how that went.
func (s *site) otherClient(ctx context.Context) (summary string, err error) {
	client := &s.servers[(s.holder+1)%len(s.servers)].Registry
	image, _ := imageOf(tagOf(s.tags - 1))
	requests := []func(context.Context) error{
		func(ctx context.Context) error { return client.PullAsDocker(ctx, image) },
		func(ctx context.Context) error { return s.push(ctx, client) },
	}
	type result struct {
		all, failed int
		slowest     time.Duration
		firstError  error
	}
	results := make([]result, len(requests))
	var clients sync.WaitGroup
	for i, request := range requests {
		clients.Go(func() {
			for r := &results[i]; system.Sleep(ctx, 500*time.Millisecond) == nil; r.all++ {
				began := time.Now()
				if err := request(context.WithoutCancel(ctx)); err != nil {
					r.failed, r.firstError = r.failed+1, cmp.Or(r.firstError, err)
				}
				r.slowest = max(r.slowest, time.Since(began))
			}
		})
	}
	clients.Wait()
	pulls, pushes := results[0], results[1]
	return fmt.Sprintf("%d of %d pulls failed, slowest %.1f s; %d of %d pushes failed, slowest %.1f s", pulls.failed, pulls.all,
		pulls.slowest.Seconds(), pushes.failed, pushes.all, pushes.slowest.Seconds()), errors.Join(pulls.firstError, pushes.firstError)
}
