package bundle_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cache/test/tunetest"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/airgap/bundle"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// TestParts cuts a bundle also inside a layer. A part that is damaged or missing is named, the rest is imported, and only
// that part is brought again.
func TestParts(t *testing.T) {
	o := origintest.New()
	const large, small = "docker.io/library/large", "docker.io/library/small"
	o.PutImage(large, "1", origintest.Spec{Layers: []origintest.Layer{{Size: 4 << 20}}})
	o.PutImage(small, "1", origintest.Spec{Seed: 1})
	dir := t.TempDir()
	file := filepath.Join(dir, "site.tar")
	export(t, o, bundle.Output{File: file, PartSize: bundle.MinPart}, bundle.Request{}, small+":1", large+":1")
	files, err := filepath.Glob(file + "*")
	must(t, err)
	if len(files) != 6 || files[0] != file+".001" {
		t.Fatalf("%v", files)
	}
	sums := exec.Command("sha256sum", "-c", "site.tar.sha256")
	sums.Dir = dir
	if out, err := sums.CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
	third := file + ".003"
	good, err := os.ReadFile(third)
	must(t, err)
	for what, damage := range map[string]func() error{
		"missing": func() error { return os.Remove(third) },
		"cut":     func() error { return os.WriteFile(third, good[:1000], 0o600) },
		"a byte":  func() error { return os.WriteFile(third, append([]byte{good[0] ^ 1}, good[1:]...), 0o600) },
	} {
		t.Run(what, func(t *testing.T) {
			must(t, damage())
			b, err := bundle.Open(file, nil)
			must(t, err)
			if faults := b.Verify(func(int) {}); len(faults) != 1 || !strings.Contains(faults[0].Error(), third) {
				t.Errorf("%v; it should name %s once", faults, third)
			}
			must(t, b.Close())
			url, _ := site(t)
			results := load(t, url, file)
			if r := results[small+":1"]; r.Err != nil {
				t.Error(r.Err)
			}
			if r := results[large+":1"]; r.Err == nil || !strings.Contains(r.Err.Error(), third) || strings.Contains(r.Err.Error(), ".002") {
				t.Errorf("%v; it should name %s alone", r.Err, third)
			}
			must(t, os.WriteFile(third, good, 0o600))
			if r := load(t, url, file+".001")[large+":1"]; r.Err != nil {
				t.Error(r.Err)
			}
		})
	}
}

// interrupted is a source that ends the process, as far as the writer can tell, after a number of bytes.
type interrupted struct {
	content.Source
	mu   sync.Mutex // planning reads small blobs concurrently
	left int64
	end  context.CancelFunc
}

func (s *interrupted) Open(ctx context.Context, ref content.Ref, want content.Want) (content.Answer, error) {
	a, err := s.Source.Open(ctx, ref, want)
	if err == nil && ref.Kind == content.KindBlob {
		a.Body = &cutBody{a.Body, s}
	}
	return a, err
}

type cutBody struct {
	io.ReadCloser
	s *interrupted
}

func (b *cutBody) Read(p []byte) (int, error) {
	b.s.mu.Lock()
	defer b.s.mu.Unlock()
	if b.s.left <= 0 {
		b.s.end()
		return 0, errors.New("interrupted")
	}
	n, err := b.ReadCloser.Read(p[:min(int64(len(p)), b.s.left)])
	b.s.left -= int64(n)
	return n, err
}

// TestInterrupted interrupts an export again and again. It goes on each time, and the result is the same as without.
func TestInterrupted(t *testing.T) {
	testenv.Slow(t)
	testenv.Extended(t)
	o := origintest.New()
	const app = "docker.io/library/app"
	o.PutImage(app, "1", origintest.Spec{Layers: []origintest.Layer{{Size: 3 << 20}, {Size: 10 << 10}, {Size: 2 << 20}}})
	url := origintest.Serve(t, o).URL
	straight, broken := filepath.Join(t.TempDir(), "site.tar"), filepath.Join(t.TempDir(), "site.tar")
	seeds := tunetest.Seeds(t, 100, 0, 1, 2, 3)
	for _, part := range []int64{0, 1<<20 + 77} {
		export(t, o, bundle.Output{File: straight, PartSize: part}, bundle.Request{}, app+":1")
		for _, seed := range seeds {
			r := rand.New(rand.NewPCG(seed, 1))
			fetched, done := int64(0), false
			now := time.Unix(1e9, 0) // the bundle keeps the time of the first run that writes
			for runs := 0; !done; runs++ {
				ctx, cancel := context.WithCancel(t.Context())
				src := &interrupted{Source: registries(t, url, false), left: r.Int64N(2 << 20), end: cancel}
				budget := src.left
				plan, err := bundle.NewPlan(ctx, bundle.Request{Source: src, Images: []bundle.Wanted{{Name: nameOf(t, app+":1")}}})
				if ctx.Err() == nil { // planning reads small blobs, so it can be interrupted too
					must(t, err)
					_, _, _, err = plan.Write(ctx, bundle.Output{File: broken, PartSize: part, Now: now})
					now = now.Add(time.Second)
				}
				fetched += budget - src.left
				done = err == nil
				cancel()
				if _, err := os.Stat(broken); done != (err == nil) && part == 0 || runs > 200 {
					t.Fatalf("seed %d, run %d: done: %v, and the file: %v", seed, runs, done, err)
				}
			}
			if size := int64(5 << 20); fetched > size+size/10 {
				t.Errorf("seed %d: %d bytes were fetched", seed, fetched)
			}
			compareFiles(t, straight, broken)
		}
	}
}

// compareFiles compares the files of two bundles, and removes those of the second.
func compareFiles(t *testing.T, one, other string) {
	t.Helper()
	names, err := filepath.Glob(other + "*")
	must(t, err)
	for _, name := range names {
		got, err := os.ReadFile(name)
		must(t, err)
		want, err := os.ReadFile(one + strings.TrimPrefix(name, other))
		if err != nil || !bytes.Equal(want, got) {
			t.Errorf("%s has other bytes, %v", name, err)
		}
		must(t, os.Remove(name))
	}
}
