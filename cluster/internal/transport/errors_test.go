package transport

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache"
)

// TestFailures checks that an error keeps its kind and its details on the way to another member, and loses control characters.
func TestFailures(t *testing.T) {
	for _, k := range kinds {
		b := []byte(`{"kind":"` + k.name + `","message":"why\u001b[2J"}`)
		if err := ReadFailure(b); !errors.Is(err, k.err) || errors.Is(err, ErrMember) || strings.Contains(err.Error(), "\x1b") {
			t.Errorf("%s is read as %v", k.name, err)
		}
		if f := failureOf(k.err); f.Kind != k.name {
			t.Errorf("%v is written as %s", k.err, f.Kind)
		}
	}
	limit := &cache.LimitedError{Registry: "docker.io", Of: cache.LimitOnPulls, Whose: "acme", Until: time.Unix(9, 0).UTC(), Detail: "no"}
	f := failureOf(limit)
	got := &cache.LimitedError{}
	const doc = `{"kind":"limited","registry":"docker.io","of":"pulls","whose":"acme","until":"1970-01-01T00:00:09Z","detail":"no"}`
	if f.Kind != "limited" || !errors.As(ReadFailure([]byte(doc)), &got) || *got != *limit {
		t.Errorf("%+v, %+v", f, got)
	}
}
