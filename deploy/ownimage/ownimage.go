// Package ownimage builds tidepool's own container image without a Docker engine, for releases and for export --self. A test keeps it
// equivalent to the image of the Dockerfile.
package ownimage

import (
	"archive/tar"
	"bytes"
	"encoding/json"
	"runtime"
	"time"

	v1 "github.com/google/go-containerregistry/pkg/v1"
)

const (
	binaryPath = "/usr/bin/tidepool"
	dataPath   = "/var/lib/tidepool"
	user       = 65532
)

// Config returns how the image is run.
func Config(version string) v1.Config {
	return v1.Config{
		User: "65532:65532", Entrypoint: []string{binaryPath}, Cmd: []string{"serve"},
		Env:          []string{"TIDEPOOL_LISTEN=:5000", "TIDEPOOL_DATA=" + dataPath},
		Volumes:      map[string]struct{}{dataPath: {}},
		ExposedPorts: map[string]struct{}{"5000/tcp": {}, "5001/tcp": {}, "5002/tcp": {}},
		Healthcheck: &v1.HealthConfig{
			Test: []string{"CMD", binaryPath, "health"}, Interval: 30 * time.Second, Timeout: 6 * time.Second, StartPeriod: 10 * time.Second,
		},
		Labels: map[string]string{
			"org.opencontainers.image.title":       "tidepool",
			"org.opencontainers.image.description": "A pull-through caching registry proxy",
			"org.opencontainers.image.source":      "https://github.com/tidepool-oci/tidepool",
			"org.opencontainers.image.licenses":    "Apache-2.0",
			"org.opencontainers.image.version":     version,
		},
	}
}

// file is an entry of the layer. Without data it is a directory.
type file struct {
	name  string
	mode  int64
	owner int
	data  []byte
}

// Layer returns the image's only layer, uncompressed. It depends on nothing but its arguments. roots has CA certificates in PEM format,
// and may be nil for an air-gapped site, which contacts no registry.
func Layer(binary, roots []byte) ([]byte, error) {
	files := []file{
		{"etc/", 0o755, 0, nil},
		{"etc/passwd", 0o644, 0, []byte("tidepool:x:65532:65532::/var/lib/tidepool:/sbin/nologin\n")},
		{"etc/group", 0o644, 0, []byte("tidepool:x:65532:\n")},
		{"tmp/", 0o1777, 0, nil},
		{"usr/", 0o755, 0, nil}, {"usr/bin/", 0o755, 0, nil}, {binaryPath[1:], 0o755, 0, binary},
		{"var/", 0o755, 0, nil}, {"var/lib/", 0o755, 0, nil}, {dataPath[1:] + "/", 0o755, user, nil}, // a new volume inherits its owner
	}
	if roots != nil {
		files = append(files, file{"etc/ssl/", 0o755, 0, nil}, file{"etc/ssl/certs/", 0o755, 0, nil},
			file{"etc/ssl/certs/ca-certificates.crt", 0o644, 0, roots})
	}
	var out bytes.Buffer
	w := tar.NewWriter(&out)
	for _, f := range files {
		h := &tar.Header{Name: f.name, Mode: f.mode, Uid: f.owner, Gid: f.owner, Size: int64(len(f.data)), Format: tar.FormatUSTAR}
		h.Typeflag = tar.TypeReg
		if f.data == nil {
			h.Typeflag = tar.TypeDir
		}
		if err := w.WriteHeader(h); err != nil {
			return nil, err
		}
		if _, err := w.Write(f.data); err != nil {
			return nil, err
		}
	}
	err := w.Close()
	return out.Bytes(), err
}

// ConfigJSON returns the configuration of an image that has this layer, for the platform of the running binary.
func ConfigJSON(version string, layer []byte) ([]byte, error) {
	diffID, _, err := v1.SHA256(bytes.NewReader(layer))
	if err != nil {
		return nil, err
	}
	return json.Marshal(v1.ConfigFile{
		OS: runtime.GOOS, Architecture: runtime.GOARCH, Config: Config(version), RootFS: v1.RootFS{Type: "layers", DiffIDs: []v1.Hash{diffID}},
	})
}
