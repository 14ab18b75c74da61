package command

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"fmt"
	"io"
	"log"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/go-containerregistry/pkg/registry"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// vendor describes how a registry product responds to pushes.
type vendor struct {
	basic         string // its challenge, if it has no token server
	newRange      string // the Range of an empty upload
	patchStatus   int    // instead of 202
	mountStatus   int    // 0: it opens an upload instead
	noRepository  string // its 404 for an upload outside mirror/; empty: it creates repositories
	trustsDigests bool
	referrers     bool
	omitsSubject  bool   // it sends no OCI-Subject, although it has the referrers API
	immutable     string // its 409's code for any push to an existing tag
	noDeleteScope bool
	dropsUntagged bool // it deletes a manifest with its last tag
	keepsTags     bool // it deletes only by digest
	onlyDigests   bool // it also takes the tag in a deletion for a malformed digest
	onlyOCI       bool // it calls Docker's media types invalid, and also an index that lacks a manifest
}

// The products follow the measurements in https://github.com/lajstrom/lajstrom/tree/09263ba7b576cf68256af4bcde221035f4ced91d/docs/registries.
var vendors = map[string]vendor{
	"ECR": {basic: `Basic realm="ecr"`, newRange: "bytes=0-10485760", patchStatus: http.StatusCreated, referrers: true, dropsUntagged: true,
		noRepository: `{"errors":[{"code":"NAME_UNKNOWN","message":"The repository 'absent' does not exist"}]}`},
	"Artifactory": {trustsDigests: true, referrers: true, noRepository: `{"errors":[{"status":404,"message":"Repository 'absent' not found"}]}`},
	"Nexus": {basic: `BASIC realm="Sonatype Nexus Repository Manager"`, newRange: "0-0", mountStatus: http.StatusCreated, referrers: true,
		immutable: "REDEPLOY_DISABLED"},
	"Nexus in the docker format": {basic: `BASIC realm="Sonatype Nexus Repository Manager"`, newRange: "0-0"},
	"Quay": {newRange: "bytes=0--1", mountStatus: http.StatusCreated, referrers: true, omitsSubject: true, immutable: "TAG_IMMUTABLE",
		noDeleteScope: true},
	"Harbor":         {referrers: true, keepsTags: true},
	"zot":            {referrers: true, onlyOCI: true},
	"failing mounts": {mountStatus: http.StatusInternalServerError},
}

const vendorUser, vendorPassword = "robot", "secret"

// vendorRegistry is a running model of a vendor.
type vendorRegistry struct {
	vendor
	*httptest.Server
	manifests    http.Handler
	dockerConfig string

	mu      sync.Mutex
	uploads [][]byte
	scopes  []string          // of all token requests
	blobs   map[string][]byte // by path
}

func (v vendor) start(t *testing.T) *vendorRegistry {
	t.Helper()
	m := &vendorRegistry{vendor: v, blobs: map[string][]byte{}, dockerConfig: filepath.Join(t.TempDir(), "config.json")}
	m.manifests = registry.New(registry.Logger(log.New(io.Discard, "", 0)), registry.WithReferrersSupport(v.referrers))
	m.Server = httptest.NewServer(m)
	t.Cleanup(m.Close)
	auth := base64.StdEncoding.EncodeToString([]byte(vendorUser + ":" + vendorPassword))
	if err := os.WriteFile(m.dockerConfig, fmt.Appendf(nil, `{"auths":{%q:{"auth":%q}}}`, m.Listener.Addr(), auth), 0o600); err != nil {
		t.Fatal(err)
	}
	return m
}

func (m *vendorRegistry) storedBlobs() map[string][]byte {
	m.mu.Lock()
	defer m.mu.Unlock()
	return maps.Clone(m.blobs)
}

// digestAt returns the digest of the manifest at a path, or "".
func (m *vendorRegistry) digestAt(path string) string {
	w := httptest.NewRecorder()
	m.manifests.ServeHTTP(w, httptest.NewRequest(http.MethodHead, path, nil))
	return w.Header().Get("Docker-Content-Digest")
}

