package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tidepool-oci/tidepool/cache/test/tunetest"
)

// TestPolicies replays a small trace. All policies must find the blob that is always requested, and none may find what does not
// fit or what is requested once.
func TestPolicies(t *testing.T) {
	lines := []string{"v2", "v2/a/b/tags/list"}
	for i := range 50 {
		lines = append(lines, "v2/a/b/manifests/latest", "v2/a/b/blobs/"+strings.Repeat("x", i+1), "v2/c/blobs/layer", "v2/a/b/blobs/layer")
	}
	file := filepath.Join(t.TempDir(), "trace")
	if err := os.WriteFile(file, []byte(strings.Join(lines, "\n")), 0o600); err != nil {
		t.Fatal(err)
	}
	requests, err := readTrace(file, "")
	if err != nil || len(requests) != 200 {
		t.Fatalf("%d requests, %v", len(requests), err)
	}
	for i := range requests {
		requests[i].size = 1 << 20
	}
	results, err := compare(fromTrace(requests))
	if err != nil {
		t.Fatal(err)
	}
	for _, r := range results {
		want := 148.0 / 200 // all but the 50 single ones and the first two
		switch {
		case r.Budget < 1<<20:
			want = 0 // half a blob fits
		case r.Budget < 3<<20 && r.Policy != "optimum":
			continue // two fit, and what was requested last needs one of them
		}
		if r.Objects != want || r.Bytes != want {
			t.Errorf("%s with %d bytes: %.3f of the requests and %.3f of the bytes, want %.3f", r.Policy, r.Budget, r.Objects, r.Bytes, want)
		}
	}
}

// TestShortLivedImagesGetRoom checks that builds that nobody pulls any more do not crowd out the current ones, however popular they
// were. The disk holds eight times what is in use and turns over four times, so LRU would download everything once.
func TestShortLivedImagesGetRoom(t *testing.T) {
	for _, seed := range tunetest.Seeds(t, 10, 3) {
		misses, err := replayOnDisk(newSite(seed).testedBuilds(0, 400).workload("").pulls, 12<<30, true)
		if err != nil {
			t.Fatal(err)
		}
		var downloaded, distinct int64
		seen := map[request]bool{}
		for _, r := range misses {
			downloaded += r.size
			if !seen[r] {
				distinct += r.size
			}
			seen[r] = true
		}
		if ratio := float64(downloaded) / float64(distinct); ratio > 1.2 {
			t.Errorf("seed %d: downloaded %.2f times the distinct bytes, want at most 1.2", seed, ratio)
		}
	}
}
