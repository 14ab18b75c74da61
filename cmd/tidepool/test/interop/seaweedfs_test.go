package interop

import (
	"encoding/json"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-containerregistry/pkg/crane"
	"github.com/google/go-containerregistry/pkg/v1/random"
)

func TestSeaweedFSAsBucket(t *testing.T) {
	if !inNetwork(t, "weed") {
		return
	}
	const store = "127.0.0.1:7070"
	weed := command(t, "weed", "server", "-dir=.", "-ip=127.0.0.1", "-master.volumeSizeLimitMB=64", "-volume.max=32", "-s3", "-s3.port=7070")
	weed.Env = append(weed.Env, "AWS_ACCESS_KEY_ID=tidepool", "AWS_SECRET_ACCESS_KEY="+password)
	p := start(t, weed, "tcp", store)
	must(t, p.Await(t.Context(), "the bucket is created", func() bool {
		shell := command(t, "weed", "shell", "-master=127.0.0.1:9333")
		shell.Stdin = strings.NewReader("s3.bucket.create -name company-images\n")
		out, _ := shell.CombinedOutput() // the output tells
		return strings.Contains(string(out), "created bucket")
	}))
	config := strings.NewReplacer("storage.corp:7070", store, "/etc/tidepool/secret", write(t, "secret", password)).
		Replace(recipe(t, "object-storage.md", "SeaweedFS")) + "default_upstream: apps.corp\n"

	// SeaweedFS lists by directory, so that m/app comes before m and m-x.
	repos := []string{"first", "last"}
	for _, prefix := range []string{"aa", "mm", "mm/mm"} {
		for _, suffix := range []string{"", "-x", "-x/app", "--y/app", "/app", "/app/x", "0", "0/app", "_a"} {
			repos = append(repos, prefix+suffix)
		}
	}
	slices.Sort(repos)
	first := startTidepool(t, config)
	image, err := random.Image(1<<20, 1)
	must(t, err)
	for _, repo := range repos {
		must(t, crane.Push(image, listen+"/"+repo+":1"))
	}
	first.Kill()

	startTidepool(t, config) // with an empty disk
	pull(t, listen+"/mm/app:1")
	if got := catalog(t, "/v2/_catalog?n=7"); !slices.Equal(got, repos) {
		t.Errorf("the catalog has %d repositories, want %d:\ngot  %q\nwant %q", len(got), len(repos), got, repos)
	}
}

var nextLink = regexp.MustCompile(`<(.*)>; rel="next"`)

// catalog returns the repositories of a page and those that follow it.
func catalog(t *testing.T, path string) (all []string) {
	for range 100 {
		res, text := request(t, nil, http.MethodGet, "http://"+listen+path, "", "")
		var page struct{ Repositories []string }
		must(t, json.Unmarshal([]byte(text), &page))
		all = append(all, page.Repositories...)
		next := nextLink.FindStringSubmatch(res.Header.Get("Link"))
		if next == nil {
			break
		}
		path = next[1]
	}
	return all
}
