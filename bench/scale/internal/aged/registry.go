package aged

import (
	"fmt"
	"net/http"
	"path"
	"strconv"
	"sync"
	"sync/atomic"

	"github.com/tidepool-oci/tidepool/bench/internal/rig"
	"github.com/tidepool-oci/tidepool/cache/content"
)

const (
	user, password = "ci", "secret"
	repositories   = 50
)

// image is a CI build. Its content is derived from its number, so the registry does not have to store it.
type image struct {
	rig.Image
	config, layer []byte
}

func build(n int) image {
	config := fmt.Appendf(nil, `{"architecture":"amd64","os":"linux","author":"%d"}`, n)
	layer := fmt.Appendf(nil, "%8192d", n)
	tag := fmt.Sprintf("%040d", n) // as long as a commit ID
	blobs := []rig.Descriptor{rig.Describe(config), rig.Describe(layer)}
	return image{rig.NewImage(fmt.Sprint("ci/app", n%repositories), tag, blobs, nil), config, layer}
}

// registry serves every numbered image to clients with credentials. Unlike origintest, it keeps neither content nor a log.
type registry struct {
	requests atomic.Int64
	numbers  sync.Map // of the images, by their tags and digests
}

func (r *registry) publish(n int) rig.Image {
	img := build(n)
	r.numbers.Store(img.Reference, n)
	for _, data := range [][]byte{img.Manifest, img.config, img.layer} {
		r.numbers.Store(content.Sum(data).String(), n)
	}
	return img.Image
}

func (r *registry) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	r.requests.Add(1)
	if u, p, _ := req.BasicAuth(); u != user || p != password {
		w.Header().Set("WWW-Authenticate", `Basic realm="aged"`)
		w.WriteHeader(http.StatusUnauthorized)
		return
	}
	dir, name := path.Split(req.URL.Path)
	n, known := r.numbers.Load(name)
	if !known || path.Base(dir) == "referrers" {
		http.NotFound(w, req)
		return
	}
	img := build(n.(int))
	data := img.layer
	if path.Base(dir) == "manifests" {
		data = img.Manifest
		w.Header().Set("Content-Type", content.TypeImage)
		w.Header().Set("Docker-Content-Digest", content.Sum(data).String())
	} else if name == content.Sum(img.config).String() {
		data = img.config
	}
	w.Header().Set("Content-Length", strconv.Itoa(len(data)))
	_, _ = w.Write(data) // the client reports a failure
}
