package commands

import (
	"os"
	"regexp"
	"testing"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/test/programtest"
)

func TestJobsAreMeasured(t *testing.T) {
	testenv.Extended(t)
	binary, err := programtest.Binary()
	if err != nil {
		t.Fatal(err)
	}
	pattern, want := "^(ls|unpin -f)$", 2
	if os.Getenv("TIDEPOOL_LONG") != "" {
		pattern, want = "", len(jobs)
	}
	all, err := options{binary: binary, jobs: *regexp.MustCompile(pattern)}.measureSite(t.Context(), t.TempDir(), oneServer, minImages)
	if err != nil || len(all) != want {
		t.Fatalf("got %d results and the error %v, want %d and none", len(all), err, want)
	}
	for _, f := range all {
		if f.err != nil || f.job == "ls" && (f.commandCPU == 0 || f.requests == 0) {
			t.Errorf("got %+v, want a job that has succeeded, with its CPU time and requests", f)
		}
	}
}
