package scenario

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// apps is a registry of tidepool's own.
const apps = "apps.test"

// hosting starts a server with a registry of its own, in a network in memory. file is more of its configuration.
func hosting(t *testing.T, file string) *pool {
	t.Helper()
	return inBubble(t, origintest.New(), plan{file: "access: {open: true}\n" + file, flags: map[string][]string{"hosted": {apps}, "default-upstream": {apps}}})
}

// send makes a request with a body. If body is not a []byte, it is sent without a length.
func (w *pool) send(method, path string, body any, headers ...string) answered {
	w.t.Helper()
	return w.sendTo(w.url, method, path, body, headers...)
}

func (w *pool) sendTo(url, method, path string, body any, headers ...string) answered {
	w.t.Helper()
	var r io.Reader
	switch b := body.(type) {
	case []byte:
		r = bytes.NewReader(b)
	case io.Reader:
		r = b
	}
	req, err := http.NewRequestWithContext(w.t.Context(), method, url+path, r)
	if err != nil {
		w.t.Fatal(err)
	}
	for i := 0; i < len(headers); i += 2 {
		req.Header.Set(headers[i], headers[i+1])
	}
	req.Host = req.Header.Get("Host")
	res, err := w.client.Do(req)
	if err != nil {
		return answered{err: err}
	}
	defer res.Body.Close()
	a := answered{status: res.StatusCode, header: res.Header}
	a.body, a.err = io.ReadAll(res.Body)
	return a
}

// begin begins an upload and returns its address.
func (w *pool) begin(name string) string {
	w.t.Helper()
	a := w.send("POST", "/v2/"+name+"/blobs/uploads/", nil)
	a.is(w.t, 202)
	if at := a.header.Get("Location"); !strings.HasPrefix(at, "/v2/"+name+"/") || strings.Contains(at, "?") {
		w.t.Errorf("Location is %q: want a path without a query", at)
	}
	return a.header.Get("Location")
}

// blob pushes a blob in one piece.
func (w *pool) blob(name string, data []byte) cache.Digest {
	w.t.Helper()
	d := content.Sum(data)
	w.send("PUT", w.begin(name)+"?digest="+d.String(), data).is(w.t, 201)
	return d
}

type desc = map[string]any

func descOf(kind string, data []byte) desc {
	return desc{"mediaType": kind, "digest": content.Sum(data).String(), "size": len(data)}
}

const (
	imageType = "application/vnd.oci.image.manifest.v1+json"
	indexType = "application/vnd.oci.image.index.v1+json"
	layerType = "application/vnd.oci.image.layer.v1.tar"
)

// manifestOf returns an image's manifest with an empty config.
func manifestOf(more desc, layers ...[]byte) []byte {
	m := desc{"schemaVersion": 2, "mediaType": imageType, "config": descOf("application/vnd.oci.empty.v1+json", []byte("{}")), "layers": []desc{}}
	for _, l := range layers {
		m["layers"] = append(m["layers"].([]desc), descOf(layerType, l))
	}
	maps.Copy(m, more)
	b, _ := json.MarshalIndent(m, "", "   ")
	return b
}

func indexOf(more desc, manifests ...desc) []byte {
	m := desc{"schemaVersion": 2, "mediaType": indexType, "manifests": manifests}
	maps.Copy(m, more)
	b, _ := json.Marshal(m)
	return b
}

// image pushes an image of one layer to a tag or digest, and returns its manifest.
func (w *pool) image(name, reference, layer string) []byte {
	w.t.Helper()
	w.blob(name, []byte("{}"))
	w.blob(name, []byte(layer))
	m := manifestOf(nil, []byte(layer))
	if reference == "" {
		reference = content.Sum(m).String()
	}
	w.manifest(name, reference, m).is(w.t, 201)
	return m
}

func (w *pool) manifest(name, reference string, data []byte) answered {
	w.t.Helper()
	var m struct{ MediaType string }
	_ = json.Unmarshal(data, &m)
	return w.send("PUT", "/v2/"+name+"/manifests/"+reference, data, "Content-Type", m.MediaType)
}

// has checks that a reference can be pulled and has these bytes; nil: that there is none.
func (w *pool) has(path string, data []byte) {
	w.t.Helper()
	a := w.get("/v2/" + path)
	if data == nil && a.status != 404 || data != nil && (a.status != 200 || !bytes.Equal(a.body, data)) {
		w.t.Errorf("%s: %v, want %d bytes; %.300s", path, a, len(data), a.body)
	}
}

