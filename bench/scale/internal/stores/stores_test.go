package stores

import (
	"regexp"
	"strings"
	"testing"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
)

func TestJobsAreMeasured(t *testing.T) {
	testenv.Extended(t)
	o, want := options{sites: inBucket, sizes: []int{minTags}, jobs: *regexp.MustCompile("delete|collection")}, 2
	if testenv.Long {
		o.sites, o.jobs, want = "disk,bucket,cluster", *regexp.MustCompile(""), 3*len(jobs)
	}
	var out strings.Builder
	if err := o.run(t.Context(), t.TempDir(), &out); err != nil || strings.Count(out.String(), "| 100 |") < want {
		t.Errorf("got the error %v, want %d rows:\n%s", err, want, &out)
	}
}
