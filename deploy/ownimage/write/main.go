// Command write writes the multi-platform image of a release as an OCI layout, and prints its digest. deploy/package/release runs it.
//
//	go run ./deploy/ownimage/write -o DIR -name REPOSITORY:VERSION -created SECONDS linux/amd64=BINARY…
package main

import (
	"bytes"
	"encoding/pem"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/google/go-containerregistry/pkg/name"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/layout"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
	"github.com/google/go-containerregistry/pkg/v1/types"
	"golang.org/x/crypto/x509roots/fallback/bundle"

	"github.com/tidepool-oci/tidepool/deploy/ownimage"
)

func main() {
	dir := flag.String("o", "", "the directory to write")
	fullName := flag.String("name", "", "the image's repository and version, as in registry.corp/tidepool:1.2.3")
	created := flag.Int64("created", 0, "its creation time, in seconds since 1970")
	flag.Parse()
	digest, err := write(*dir, *fullName, time.Unix(*created, 0).UTC(), flag.Args())
	if err != nil {
		fmt.Fprintln(os.Stderr, "cannot write the image:", err)
		os.Exit(1)
	}
	fmt.Println(digest)
}

func write(dir, fullName string, created time.Time, binaries []string) (none v1.Hash, _ error) {
	tag, err := name.NewTag(fullName, name.StrictValidation)
	if err != nil {
		return none, err
	}
	if dir == "" || len(binaries) == 0 {
		return none, errors.New("give -o DIR and at least one PLATFORM=BINARY")
	}
	// Docker's media types, because the OCI format has no health check.
	index := mutate.IndexMediaType(empty.Index, types.DockerManifestList)
	for _, arg := range binaries {
		platformName, path, _ := strings.Cut(arg, "=")
		platform, err := v1.ParsePlatform(platformName)
		if err != nil {
			return none, err
		}
		image, err := imageOf(path, platform, tag.TagStr(), created)
		if err != nil {
			return none, err
		}
		index = mutate.AppendManifests(index, mutate.IndexAddendum{Add: image, Platform: platform})
	}
	out, err := layout.Write(dir, empty.Index)
	if err != nil {
		return none, err
	}
	names := map[string]string{"org.opencontainers.image.ref.name": fullName, "io.containerd.image.name": fullName}
	if err := out.AppendIndex(index, layout.WithAnnotations(names)); err != nil {
		return none, err
	}
	return index.Digest()
}

func imageOf(path string, platform *v1.Platform, version string, created time.Time) (v1.Image, error) {
	binary, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	files, err := ownimage.Layer(binary, roots())
	if err != nil {
		return nil, err
	}
	open := func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(files)), nil }
	layer, err := tarball.LayerFromOpener(open, tarball.WithCompressionLevel(6), tarball.WithCompressedCaching)
	if err != nil {
		return nil, err
	}
	base, err := mutate.ConfigFile(empty.Image, &v1.ConfigFile{
		OS: platform.OS, Architecture: platform.Architecture, Variant: platform.Variant, Created: v1.Time{Time: created},
		Config: ownimage.Config(version), RootFS: v1.RootFS{Type: "layers"},
	})
	if err != nil {
		return nil, err
	}
	return mutate.Append(base, mutate.Addendum{Layer: layer, History: v1.History{Created: v1.Time{Time: created}}})
}

// roots returns Mozilla's CA certificates as go.sum pins them. The build host's own bundle may contain local CAs.
func roots() (all []byte) {
	for root := range bundle.Roots() {
		if root.Constraint == nil { // PEM cannot express constraints
			all = append(all, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: root.Certificate})...)
		}
	}
	return all
}
