package manage

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/cli"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/images"
)

func TestShowImages(t *testing.T) {
	t.Parallel()
	digest := "sha256:" + strings.Repeat("a", 64)
	var out strings.Builder
	err := showImages(&out, &out, images.Images{More: true, Silent: []string{"m2", "m3"}, Images: []images.StoredImage{
		{Image: "docker.io/library/nginx:1.29", Digest: digest, Whole: true, Size: 5_000_000, Pinned: true, Pulled: time.Date(2026, 3, 1, 12, 50, 0, 0, time.UTC)},
		{Image: "ghcr.io/org/app:\x1b[2J", Digest: digest, Platforms: []string{"linux/amd64", "linux/arm64"}, Pinned: true, Pushed: true},
		{Image: "ghcr.io/org/part:1", Digest: digest},
	}})
	if err != nil {
		t.Fatal(err)
	}
	lines := strings.Split(out.String(), "\n")
	for i, want := range [][]string{
		{"IMAGE", "STORED"}, {"nginx:1.29", "complete", "4.8 MiB", "pinned", "2026-03-01 12:50"}, {"linux/amd64, linux/arm64", "pushed"}, {"partial"},
	} {
		for _, part := range want {
			if !strings.Contains(lines[i], part) {
				t.Errorf("%q has no %q", lines[i], part)
			}
		}
	}
	if strings.Contains(out.String(), "\x1b") {
		t.Errorf("%q", out.String())
	}
}

func TestIncompleteListIsNoSuccess(t *testing.T) {
	for want, err := range map[string]error{
		"the list is truncated": incomplete(nil, true), "m2, m3 did not respond": incomplete([]string{"m2", "m3"}, false),
	} {
		if !errors.As(err, new(cli.PartialError)) || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want a partial success with %q", err, want)
		}
	}
	if err := incomplete(nil, false); err != nil {
		t.Errorf("a complete list fails: %v", err)
	}
}

func TestEmptyListPointsToImagesWithoutTags(t *testing.T) {
	var out, notes strings.Builder
	err := showImages(&out, &notes, images.Images{})
	if err != nil || out.String() != "no images found\n" || !strings.Contains(notes.String(), "tidepool pin lists them") {
		t.Errorf("got %q and %q (%v), want a pointer to tidepool pin apart from the output", &out, &notes, err)
	}
}
