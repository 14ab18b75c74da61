package interop

import (
	"cmp"
	"crypto/sha256"
	"crypto/sha512"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// untidyRegistry is a running distribution, with a record of everything that clients and operators have done to it.
type untidyRegistry struct {
	t      *testing.T
	random *rand.Rand
	url    string
	dir    string
	config string
	clock  time.Time

	references map[string][]string // all tags and digests that a repository has ever had
	pushOrder  map[string][]string // of each repository's tags
	exceptions []string            // what the import must name
}

// customs are what people do to a registry over the years. Each gets a repository that has some images.
var customs = map[string]func(r *untidyRegistry, repo string){
	"commit-tags": func(r *untidyRegistry, repo string) {
		for range 6 {
			r.push(repo, r.commit(), r.image(repo))
		}
	},
	"rollback": func(r *untidyRegistry, repo string) {
		first := r.push(repo, "latest", r.image(repo))
		r.push(repo, "latest", r.index(r.push(repo, "", r.image(repo)), r.push(repo, "", r.image(repo))))
		r.push(repo, r.commit(), r.image(repo))
		r.push(repo, "latest", first)
	},
	"deleted-platform": func(r *untidyRegistry, repo string) {
		lost := r.push(repo, "", r.image(repo))
		r.push(repo, r.commit(), r.index(r.push(repo, "", r.image(repo)), lost))
		r.send("DELETE", repo+"/manifests/"+digestOf(lost), "", "")
	},
	"deleted-index": func(r *untidyRegistry, repo string) {
		index := r.push(repo, r.commit(), r.index(r.push(repo, "", r.image(repo))))
		r.send("DELETE", repo+"/manifests/"+digestOf(index), "", "")
	},
	"deleted-by-script": func(r *untidyRegistry, repo string) {
		image := r.push(repo, "gone", r.image(repo))
		must(r.t, os.RemoveAll(r.path("repositories", repo, "_manifests/revisions/sha256", hexOf(image))))
		r.push(repo, "untagged", r.image(repo))
		must(r.t, os.RemoveAll(r.path("repositories", repo, "_manifests/tags/untagged")))
	},
	"signed": func(r *untidyRegistry, repo string) {
		for _, home := range []string{repo, repo + "/signatures"} { // as with COSIGN_REPOSITORY
			image := r.push(repo, r.commit(), r.image(repo))
			r.push(home, "sha256-"+hexOf(image)+".sig", r.image(home))
			bundle := r.push(home, "", r.manifest(home, object{"subject": describe(image)}))
			r.push(home, "sha256-"+hexOf(image), r.index(bundle))
		}
	},
	"no-media-type": func(r *untidyRegistry, repo string) { // as Helm pushes charts
		r.push(repo, "1.0.0_build", strings.Replace(r.image(repo), `"mediaType":"`+content.TypeImage+`",`, "", 1))
	},
	"sha512": func(r *untidyRegistry, repo string) {
		layer := r.commit()
		digest := fmt.Sprintf("sha512:%x", sha512.Sum512([]byte(layer)))
		r.upload(repo, digest, layer)
		r.push(repo, r.commit(), r.manifest(repo, object{"layers": []object{{"mediaType": layerType, "digest": digest, "size": len(layer)}}}))
	},
	"build-cache": func(r *untidyRegistry, repo string) {
		layers := []object{r.blob(repo, layerType, r.commit())}
		r.push(repo, "cache", encode(object{"schemaVersion": 2, "mediaType": content.TypeIndex, "manifests": layers}))
	},
	"leftovers": func(r *untidyRegistry, repo string) {
		r.send("POST", repo+"/blobs/uploads/", "", "")
		for _, name := range []string{"_manifests/tags/.DS_Store", "_manifests/tags/empty/index/x", "_manifests/tags/latest/current/link.1.tmp"} {
			r.write(r.path("repositories", repo, name), "junk")
		}
	},
	"snapshot": func(r *untidyRegistry, repo string) {
		deleted := r.push(repo, "deleted", r.image(repo))
		for _, dir := range []string{r.dir, r.path("repositories")} { // file servers show .snapshot in every directory
			rel, err := filepath.Rel(dir, r.path("repositories", repo))
			must(r.t, err)
			must(r.t, os.CopyFS(filepath.Join(dir, ".snapshot/daily", rel), os.DirFS(r.path("repositories", repo))))
		}
		r.push(repo, "latest", r.image(repo))
		r.send("DELETE", repo+"/manifests/"+digestOf(deleted), "", "")
	},
	"linked": func(r *untidyRegistry, repo string) {
		r.moveAndLink(r.path("repositories", repo), filepath.Join(r.dir, "moved"))
	},
	"copied": func(r *untidyRegistry, repo string) { // by cp -r
		r.push(repo, r.commit(), r.index(r.push(repo, "", r.image(repo))))
		for _, tag := range r.pushOrder[repo] {
			at := r.clock.Add(time.Duration(r.random.IntN(50)) * time.Second)
			must(r.t, os.Chtimes(r.path("repositories", repo, "_manifests/tags", tag, "current/link"), at, at))
		}
	},
}

// mishaps are like customs, and leave something that cannot be imported. They return its name.
var mishaps = map[string]func(r *untidyRegistry, repo string) string{
	"upper-case": func(r *untidyRegistry, _ string) string {
		r.push("MyOrg/app", "1", r.image("MyOrg/app"))
		return "MyOrg/app"
	},
	"linked-outside": func(r *untidyRegistry, repo string) string {
		r.moveAndLink(r.path("repositories", repo), filepath.Join(r.t.TempDir(), "moved"))
		return repo
	},
	"deleted-layer": func(r *untidyRegistry, repo string) string {
		layer := r.blob(repo, layerType, r.commit())
		r.push(repo, "broken", r.manifest(repo, object{"layers": []object{layer}}))
		r.send("DELETE", fmt.Sprint(repo, "/blobs/", layer["digest"]), "", "")
		return repo + ":broken"
	},
	"broken-platform": func(r *untidyRegistry, repo string) string {
		layer := r.commit()
		broken := r.push(repo, "", r.manifest(repo, object{"layers": []object{r.blob(repo, layerType, layer)}}))
		r.push(repo, r.commit(), r.index(r.push(repo, "", r.image(repo)), broken))
		must(r.t, os.Remove(r.blobPath(layer)))
		return repo + "@" + digestOf(broken)
	},
	"corrupt-layer": func(r *untidyRegistry, repo string) string {
		layer := r.commit()
		r.push(repo, "corrupt", r.manifest(repo, object{"layers": []object{r.blob(repo, layerType, layer)}}))
		r.write(r.blobPath(layer), r.commit())
		return repo + ":corrupt"
	},
	"crash": func(r *untidyRegistry, repo string) string {
		r.write(r.path("repositories", repo, "_manifests/tags/latest/current/link"), "")
		return repo + ":latest"
	},
	"schema1": func(r *untidyRegistry, repo string) string {
		body := encode(object{"schemaVersion": 1, "name": repo, "tag": "ancient", "architecture": "amd64",
			"fsLayers": []object{{"blobSum": r.blob(repo, layerType, r.commit())["digest"]}}, "history": []object{{"v1Compatibility": "{}"}}})
		r.write(r.blobPath(body), body)
		for _, dir := range []string{"tags/ancient/current", "revisions/sha256/" + hexOf(body)} {
			r.write(r.path("repositories", repo, "_manifests", dir, "link"), digestOf(body))
		}
		r.references[repo] = append(r.references[repo], "ancient")
		return repo + ":ancient"
	},
}

// newUntidyRegistry starts distribution, and gives it all customs in a random order. With an odd seed, it also has all mishaps.
func newUntidyRegistry(t *testing.T, program string, seed uint64) *untidyRegistry {
	address, err := origintest.FreeAddress()
	must(t, err)
	r := &untidyRegistry{t: t, random: rand.New(rand.NewPCG(seed, 0)), url: "http://" + address, dir: t.TempDir(),
		clock: time.Now().AddDate(-1, 0, 0), references: map[string][]string{}, pushOrder: map[string][]string{}}
	r.config = fmt.Sprintf("version: 0.1\nlog: {level: error}\nstorage: {delete: {enabled: true}, filesystem: {rootdirectory: %q}}\n"+
		"http: {addr: %q}\n", r.dir, address)
	cmd := command(t, program, "serve", write(t, "config.yml", r.config))
	cmd.Env = append(cmd.Env, "OTEL_TRACES_EXPORTER=none")
	start(t, cmd, "tcp", address)

	for _, name := range shuffledKeys(r.random, customs) {
		customs[name](r, r.newRepository(name))
	}
	for _, name := range shuffledKeys(r.random, mishaps) {
		if seed%2 == 1 {
			r.exceptions = append(r.exceptions, mishaps[name](r, r.newRepository(name)))
		}
	}
	must(t, os.Mkdir(filepath.Join(r.dir, "lost+found"), 0))
	must(t, os.Mkdir(r.path("blobs/lost+found"), 0))
	r.write(filepath.Join(r.dir, "index.json"), "{}")
	if r.random.IntN(2) == 0 {
		r.moveAndLink(r.path("blobs"), filepath.Join(r.dir, "large disk"))
	}
	return r
}

func shuffledKeys[T any](random *rand.Rand, m map[string]T) []string {
	keys := slices.Sorted(maps.Keys(m))
	random.Shuffle(len(keys), func(i, j int) { keys[i], keys[j] = keys[j], keys[i] })
	return keys
}

func (r *untidyRegistry) newRepository(name string) string {
	repo := []string{"", "team/", "quay.io/acme/", "docker/registry/v2/"}[r.random.IntN(4)] + name
	for range 2 + r.random.IntN(2) {
		r.push(repo, []string{"latest", r.commit()}[r.random.IntN(2)], r.image(repo))
	}
	r.push(repo, "latest", r.image(repo))
	return repo
}

type object = map[string]any

const layerType = "application/vnd.oci.image.layer.v1.tar"

func encode(doc object) string {
	text, _ := json.Marshal(doc) // it has only plain values
	return string(text)
}

func hexOf(body string) string    { return fmt.Sprintf("%x", sha256.Sum256([]byte(body))) }
func digestOf(body string) string { return "sha256:" + hexOf(body) }

func describe(manifest string) object {
	mediaType := content.TypeImage
	if strings.Contains(manifest, `"manifests"`) {
		mediaType = content.TypeIndex
	}
	return object{"mediaType": mediaType, "digest": digestOf(manifest), "size": len(manifest)}
}

func (r *untidyRegistry) commit() string { return fmt.Sprintf("%012x", r.random.Uint64()>>16) }

func (r *untidyRegistry) image(repo string) string { return r.manifest(repo, nil) }

// manifest uploads the blobs of a new image, and returns its manifest with some fields replaced.
func (r *untidyRegistry) manifest(repo string, fields object) string {
	doc := object{"schemaVersion": 2, "mediaType": content.TypeImage, "layers": []object{r.blob(repo, layerType, "base")},
		"config": r.blob(repo, content.TypeConfig, encode(object{"created": r.clock, "author": r.commit()}))}
	maps.Copy(doc, fields)
	return encode(doc)
}

func (r *untidyRegistry) index(manifests ...string) string {
	var entries []object
	for n, m := range manifests {
		entries = append(entries, describe(m))
		entries[n]["platform"] = object{"os": "linux", "architecture": []string{"amd64", "arm64"}[n]}
	}
	return encode(object{"schemaVersion": 2, "mediaType": content.TypeIndex, "manifests": entries})
}

func (r *untidyRegistry) blob(repo, mediaType, body string) object {
	if _, err := os.Stat(r.path("repositories", repo, "_layers/sha256", hexOf(body))); err != nil {
		r.upload(repo, digestOf(body), body)
	}
	return object{"mediaType": mediaType, "digest": digestOf(body), "size": len(body)}
}

func (r *untidyRegistry) upload(repo, digest, body string) {
	location := r.send("POST", repo+"/blobs/uploads/", "", "").Header.Get("Location")
	r.send("PUT", strings.TrimPrefix(location, r.url+"/v2/")+"&digest="+digest, "application/octet-stream", body)
}

// push pushes a manifest an hour after the previous one, by its digest if tag is empty, and returns it.
func (r *untidyRegistry) push(repo, tag, manifest string) string {
	r.clock = r.clock.Add(time.Hour)
	r.send("PUT", repo+"/manifests/"+cmp.Or(tag, digestOf(manifest)), describe(manifest)["mediaType"].(string), manifest)
	r.references[repo] = append(r.references[repo], digestOf(manifest))
	if tag != "" {
		r.references[repo] = append(r.references[repo], tag)
		r.pushOrder[repo] = append(slices.DeleteFunc(r.pushOrder[repo], func(old string) bool { return old == tag }), tag)
		must(r.t, os.Chtimes(r.path("repositories", repo, "_manifests/tags", tag, "current/link"), r.clock, r.clock))
	}
	return manifest
}

func (r *untidyRegistry) send(method, path, mediaType, body string) *http.Response {
	r.t.Helper()
	res, text := askRegistry(r.t, method, r.url+"/v2/"+path, mediaType, body)
	if res.StatusCode >= 300 {
		r.t.Fatalf("%s %s: %s %s", method, path, res.Status, text)
	}
	return res
}

func askRegistry(t *testing.T, method, url, mediaType, body string) (*http.Response, string) {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), method, url, strings.NewReader(body))
	must(t, err)
	req.Header.Set("Content-Type", mediaType)
	req.Header.Set("Accept", content.TypeImage+", "+content.TypeIndex)
	res, err := http.DefaultClient.Do(req)
	must(t, err)
	defer res.Body.Close()
	text, err := io.ReadAll(res.Body)
	must(t, err)
	return res, string(text)
}

func (r *untidyRegistry) path(names ...string) string {
	return filepath.Join(r.dir, "docker/registry/v2", filepath.Join(names...))
}

func (r *untidyRegistry) blobPath(body string) string {
	return r.path("blobs/sha256", hexOf(body)[:2], hexOf(body), "data")
}

func (r *untidyRegistry) write(file, text string) {
	must(r.t, os.MkdirAll(filepath.Dir(file), 0o700))
	must(r.t, os.WriteFile(file, []byte(text), 0o600))
}

func (r *untidyRegistry) moveAndLink(from, to string) {
	must(r.t, os.Rename(from, to))
	target, err := filepath.Rel(filepath.Dir(from), to)
	must(r.t, err)
	must(r.t, os.Symlink(target, from))
}
