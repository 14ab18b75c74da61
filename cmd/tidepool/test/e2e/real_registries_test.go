package e2e

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/google/go-containerregistry/pkg/name"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/remote"
	"github.com/google/go-containerregistry/pkg/v1/remote/transport"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/test/programtest"
)

// publicImages are two small images of each default registry. They are in different repositories and, where possible, share a layer, because
// that makes tidepool send requests that ordinary clients never do.
var publicImages = map[string][2]string{
	"docker.io":         {"library/alpine:3.19.1", "library/redis:7.2.4-alpine"},
	"gcr.io":            {"distroless/static-debian12:latest", "distroless/base-debian12:latest"},
	"ghcr.io":           {"containerd/volume-copy-up:2.1", "containerd/volume-ownership:2.1"},
	"mcr.microsoft.com": {"dotnet/runtime-deps:8.0-alpine3.19", "dotnet/runtime:8.0-alpine3.19"},
	"public.ecr.aws":    {"docker/library/alpine:3.19.1", "docker/library/redis:7.2.4-alpine"},
	"quay.io":           {"libpod/alpine:latest", "libpod/alpine_labels:latest"},
	"registry.k8s.io":   {"sig-storage/livenessprobe:v2.10.0", "sig-storage/csi-node-driver-registrar:v2.8.0"},
}

var publicPlatform = v1.Platform{OS: "linux", Architecture: "amd64"}

// TestRealRegistries is the only test that contacts other hosts' registries.
func TestRealRegistries(t *testing.T) {
	if os.Getenv("TIDEPOOL_REAL_REGISTRIES") != "1" {
		t.Skip("needs the internet: bash .ci/run registries runs it")
	}
	var results []error
	for _, registry := range slices.Sorted(maps.Keys(publicImages)) {
		t.Run(registry, func(t *testing.T) {
			err := compareWithDirect(t, registry, registry)
			results = append(results, err)
			if errors.Is(err, errControl) {
				t.Skip(err)
			}
			must(t, err)
		})
	}
	must(t, overallVerdict(results))
}

var (
	errControl    = errors.New("the direct pull failed, so tidepool was not tested")
	errAllSkipped = errors.New("no registry could be pulled from directly: check this host's internet access")
)

func overallVerdict(results []error) error {
	tested := slices.DeleteFunc(slices.Clone(results), func(err error) bool { return errors.Is(err, errControl) })
	if len(tested) == 0 {
		return errAllSkipped
	}
	return errors.Join(tested...)
}

// compareWithDirect pulls a registry's publicImages from host, and then through a new tidepool that is started with flags.
func compareWithDirect(t *testing.T, registry, host string, flags ...string) error {
	t.Helper()
	binary, err := program() // building it must not count toward the time limit
	must(t, err)
	ctx, cancel := context.WithTimeout(t.Context(), 7*time.Minute)
	defer cancel()
	images := publicImages[registry]
	want, shared, err := pullPair(ctx, host, images)
	if answer, ok := errors.AsType[*transport.Error](err); ok && answer.StatusCode == http.StatusNotFound {
		return fmt.Errorf("an image is gone from %s, so publicImages needs another: %w", registry, err)
	}
	if err != nil {
		return fmt.Errorf("%w: %w", errControl, err)
	}
	t.Logf("layers that the images share: %d", shared)

	p := prepare(t, flags...)
	for _, key := range []string{"HTTPS_PROXY", "https_proxy", "NO_PROXY", "no_proxy", "SSL_CERT_FILE", "SSL_CERT_DIR"} {
		p.env = append(p.env, key+"="+os.Getenv(key)) // the control uses them too
	}
	p.restart()
	mirror := p.addr + "/" + registry
	pull := func(step string) error {
		got, _, err := pullPair(ctx, mirror, images)
		if err != nil {
			return fmt.Errorf("%s through tidepool: %w", step, err)
		}
		if got != want {
			return fmt.Errorf("%s through tidepool: got %v, want %v", step, got, want)
		}
		return nil
	}
	if err := pull("pull"); err != nil {
		return err
	}
	if err := compareTagLists(ctx, t, host+"/"+images[0], mirror+"/"+images[0]); err != nil {
		return fmt.Errorf("tag list through tidepool: %w", err)
	}
	dir := t.TempDir()
	export := exec.CommandContext(ctx, binary, "export", "--listen", p.addr, "--admin", p.admin, "-o", filepath.Join(dir, "images.tar"),
		"--platform", publicPlatform.String(), registry+"/"+images[0], registry+"/"+images[1]) // each further platform would cost pulls
	export.Env = programtest.Environment(dir)
	if out, err := export.CombinedOutput(); err != nil {
		return fmt.Errorf("export: %w\n%s", err, out)
	}
	p.stop(t)
	p.args = append(p.args, "--offline")
	p.restart()
	return pull("offline pull")
}

// pullPair pulls two images in full, and returns their digests and the number of layers that they share.
func pullPair(ctx context.Context, from string, images [2]string) (digests [2]v1.Hash, shared int, err error) {
	var layers [2][]v1.Hash
	for i, image := range images {
		if digests[i], layers[i], err = pullVerified(ctx, from+"/"+image); err != nil {
			return digests, 0, fmt.Errorf("%s: %w", image, err)
		}
	}
	return digests, len(slices.DeleteFunc(layers[0], func(layer v1.Hash) bool { return !slices.Contains(layers[1], layer) })), nil
}

// pullVerified reads all parts of an image anonymously. go-containerregistry verifies their digests.
func pullVerified(ctx context.Context, image string) (digest v1.Hash, layers []v1.Hash, err error) {
	ref, err := name.ParseReference(image)
	if err != nil {
		return digest, nil, err
	}
	img, err := remote.Image(ref, remote.WithContext(ctx), remote.WithPlatform(publicPlatform))
	if err != nil {
		return digest, nil, err
	}
	manifest, err := img.Manifest()
	if err != nil {
		return digest, nil, err
	}
	if _, err := img.RawConfigFile(); err != nil {
		return digest, nil, err
	}
	for _, d := range manifest.Layers {
		layer, err := img.LayerByDigest(d.Digest)
		if err != nil {
			return digest, nil, err
		}
		body, err := layer.Compressed()
		if err != nil {
			return digest, nil, err
		}
		_, err = io.Copy(io.Discard, body)
		if err := errors.Join(err, body.Close()); err != nil {
			return digest, nil, err
		}
		layers = append(layers, d.Digest)
	}
	digest, err = img.Digest()
	return digest, layers, err
}

// compareTagLists allows additional tags in the mirrored list, because they may have been pushed in between.
func compareTagLists(ctx context.Context, t *testing.T, direct, mirrored string) error {
	t.Helper()
	list := func(image string) ([]string, error) {
		ref, err := name.ParseReference(image)
		must(t, err)
		return remote.List(ref.Context(), remote.WithContext(ctx))
	}
	want, controlErr := list(direct)
	got, err := list(mirrored) // in any case, because a failed list must not affect the steps that follow
	if controlErr != nil {
		t.Logf("tag lists were not compared, because the direct one failed: %v", controlErr)
		return nil
	}
	if err != nil {
		return err
	}
	slices.Sort(got)
	for _, tag := range want {
		if _, found := slices.BinarySearch(got, tag); !found {
			return fmt.Errorf("%s is missing: got %d tags, want %d", tag, len(got), len(want))
		}
	}
	return nil
}
