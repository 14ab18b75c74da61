package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	"github.com/tidepool-oci/tidepool/bench/internal/rig"
	"github.com/tidepool-oci/tidepool/bench/netns"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/test/programtest"
)

const (
	startTime     = time.Second // in which a server makes its first requests
	storageKey    = "bench"
	storageSecret = "benchsecret"
)

// storage is an object storage whose requests are counted.
type storage struct {
	*programtest.Process
	addr string // as the registries reach it
	log  string
	seen int
}

func newStorage(ctx context.Context, o options, roundTrip time.Duration) (*storage, error) {
	dir := filepath.Join(o.Dir, fmt.Sprint("storage-", roundTrip))
	if err := os.MkdirAll(filepath.Join(dir, "images"), 0o700); err != nil {
		return nil, err
	}
	s := &storage{log: dir + ".log"}
	own, p, err := rig.Rival{Dir: o.Dir}.Start(ctx, func(r rig.Rival) (*exec.Cmd, error) {
		return r.Command(o.versitygw, "", "", "--access", storageKey, "--secret", storageSecret, "--port", r.Listen, "--quiet",
			"--access-log", s.log, "posix", dir)
	})
	if err != nil {
		return nil, err
	}
	s.Process = p
	s.addr, err = far(ctx, own, roundTrip)
	return s, err
}

// requests returns how many requests came since it was last called.
func (s *storage) requests() (int, error) {
	time.Sleep(100 * time.Millisecond) // the log is written after the answer
	text, err := os.ReadFile(s.log)
	n := bytes.Count(text, []byte("\n"))
	n, s.seen = n-s.seen, n
	return n, err
}

// bucketReport has the medians of images in a bucket.
type bucketReport struct {
	Schema int         `json:"schema"`
	MiB    int64       `json:"layer_mib"`
	Rows   []bucketRow `json:"rows"`
}

type bucketRow struct {
	Registry     string  `json:"registry"`
	RoundTrip    float64 `json:"round_trip_ms"`
	Push         float64 `json:"push_seconds"`
	PushRequests float64 `json:"push_requests"`
	Start        float64 `json:"start_seconds"`
	Pull         float64 `json:"pull_seconds"`
	PullRequests float64 `json:"pull_requests"`
}

// runInBucket measures images of some layers in a bucket, which is on this machine, and then at a distance.
func runInBucket(ctx context.Context, o options) error {
	r := bucketReport{Schema: 1, MiB: o.size >> 20}
	for _, roundTrip := range []time.Duration{0, o.roundTrip} {
		for _, start := range []func(context.Context, options, *storage) (*server, error){tidepoolInBucket, tidepoolDirect, distributionInBucket} {
			row, err := measureInBucket(ctx, o, roundTrip, start)
			if err != nil {
				return err
			}
			r.Rows = append(r.Rows, row)
		}
	}
	return netns.Deliver(r, r.table, o.output, "")
}

