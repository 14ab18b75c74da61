package interop

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/test/programtest"
)

// TestTakeoverOfAnUntidyRegistry compares every tag, digest and layer with what distribution serves from the same directory.
func TestTakeoverOfAnUntidyRegistry(t *testing.T) {
	testenv.Extended(t)
	const program = "docker-registry"
	if _, err := exec.LookPath(program); err != nil {
		testenv.Lacks(t, "%v: apt-get install docker-registry", err)
	}
	seeds := uint64(2)
	if testenv.Long {
		seeds = 16
	}
	for seed := range seeds {
		t.Run(fmt.Sprint("seed-", seed), func(t *testing.T) {
			old := newUntidyRegistry(t, program, seed)
			pool := newSuccessor(t, old)
			pool.importDirectory()
			pool.compare()
			old.push("team/late", "1", old.image("team/late"))
			pool.importDirectory()
			pool.compare()

			backup := filepath.Join(t.TempDir(), "backup.tar")
			if out, err := pool.command("export", "--backup", "-o", backup).CombinedOutput(); err != nil {
				t.Fatalf("export: %v\n%s", err, out)
			}
			restored := newSuccessor(t, old)
			if out, err := restored.command("import", backup).CombinedOutput(); err != nil {
				t.Fatalf("restore: %v\n%s", err, out)
			}
			restored.compare()

			pool.deleteEverything()
		})
	}
}

// successor is a tidepool with the converted configuration of a registry.
type successor struct {
	*programtest.Server
	t   *testing.T
	old *untidyRegistry
}

const takenOver = "registry.local"

func newSuccessor(t *testing.T, old *untidyRegistry) *successor {
	binary, err := programtest.Binary()
	must(t, err)
	convert := command(t, binary, "config", "import", "-")
	convert.Stdin = strings.NewReader("HOME=/\x00" + old.config)
	config, err := convert.Output()
	must(t, err)
	s := &programtest.Server{Dir: t.TempDir(), Config: string(config), Flags: []string{"--disk", "1GiB"}}
	must(t, s.Start(t.Context()))
	t.Cleanup(s.Kill)
	return &successor{s, t, old}
}

func (s *successor) command(args ...string) *exec.Cmd {
	return command(s.t, s.Binary, append(args, "--server", "http://"+s.Admin)...)
}

// importDirectory checks that the import names exactly the exceptions, and fails only if there are any.
func (s *successor) importDirectory() {
	cmd := s.command("import", s.old.dir, "--name", takenOver, "--json")
	var log strings.Builder
	cmd.Stderr = &log
	out, failure := cmd.Output()
	var doc struct {
		Results []struct{ Image, Error string }
	}
	if err := json.Unmarshal(out, &doc); err != nil {
		s.t.Fatalf("import: %v, %v\n%s", failure, err, &log)
	}
	var named []string
	for _, r := range doc.Results {
		if r.Error != "" {
			s.t.Logf("%s: %s", r.Image, r.Error)
			name, isImage := strings.CutPrefix(r.Image, takenOver+"/")
			if !isImage {
				name = strings.TrimPrefix(name, "docker/registry/v2/repositories/")
			}
			named = append(named, name)
		}
	}
	slices.Sort(named)
	if want := slices.Sorted(slices.Values(s.old.exceptions)); !slices.Equal(named, want) || (failure != nil) != (len(want) > 0) {
		s.t.Errorf("import ends with %v and names %q, want %q", failure, named, want)
	}
}

// get returns what a registry serves at a path, or "" for any failure.
func (s *successor) get(url, path string) (answer, body string) {
	res, body := askRegistry(s.t, "GET", url+"/v2/"+path, "", "")
	if res.StatusCode != http.StatusOK {
		return "", ""
	}
	if strings.Contains(path, "/blobs/") {
		return digestOf(body), body
	}
	return fmt.Sprint(res.Header.Get("Content-Type"), " ", res.Header.Get("Docker-Content-Digest"), " ", digestOf(body)), body
}