func (m *vendorRegistry) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		panic(http.ErrAbortHandler)
	}
	r.Body = io.NopCloser(bytes.NewReader(body))
	m.mu.Lock()
	defer m.mu.Unlock()
	_, password, _ := r.BasicAuth()
	isTokenRequest := r.URL.Path == "/token" && password == vendorPassword
	isAuthorized := m.basic != "" && password == vendorPassword || r.Header.Get("Authorization") == "Bearer granted"
	putsTag := r.Method == http.MethodPut && !strings.Contains(r.URL.Path, ":")
	deletesTag := r.Method == http.MethodDelete && !strings.Contains(r.URL.Path, ":")
	switch {
	case isTokenRequest && m.noDeleteScope && strings.Contains(r.URL.Query().Get("scope"), "delete"):
		vendorError(w, http.StatusBadRequest, "INVALID_REQUEST")
	case isTokenRequest:
		m.scopes = append(m.scopes, r.URL.Query()["scope"]...)
		fmt.Fprint(w, `{"token":"granted"}`)
	case !isAuthorized:
		w.Header().Set("WWW-Authenticate", cmp.Or(m.basic, `Bearer realm="http://`+r.Host+`/token",service="model"`))
		vendorError(w, http.StatusUnauthorized, "UNAUTHORIZED")
	case r.Method == http.MethodPost:
		m.openUpload(w, r)
	case strings.Contains(r.URL.Path, "/blobs/uploads/"):
		m.continueUpload(w, r, body)
	case m.blobs[r.URL.Path] != nil:
		http.ServeContent(w, r, "", time.Time{}, bytes.NewReader(m.blobs[r.URL.Path]))
	case putsTag && m.immutable != "" && m.digestAt(r.URL.Path) != "":
		vendorError(w, http.StatusConflict, m.immutable)
	case deletesTag && m.onlyDigests:
		vendorError(w, http.StatusBadRequest, "DIGEST_INVALID")
	case deletesTag && m.keepsTags:
		vendorError(w, http.StatusMethodNotAllowed, "UNSUPPORTED")
	case deletesTag && m.dropsUntagged: // no test gives an image two tags here
		m.manifests.ServeHTTP(httptest.NewRecorder(), httptest.NewRequest(r.Method, path.Join(r.URL.Path, "..", m.digestAt(r.URL.Path)), nil))
		m.manifests.ServeHTTP(w, r)
	case m.onlyOCI && strings.Contains(r.Header.Get("Content-Type"), "docker"):
		vendorError(w, http.StatusUnsupportedMediaType, "MANIFEST_INVALID")
	case m.onlyOCI && m.lacksPlatform(r.URL.Path, body):
		vendorError(w, http.StatusBadRequest, "MANIFEST_INVALID")
	default:
		sendsSubject := m.referrers && !m.omitsSubject
		if doc, err := content.ReadManifest(body); err == nil && sendsSubject && !doc.Subject.Digest.IsZero() {
			w.Header().Set("OCI-Subject", doc.Subject.Digest.String())
		}
		m.manifests.ServeHTTP(w, r)
	}
}

func (m *vendorRegistry) lacksPlatform(at string, body []byte) bool {
	index, _ := content.ReadManifest(body)
	return slices.ContainsFunc(index.Manifests, func(d content.Descriptor) bool { return m.digestAt(path.Join(at, "..", d.DigestText)) == "" })
}

func (m *vendorRegistry) openUpload(w http.ResponseWriter, r *http.Request) {
	q := r.URL.Query()
	mounted := m.blobs["/v2/"+q.Get("from")+"/blobs/"+q.Get("mount")]
	switch {
	case m.noRepository != "" && !strings.HasPrefix(r.URL.Path, "/v2/mirror/"):
		w.WriteHeader(http.StatusNotFound)
		fmt.Fprint(w, m.noRepository)
	case q.Has("mount") && m.mountStatus >= http.StatusBadRequest:
		vendorError(w, m.mountStatus, "UNKNOWN")
	case mounted != nil && m.mountStatus == http.StatusCreated:
		m.blobs[path.Join(r.URL.Path, "..", q.Get("mount"))] = mounted
		w.WriteHeader(http.StatusCreated)
	default:
		w.Header().Set("Location", r.URL.Path+strconv.Itoa(len(m.uploads)))
		w.Header().Set("Range", m.newRange)
		m.uploads = append(m.uploads, nil)
		w.WriteHeader(http.StatusAccepted)
	}
}

// continueUpload is as strict as ECR for all vendors: it drops the body of a PUT that follows a PATCH, and has no GET or DELETE.
func (m *vendorRegistry) continueUpload(w http.ResponseWriter, r *http.Request, body []byte) {
	id, _ := strconv.Atoi(path.Base(r.URL.Path))
	switch r.Method {
	case http.MethodPatch:
		if !strings.HasPrefix(cmp.Or(r.Header.Get("Content-Range"), "0-"), fmt.Sprintf("%d-", len(m.uploads[id]))) {
			vendorError(w, http.StatusRequestedRangeNotSatisfiable, "BLOB_UPLOAD_INVALID")
			return
		}
		m.uploads[id] = append(m.uploads[id], body...)
		w.Header().Set("Location", r.URL.Path)
		w.Header().Set("Range", fmt.Sprintf("0-%d", len(m.uploads[id])-1))
		w.WriteHeader(cmp.Or(m.patchStatus, http.StatusAccepted))
	case http.MethodPut:
		if m.uploads[id] != nil {
			body = m.uploads[id]
		}
		digest := r.URL.Query().Get("digest")
		if !m.trustsDigests && content.Sum(body).String() != digest {
			vendorError(w, http.StatusBadRequest, "BLOB_UPLOAD_INVALID")
			return
		}
		m.blobs[path.Join(r.URL.Path, "../..", digest)] = body
		w.WriteHeader(http.StatusCreated)
	default:
		http.NotFound(w, r)
	}
}

func vendorError(w http.ResponseWriter, status int, code string) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	fmt.Fprintf(w, `{"errors":[{"code":%q}]}`, code)
}
