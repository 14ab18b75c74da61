package commands

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"os"
	"os/exec"
	"path/filepath"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"github.com/tidepool-oci/tidepool/bench/internal/rig"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/test/programtest"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

const (
	upstream, hosted = "up.test", "apps.test"
	// minImages gives every list an image.
	minImages = 20
	clients   = 4
)

const config = `
scrub: off
well_known: false
log: {level: error}
default_upstream: %[1]s
upstreams:
  %[1]s: {endpoints: [%[2]q]}
  %[3]s: {type: hosted}
push: {rules: [{on: "%[3]s/**", newest: 1, dry_run: true}]}
`

// site is a server or a cluster with its upstream. Half of its images are cached, and half are pushed.
type site struct {
	kind, binary, dir string
	images            int

	servers  rig.Cluster
	bucket   *programtest.Process
	origin   *httptest.Server
	admin    *httptest.Server // forwards to the first server
	requests atomic.Int64     // to origin and admin
}

// imageOf returns the n-th image of a registry, and its blobs. Every other image is in one large repository, and the rest in repositories
// of ten. All share a layer.
func imageOf(registry string, n int) (rig.Image, [][]byte) {
	blobs := [][]byte{
		fmt.Appendf(nil, `{"architecture":"amd64","os":"linux","author":"%s %d"}`, registry, n),
		fmt.Appendf(nil, "%4096s", "the base layer"),
		fmt.Appendf(nil, "%4000s %95d", registry, n),
	}
	repo := "team/main"
	if n%2 == 1 {
		repo = fmt.Sprintf("team/app%06d", n/20)
	}
	described := []rig.Descriptor{rig.Describe(blobs[0]), rig.Describe(blobs[1]), rig.Describe(blobs[2])}
	return rig.NewImage(repo, fmt.Sprintf("v%06d", n), described, nil), blobs
}

// open starts the site. If stores is set, the site is filled only once, and copied from there afterwards.
func (s *site) open(ctx context.Context, stores string) error {
	origin := origintest.New()
	for n := range s.images / 2 {
		img, blobs := imageOf(upstream, n)
		for _, blob := range blobs {
			origin.PutBlob(img.Repo, origintest.Bytes(blob))
		}
		origin.PutManifest(img.Repo, img.Reference, content.TypeImage, origintest.Bytes(img.Manifest))
	}
	s.origin = s.serveCounted(origin)
	s.admin = s.serveCounted(&httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) {
		r.Out.URL.Scheme, r.Out.URL.Host = "http", s.servers[0].Admin
	}})
	saved := filepath.Join(stores, filepath.Base(s.dir))
	if _, err := os.Stat(saved); stores != "" && err == nil {
		if err := copyTree(ctx, saved, s.dir); err != nil {
			return err
		}
		return s.start(ctx)
	}
	if err := errors.Join(os.MkdirAll(filepath.Join(s.dir, "objects/images"), 0o700), s.writeLists()); err != nil {
		return err
	}
	if err := s.start(ctx); err != nil {
		return err
	}
	if err := s.fill(ctx); err != nil {
		return err
	}
	// The restart gives both ways the same beginning. Members stop together, so that none takes over the others' content.
	var stopping errgroup.Group
	for _, server := range s.servers {
		stopping.Go(server.Stop)
	}
	err := stopping.Wait()
	if err == nil && stores != "" {
		err = errors.Join(os.MkdirAll(stores, 0o700), copyTree(ctx, s.dir, saved+".new"), os.Rename(saved+".new", saved))
	}
	if err != nil {
		return err
	}
	return s.servers.Start(ctx)
}

// copyTree keeps the extended attributes, which versitygw needs.
func copyTree(ctx context.Context, from, to string) error {
	if out, err := exec.CommandContext(ctx, "cp", "-aT", from, to).CombinedOutput(); err != nil {
		return fmt.Errorf("%w: %s", err, out)
	}
	return nil
}

func (s *site) serveCounted(h http.Handler) *httptest.Server {
	return httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		s.requests.Add(1)
		h.ServeHTTP(w, req)
	}))
}

func (s *site) bucketLog() string { return filepath.Join(s.dir, "requests.log") }

func (s *site) start(ctx context.Context) (err error) {
	text := fmt.Sprintf(config, upstream, s.origin.URL, hosted)
	if s.kind == withBucket {
		const secret = "benchsecret"
		var address string
		address, s.bucket, err = rig.Rival{Dir: s.dir}.Start(ctx, func(r rig.Rival) (*exec.Cmd, error) {
			return r.Command("versitygw", "../secret", secret, "--access", "bench", "--secret", secret, "--port", r.Listen, "--quiet",
				"--access-log", s.bucketLog(), "posix", filepath.Join(s.dir, "objects"))
		})
		if err != nil {
			return err
		}
		text += fmt.Sprintf(`bucket: {url: "s3://images", endpoint: "http://%s", access_key: bench, secret_key_file: %s/secret}`, address, s.dir)
	}
	for i := 0; i == 0 || i < 3 && s.kind == threeMembers; i++ {
		server := rig.NewServer(s.binary, filepath.Join(s.dir, rig.MemberName(i)))
		server.Config = text
		server.Registry.Header = http.Header{"User-Agent": {"containerd/v2.1.0"}}
		server.Registry.Transport.MaxIdleConnsPerHost = clients
		s.servers = append(s.servers, server)
	}
	if s.kind == threeMembers {
		if err := s.servers.Join(); err != nil {
			return err
		}
	}
	return s.servers.Start(ctx)
}

// fill pulls and pushes the images, with as few requests as possible.
func (s *site) fill(ctx context.Context) error {
	all, ctx := errgroup.WithContext(ctx)
	all.SetLimit(clients)
	client := &s.servers[0].Registry
	for n := 0; n < s.images/2 && ctx.Err() == nil; n++ {
		all.Go(func() error {
			cached, _ := imageOf(upstream, n)
			return errors.Join(client.PullAsDocker(ctx, cached), push(ctx, client, n))
		})
	}
	return all.Wait()
}

func push(ctx context.Context, client *rig.Client, n int) error {
	img, blobs := imageOf(hosted, n)
	img.Repo = hosted + "/" + img.Repo
	for i, blob := range blobs {
		if isShared := i == 1; isShared && client.Send(ctx, http.MethodHead, rig.BlobPath(img.Repo, img.Blobs[i].Digest), http.StatusOK) == nil {
			continue
		}
		path := "/v2/" + img.Repo + "/blobs/uploads/?digest=" + img.Blobs[i].Digest.String()
		upload := rig.Request{Method: http.MethodPost, Path: path, Body: bytes.NewReader(blob), WantStatus: http.StatusCreated}
		if _, err := client.Do(ctx, upload); err != nil {
			return err
		}
	}
	return client.PutManifest(ctx, img)
}

func (s *site) close() {
	s.servers.Kill()
	if s.bucket != nil {
		s.bucket.Kill()
	}
	s.admin.Close()
	s.origin.Close()
	_ = os.RemoveAll(s.dir) // the caller removes the parent, and reports errors
}