func (s *successor) compare() {
	pushed := s.pushed()
	for repo, references := range s.old.references {
		if slices.Contains(s.old.exceptions, repo) {
			continue
		}
		if parent, ok := strings.CutSuffix(repo, "/signatures"); ok { // nothing may move between the two
			references = slices.Concat(references, s.old.references[parent])
		}
		var servedTags []string
		for _, reference := range slices.Concat(references, s.old.references[repo+"/signatures"]) {
			if s.compareManifest(repo, reference) {
				servedTags = append(servedTags, reference)
			}
		}
		want := slices.DeleteFunc(slices.Clone(s.old.pushOrder[repo]), func(tag string) bool { return !slices.Contains(servedTags, tag) })
		var got []string
		for _, m := range pushed {
			if m.Repository == repo && m.Tag != "" {
				got = append(got, m.Tag)
			}
		}
		if !slices.Equal(got, want) {
			s.t.Errorf("%s: retention sees the tags in the order %q, want %q", repo, got, want)
		}
	}
}

// compareManifest compares a manifest and its blobs, and reports whether tidepool serves it.
func (s *successor) compareManifest(repo, reference string) bool {
	path := repo + "/manifests/" + reference
	want, body := s.get(s.old.url, path)
	got, _ := s.get("http://"+s.Listen, path)
	isNamed := func(exception string) bool { // by this reference, or by a tag of this digest
		tag, isTag := strings.CutPrefix(exception, repo+":")
		if !isTag {
			return exception == repo+"@"+reference
		}
		answer, _ := s.get(s.old.url, repo+"/manifests/"+tag)
		return tag == reference || answer == want
	}
	if got != want && (got != "" || !slices.ContainsFunc(s.old.exceptions, isNamed)) {
		s.t.Errorf("%s: got %q, want %q", path, got, want)
	}
	if got == "" {
		return false
	}
	m, _ := content.ReadManifest([]byte(body)) // it is empty if only tidepool serves it
	for _, blob := range slices.Concat(m.AllBlobs(), m.Manifests) {
		if blob.MediaType != layerType && blob.MediaType != content.TypeConfig {
			continue
		}
		path := repo + "/blobs/" + blob.DigestText
		want, _ := s.get(s.old.url, path)
		if got, _ := s.get("http://"+s.Listen, path); got != want {
			s.t.Errorf("%s: got %q, want %q", path, got, want)
		}
	}
	return true
}

type pushedManifest struct {
	Repository, Tag, Digest string
	Pushed                  time.Time
}

// pushed returns the pushed manifests, the oldest first.
func (s *successor) pushed() []pushedManifest {
	var doc struct{ Manifests []pushedManifest }
	_, body := askRegistry(s.t, "GET", "http://"+s.Admin+"/api/v1/pushed", "", "")
	must(s.t, json.Unmarshal([]byte(body), &doc))
	slices.SortFunc(doc.Manifests, func(a, b pushedManifest) int { return a.Pushed.Compare(b.Pushed) })
	return doc.Manifests
}

// deleteEverything deletes all repositories but one, with their overwritten images and their signatures.
func (s *successor) deleteEverything() {
	const spared = "team/late"
	before, patterns := s.pushed(), map[string]bool{}
	for _, m := range before {
		patterns[takenOver+"/"+m.Repository+":*"] = true
	}
	delete(patterns, takenOver+"/"+spared+":*")
	run(s.t, s.command(append([]string{"delete", "--yes"}, slices.Sorted(maps.Keys(patterns))...)...))
	for _, m := range before {
		if got, _ := s.get("http://"+s.Listen, m.Repository+"/manifests/"+m.Digest); (got != "") != (m.Repository == spared) {
			s.t.Errorf("after the deletion, %+v is served as %q", m, got)
		}
	}
}