func measureInBucket(ctx context.Context, o options, roundTrip time.Duration,
	start func(context.Context, options, *storage) (*server, error)) (row bucketRow, err error) {
	o.Dir, err = os.MkdirTemp(o.Dir, "")
	if err != nil {
		return row, err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	in, err := newStorage(ctx, o, roundTrip)
	if err != nil {
		return row, err
	}
	defer func() { err = errors.Join(err, in.Stop()) }()
	pusher, err := start(ctx, o, in)
	if err != nil {
		return row, err
	}
	defer pusher.stop()
	var all samples
	for rep := range o.reps {
		fmt.Fprintf(os.Stderr, "%s, %v to the bucket, %d of %d\n", pusher.name, roundTrip, rep+1, o.reps)
		images := []image{newImage(pusher.repo, 2*rep, o.size), newImage(pusher.repo, 2*rep+1, o.size)}
		for _, i := range images {
			if err := all.push(ctx, pusher, i, in); err != nil {
				return row, fmt.Errorf("%s: push: %w", pusher.name, err)
			}
		}
		began := time.Now()
		puller, err := start(ctx, o, in) // with an empty disk
		if err != nil {
			return row, err
		}
		all.starts = append(all.starts, time.Since(began).Seconds())
		err = all.pull(ctx, puller, images, in)
		puller.stop()
		if err != nil {
			return row, fmt.Errorf("%s: pull: %w", puller.name, err)
		}
	}
	return bucketRow{pusher.name, float64(roundTrip.Milliseconds()), netns.Median(all.pushes), netns.Median(all.pushRequests), netns.Median(all.starts),
		netns.Median(all.pulls), netns.Median(all.pullRequests)}, nil
}

// samples are the seconds and the requests to the bucket of each push and pull.
type samples struct{ pushes, pushRequests, starts, pulls, pullRequests []float64 }

func (all *samples) push(ctx context.Context, s *server, i image, in *storage) error {
	if _, err := in.requests(); err != nil {
		return err
	}
	took, err := s.pushImage(ctx, i)
	if err != nil {
		return err
	}
	n, err := in.requests()
	all.pushes, all.pushRequests = append(all.pushes, took.Seconds()), append(all.pushRequests, float64(n))
	return err
}

// pull measures the first pull from a server. The requests are those of another pull, because a server that starts makes
// some of its own.
func (all *samples) pull(ctx context.Context, s *server, images []image, in *storage) error {
	began := time.Now()
	if err := s.client.PullAsDocker(ctx, images[0].Image); err != nil {
		return err
	}
	all.pulls = append(all.pulls, time.Since(began).Seconds())
	time.Sleep(startTime)
	if _, err := in.requests(); err != nil {
		return err
	}
	if err := s.client.PullAsDocker(ctx, images[1].Image); err != nil {
		return err
	}
	n, err := in.requests()
	all.pullRequests = append(all.pullRequests, float64(n))
	return err
}

func (r bucketReport) table(w io.Writer) {
	table := rig.NewTable(w, "registry", "round trip to the bucket, ms", "push, s", "requests to the bucket", "start of a new server, s",
		"its first pull, s", "requests to the bucket")
	for _, x := range r.Rows {
		table.Row(x.Registry, fmt.Sprint(x.RoundTrip), fmt.Sprintf("%.2f", x.Push), fmt.Sprint(x.PushRequests), fmt.Sprintf("%.2f", x.Start),
			fmt.Sprintf("%.2f", x.Pull), fmt.Sprint(x.PullRequests))
	}
	fmt.Fprintf(w, "\nAn image has %d layers of %d MiB.\n", layers, r.MiB)
}

func tidepoolInBucket(ctx context.Context, o options, in *storage) (*server, error) {
	return startInBucket(ctx, o, in, "tidepool", "")
}

// tidepoolDirect redirects clients to the bucket, as distribution does.
func tidepoolDirect(ctx context.Context, o options, in *storage) (*server, error) {
	return startInBucket(ctx, o, in, "tidepool with direct_clients", ", direct_clients: [127.0.0.0/8]")
}

func startInBucket(ctx context.Context, o options, in *storage, name, more string) (*server, error) {
	secret := filepath.Join(o.Dir, "secret")
	if err := os.WriteFile(secret, []byte(storageSecret), 0o600); err != nil {
		return nil, err
	}
	const config = `bucket: {url: "s3://images/tidepool", endpoint: "http://%s", access_key: %s, secret_key_file: %s%s}`
	return startTidepool(ctx, o, name, fmt.Sprintf(config, in.addr, storageKey, secret, more))
}

func distributionInBucket(ctx context.Context, o options, in *storage) (*server, error) {
	const storage = `{s3: {accesskey: %s, secretkey: %s, region: us-east-1, regionendpoint: "http://%s", forcepathstyle: true,
  secure: false, bucket: images, rootdirectory: /distribution}}`
	return startDistribution(ctx, o, "distribution", fmt.Sprintf(storage, storageKey, storageSecret, in.addr))
}
