package e2e

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/types"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// modelOfPublic has a registry's publicImages in the shape of Docker's official images: several platforms, each with an attestation.
func modelOfPublic(t *testing.T, registry string) *origintest.Origin {
	t.Helper()
	o := origintest.New()
	o.RequireToken(origintest.TokenServer{})
	for i, image := range publicImages[registry] {
		repo, tag, _ := strings.Cut(image, ":")
		index := v1.IndexManifest{SchemaVersion: 2, MediaType: types.OCIImageIndex}
		add := func(img *origintest.Image, platform v1.Platform, annotations map[string]string) {
			o.Put(repo, fmt.Sprint("part-", len(index.Manifests)), img)
			index.Manifests = append(index.Manifests, v1.Descriptor{MediaType: types.OCIManifestSchema1, Size: img.Top.Size,
				Digest: v1.Hash{Algorithm: "sha256", Hex: img.Top.Digest.Hex()}, Platform: &platform, Annotations: annotations})
		}
		for j, arch := range []string{"amd64", "arm64", "s390x"} {
			seed := uint64(10*(i+1) + j)
			img := origintest.ImageOf(origintest.LayerVersion(uint64(j), 0, 1<<10), origintest.LayerVersion(seed, 0, 1<<10))
			add(img, v1.Platform{OS: "linux", Architecture: arch}, nil)
			add(origintest.Build(origintest.Spec{Seed: seed}), v1.Platform{OS: "unknown", Architecture: "unknown"},
				map[string]string{"vnd.docker.reference.type": "attestation-manifest", "vnd.docker.reference.digest": img.Top.Digest.String()})
		}
		body, err := json.Marshal(index)
		must(t, err)
		o.PutManifest(repo, tag, string(index.MediaType), origintest.Bytes(body))
	}
	if registry == "public.ecr.aws" { // https://github.com/aws/containers-roadmap/issues/2671
		o.When(origintest.Blob, origintest.HEAD).Status(http.StatusUnauthorized)
	}
	return o
}

func compareWithModel(t *testing.T, registry string, o *origintest.Origin) error {
	t.Helper()
	s := origintest.Serve(t, o)
	config := filepath.Join(t.TempDir(), "config.yaml")
	must(t, os.WriteFile(config, fmt.Appendf(nil, "upstreams: {%s: {endpoints: [%q]}}\n", registry, s.URL), 0o600))
	return compareWithDirect(t, registry, s.Addr(), "--config", config)
}

func TestRegistryCheckPassesOnModelsWithinTenPulls(t *testing.T) {
	testenv.Extended(t)
	t.Parallel()
	for registry := range publicImages {
		t.Run(registry, func(t *testing.T) {
			o := modelOfPublic(t, registry)
			must(t, compareWithModel(t, registry, o))
			served := origintest.Where(func(r *origintest.Request) bool { return r.Status == http.StatusOK })
			pulls := o.Count(origintest.Manifest, origintest.GET, served)
			t.Logf("%d manifests were downloaded", pulls)
			if pulls > 10 {
				t.Error("want at most 10, because Docker Hub may count each one as a pull")
			}
		})
	}
}

func TestRegistryCheckFailsOnlyWhereTheControlWorks(t *testing.T) {
	testenv.Extended(t)
	t.Parallel()
	fromTidepool := origintest.Where(func(r *origintest.Request) bool { return r.Header.Get("Via") != "" })
	denying := func(requests ...origintest.Match) error {
		o := modelOfPublic(t, "quay.io")
		o.When(requests...).Status(http.StatusForbidden)
		return compareWithModel(t, "quay.io", o)
	}
	attestation := origintest.Ref(origintest.Build(origintest.Spec{Seed: 10}).Top.Digest.String()) // only export reads it
	skipped := denying(origintest.Blob)
	gone := compareWithModel(t, "quay.io", origintest.New())
	for what, c := range map[string]struct {
		results []error
		want    string
	}{
		"an image is gone":           {[]error{nil, gone}, "an image is gone"},
		"all are skipped":            {[]error{skipped, skipped}, errAllSkipped.Error()},
		"only tidepool's pull fails": {[]error{skipped, nil, denying(origintest.Blob, fromTidepool)}, "pull through tidepool"},
		"only tidepool's list fails": {[]error{denying(origintest.Tags, fromTidepool)}, "tag list through tidepool"},
		"the export fails":           {[]error{denying(attestation)}, "export"},
	} {
		if err := overallVerdict(c.results); err == nil || !strings.HasPrefix(err.Error(), c.want) {
			t.Errorf("%s: got %v, want a failure that begins with %q", what, err, c.want)
		}
	}
	if !errors.Is(skipped, errControl) {
		t.Errorf("a registry that denies the control too: got %v, want it skipped", skipped)
	}
	if err := overallVerdict([]error{skipped, denying(origintest.Tags)}); err != nil {
		t.Errorf("one registry is skipped and the other lists tags for nobody: got %v, want a pass", err)
	}
}
