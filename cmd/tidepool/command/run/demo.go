package run

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"
	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/cli"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/config"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/health"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// demoCmd shows a registry, a tidepool and clients, all on this machine.
func demoCmd() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "demo",
		Short: "Show what tidepool saves, with a registry and clients on this machine",
		Long: `Start a local registry behind a simulated network link, and compare pulls without and with the cache: a first pull, a repeat, 20 clients
at once, and a registry outage. It takes about 20 seconds. Every figure is measured, every digest is verified, and all files are removed.

With --serve, keep running with sample data instead, and print the address of the web UI. No real registry is contacted.`,
		Example: "  tidepool demo\n  tidepool demo --serve",
		Args:    cobra.NoArgs,
	}
	asJSON := cli.OutputFlags(cmd)
	keepServing := cmd.Flags().Bool("serve", false, "keep running with sample data, to try the web UI")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if *keepServing {
			return serveDemo(cmd.Context(), cmd.OutOrStdout(), *asJSON)
		}
		result, err := demo(cmd.Context(), cmd.ErrOrStderr(), demoImageSize)
		if err != nil && cmd.Context().Err() != nil {
			err = interruption{cmd.Context().Err()}
		}
		if err == nil || *asJSON {
			err = errors.Join(err, result.print(cmd.OutOrStdout(), *asJSON))
		}
		if err != nil {
			return fmt.Errorf("demo: %w", err)
		}
		return nil
	}
	return cmd
}

// interruption replaces the errors of the pulls that Ctrl-C has cut short.
type interruption struct{ error }

func (interruption) Error() string   { return "interrupted" }
func (i interruption) Unwrap() error { return i.error }

const (
	// demoLinkMbits is the speed of the registry's link. The image crosses it 24 times, which takes 20 seconds.
	demoLinkMbits = 100
	demoImageSize = 10 << 20
	// demoClients is the number of clients that pull at once.
	demoClients = 20
	// demoDisk is enough for both images twice, and less than a small /tmp in memory.
	demoDisk = "256MiB"
)

// demoActs are the situations that the demo compares.
var demoActs = []demoAct{
	{name: "cold pull", title: "First pull", clients: 1, tag: "1.0"},
	{name: "warm pull", title: "Repeat pull", clients: 1, tag: "1.0"},
	{name: "20 clients at once, cold", title: "New image, 20 clients", clients: demoClients, tag: "1.1"},
	{name: "20 clients, registry stopped", title: "Outage, 20 clients", clients: demoClients, tag: "1.1", isOutage: true},
}

type demoAct struct {
	name     string // in JSON, so it must not change
	title    string
	clients  int
	tag      string
	isOutage bool
}

// stage has the demo's registry and its images.
type stage struct {
	registry *origintest.Origin
	images   map[string]*origintest.Image // by tag
	bars     *cli.Bars
}

// demo runs each act without and with the cache. If one fails, it returns the results so far.
func demo(ctx context.Context, progress io.Writer, imageSize int64) (result demoResult, err error) {
	result = demoResult{Schema: 1, LinkMbits: demoLinkMbits}
	dir, err := os.MkdirTemp("", "tidepool-demo-")
	if err != nil {
		return result, err
	}
	defer os.RemoveAll(dir) // of our own making; what cannot be removed is small
	s := &stage{registry: origintest.New(), images: map[string]*origintest.Image{}, bars: cli.NewBars(progress)}
	defer s.bars.All.Wait()
	fmt.Fprint(progress, "Comparing pulls without and with tidepool. This takes about 20 seconds.\n\n")
	for i, tag := range []string{"1.0", "1.1"} {
		s.images[tag] = s.registry.PutImage("library/shop", tag, demoSpec(uint64(i+1), imageSize))
	}

	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return result, err
	}
	registry := s.registry.Server()
	defer registry.Close()
	go func() { _ = registry.Serve(newSharedLink(l, demoLinkMbits)) }() // if it fails, so do the pulls
	pool, err := demoPool(ctx, dir, "http://"+l.Addr().String())
	if err != nil {
		return result, err
	}
	defer func() { err = errors.Join(err, pool.Stop(context.WithoutCancel(ctx))) }()

	for _, act := range demoActs {
		if act.isOutage {
			_ = registry.Close() // the control shows whether it is down
		}
		control, err := s.measure(ctx, act, "without tidepool", l.Addr())
		result.Controls = append(result.Controls, control)
		if err != nil && !act.isOutage {
			return result, err
		}
		cached, err := s.measure(ctx, act, "with tidepool", pool.Addr)
		result.Acts = append(result.Acts, cached)
		if err != nil {
			return result, cmp.Or(demoDiskError(pool, dir), err)
		}
	}
	return result, nil
}