// stream hides the length of a body.
type stream struct{ io.Reader }

// TestPushUploads has the rows of the ways to upload a blob, and of the answers that clients need.
func TestPushUploads(t *testing.T) {
	testenv.Slow(t)
	data := origintest.Synthetic(1, 3<<20).Bytes()
	digest := content.Sum(data).String()
	for name, test := range map[string]func(t *testing.T, w *pool){
		"a blob in one stream": func(t *testing.T, w *pool) {
			at := w.begin("a")
			a := w.send("PATCH", at, stream{bytes.NewReader(data)})
			a.is(t, 202)
			a.has(t, "Range", fmt.Sprintf("0-%d", len(data)-1), "Location", at)
			a = w.send("GET", at, nil)
			a.is(t, 204)
			a.has(t, "Range", fmt.Sprintf("0-%d", len(data)-1), "Location", at)
			a = w.send("PUT", at+"?digest="+digest, nil)
			a.is(t, 201)
			a.has(t, "Docker-Content-Digest", digest, "Location", "/v2/a/blobs/"+digest)
			w.has("a/blobs/"+digest, data)
			w.send("PUT", at+"?digest="+digest, nil).is(t, 201) // the answer may have been lost
		},
		"a blob in the last PUT": func(t *testing.T, w *pool) {
			a := w.send("PUT", w.begin("a")+"?digest="+digest, data)
			a.is(t, 201)
			a.has(t, "Docker-Content-Digest", digest)
			w.has("a/blobs/"+digest, data)
			w.has("b/blobs/"+digest, nil)
		},
		"3, 6 and 9 chunks": func(t *testing.T, w *pool) {
			at, part := w.begin("a"), len(data)/3
			chunk := func(method, query string, i int) answered {
				return w.send(method, at+query, data[i*part:(i+1)*part], "Content-Range", fmt.Sprintf("%d-%d", i*part, (i+1)*part-1))
			}
			for i := range 2 {
				a := chunk("PATCH", "", i)
				a.is(t, 202)
				a.has(t, "Range", fmt.Sprintf("0-%d", (i+1)*part-1))
				a = chunk("PATCH", "", i) // again, after a broken connection
				a.refuses(t, 416, "SIZE_INVALID")
				a.has(t, "Range", fmt.Sprintf("0-%d", (i+1)*part-1), "Location", at)
			}
			chunk("PUT", "?digest="+digest, 0).refuses(t, 416, "SIZE_INVALID")
			chunk("PUT", "?digest="+digest, 2).is(t, 201)
			w.has("a/blobs/"+digest, data)
		},
		"forms of Content-Range": func(t *testing.T, w *pool) {
			at := w.begin("a")
			for _, text := range []string{"9-18", "bytes 9-18/200", "bytes=0-9", "0-5", "-5", "x"} {
				w.send("PATCH", at, data[:10], "Content-Range", text).refuses(t, 416, "SIZE_INVALID")
			}
			w.send("PATCH", at, data[:10], "Content-Range", "bytes 0-9/200").is(t, 202)
		},
		"state of an empty upload": func(t *testing.T, w *pool) {
			at := w.begin("a")
			a := w.send("GET", at, nil)
			a.is(t, 204)
			a.has(t, "Location", at, "Range", "0-0")
			w.send("PATCH", at, data[:10], "Content-Range", "0-9").is(t, 202)
		},
		"spellings of the digest": func(t *testing.T, w *pool) {
			for _, query := range []string{"digest=" + strings.Replace(digest, ":", "%3A", 1), "x=1&digest=" + digest, "digest=" + digest + "&x=1"} {
				w.send("PUT", w.begin("a")+"?"+query, data).is(t, 201)
			}
		},
		"an upload continues after a restart": func(t *testing.T, w *pool) {
			at := w.begin("a")
			w.send("PATCH", at, data[:1000]).is(t, 202)
			empty := w.begin("b")
			w.close()
			w.open()
			w.send("PATCH", at, data[1000:], "Content-Range", fmt.Sprintf("1000-%d", len(data)-1)).is(t, 202)
			w.close()
			w.open()
			w.send("PUT", at+"?digest="+digest, nil).is(t, 201)
			w.send("PUT", empty+"?digest="+digest, data).is(t, 201)
			w.has("a/blobs/"+digest, data)
			w.has("b/blobs/"+digest, data)
		},
		"an empty blob": func(t *testing.T, w *pool) {
			d := content.Sum(nil).String()
			w.send("PUT", w.begin("a")+"?digest="+d, stream{strings.NewReader("")}).is(t, 201)
			w.head("/v2/a/blobs/"+d).has(t, "Content-Length", "0")
		},
		"HEAD of a blob": func(t *testing.T, w *pool) {
			w.head("/v2/a/blobs/"+digest).is(t, 404)
			w.blob("a", data)
			a := w.head("/v2/a/blobs/" + digest)
			a.is(t, 200)
			a.has(t, "Docker-Content-Digest", digest, "Content-Length", fmt.Sprint(len(data)))
		},
		"the same blob at once": func(t *testing.T, w *pool) {
			var all sync.WaitGroup
			for i := range 20 {
				all.Go(func() { w.blob(fmt.Sprint("a", i%3), data) })
			}
			all.Wait()
			w.has("a2/blobs/"+digest, data)
		},
		"a wrong digest": func(t *testing.T, w *pool) {
			wrong := content.Sum([]byte("other")).String()
			w.send("PUT", w.begin("a")+"?digest="+wrong, data).refuses(t, 400, "DIGEST_INVALID")
			w.has("a/blobs/"+wrong, nil)
			w.has("a/blobs/"+digest, nil)
			w.send("PUT", w.begin("a")+"?digest=sha256:7", data).refuses(t, 400, "DIGEST_INVALID")
			w.blob("a", data)
		},
		"the permission test of clients": func(t *testing.T, w *pool) {
			for range 100 {
				w.begin("a")
			}
			canceled := w.begin("a")
			w.send("DELETE", canceled, nil).is(t, 204)
			w.send("GET", canceled, nil).refuses(t, 404, "BLOB_UPLOAD_UNKNOWN")
			if a := w.get("/v2/_catalog"); !strings.Contains(string(a.body), `"repositories":[]`) {
				t.Errorf("repositories after uploads that nobody finished: %s", a.body)
			}
			at := w.begin("a")
			time.Sleep(26 * time.Hour) // virtual
			w.send("GET", at, nil).refuses(t, 404, "BLOB_UPLOAD_UNKNOWN")
		},
		"no redirects": func(t *testing.T, w *pool) {
			w.send("POST", "/v2/a/blobs/uploads", nil).is(t, 202)
			if a := w.send("POST", "/v2/a//blobs/uploads/", nil); a.status < 400 {
				t.Errorf("with a doubled slash: %v", a)
			}
		},
		"a sha512 digest": func(t *testing.T, w *pool) {
			h, _ := content.ParseDigest("sha512:" + strings.Repeat("0", 128))
			sum := h.Hash()
			sum.Write(data)
			d := fmt.Sprintf("sha512:%x", sum.Sum(nil))
			a := w.send("POST", "/v2/a/blobs/uploads/?digest-algorithm=sha512", nil)
			w.send("PATCH", a.header.Get("Location"), data).is(t, 202)
			w.send("PUT", a.header.Get("Location")+"?digest="+d, nil).is(t, 201)
			at := w.begin("b") // a client that does not say it before
			w.send("PATCH", at, data).is(t, 202)
			w.send("PUT", at+"?digest="+d, nil).is(t, 201)
			w.has("a/blobs/"+d, data)
			w.has("b/blobs/"+d, data)
		},
	} {
		bubble(t, name, func(t *testing.T) { test(t, hosting(t, "")) })
	}
}

// TestPushMounts has the rows of blobs that another repository has.
func TestPushMounts(t *testing.T) {
	bubble(t, "all", func(t *testing.T) {
		w := hosting(t, "")
		d := w.blob("a", []byte("layer")).String()
		unknown := content.Sum([]byte("unknown")).String()
		for query, status := range map[string]int{
			"mount=" + d + "&from=a": 201, "mount=" + d: 201, "mount=" + d + "&from=b": 202, "mount=" + d + "&from=other.test/a": 202,
			"mount=" + unknown + "&from=a": 202, "mount=" + unknown: 202, "mount=x&from=a": 202, "from=a": 202,
		} {
			name := "to/" + strings.Trim(strings.NewReplacer(":", "", "&", "-", "=", "", "/", "").Replace(query), "-")
			w.send("POST", "/v2/"+name+"/blobs/uploads/?"+query, nil).is(t, status)
			if a := w.head("/v2/" + name + "/blobs/" + d); (a.status == 200) != (status == 201) {
				t.Errorf("%s: afterwards %v", query, a)
			}
		}
	})
}