// measure has an act's clients pull from a server at the same time. The error is that of one of the clients that failed.
func (s *stage) measure(ctx context.Context, act demoAct, how string, from net.Addr) (row demoRow, failure error) {
	s.registry.Forget()
	img := s.images[act.tag]
	bar := s.bars.Add(act.title+", "+how, 0) // A bar that starts with a total stays on the screen when it is full.
	bar.SetTotal(int64(act.clients)*img.Size(), false)
	defer cli.RemoveBar(bar)
	client := puller{base: "http://" + from.String() + "/v2/library/shop", received: bar.IncrBy,
		header: http.Header{"Accept": {img.Top.MediaType, img.Variants[0].Manifest.MediaType}}}
	began := time.Now()
	var mu sync.Mutex
	var all sync.WaitGroup
	row = demoRow{Act: act.name, Clients: act.clients}
	for range act.clients {
		all.Go(func() {
			first, err := client.pull(ctx, act.tag, img)
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				row.Failures++
				failure = fmt.Errorf("%s, %s: %w", act.name, how, err)
				return
			}
			row.Served += img.Size()
			row.FirstByte = max(row.FirstByte, first.Seconds())
		})
	}
	all.Wait()
	row.Took = time.Since(began).Seconds()
	row.Upstream = s.registry.Bytes()
	row.Requests = s.registry.Count()
	row.Pulls = s.registry.Count(origintest.GET, origintest.Of(img.Variants[0].Manifest.Digest))
	return row, failure
}

// demoSpec is an image of three layers.
func demoSpec(seed uint64, size int64) origintest.Spec {
	layer := func(percent int64) origintest.Layer {
		return origintest.Layer{Size: size * percent / 100, Form: origintest.Raw}
	}
	return origintest.Spec{Seed: seed, Platforms: []string{"linux/amd64"}, Layers: []origintest.Layer{layer(60), layer(30), layer(10)}}
}

// demoPool starts a tidepool as serve does, without this machine's configuration.
func demoPool(ctx context.Context, dir, registryURL string) (*server.Server, error) {
	loaded, err := config.Load(config.Inputs{File: "-", Stdin: strings.NewReader(""), Flags: map[string][]string{
		"listen": {"127.0.0.1:0"}, "admin": {"127.0.0.1:0"}, "data": {dir}, "disk": {demoDisk},
		"upstream": {"docker.io=" + registryURL},
	}})
	if err != nil {
		return nil, err
	}
	return server.Start(ctx, loaded.Config, zap.NewNop(), server.Environment{Build: cli.Build()})
}

// demoDiskError explains a failure if the cache could not store the images, as on a nearly full disk.
func demoDiskError(pool *server.Server, dir string) error {
	resp, err := http.Get("http://" + pool.AdminAddr.String() + "/healthz")
	if err != nil {
		return nil
	}
	defer resp.Body.Close()
	checks, _ := io.ReadAll(resp.Body) // without them, the caller reports the pull's error
	for _, check := range health.ParseChecks(string(checks)) {
		if check.Name == "disk" {
			return fmt.Errorf("nothing can be cached in %s, so set TMPDIR to a directory on another disk (%s)", dir, check.State)
		}
	}
	return nil
}
