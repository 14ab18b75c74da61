package inspect

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
	"github.com/tidepool-oci/tidepool/proxy/upstream"
)

// manifestCounter counts the manifests that are read.
type manifestCounter struct {
	content.Source
	n int
}

func (c *manifestCounter) Open(ctx context.Context, ref content.Ref, want content.Want) (content.Answer, error) {
	if ref.Kind == content.KindManifest {
		c.n++
	}
	return c.Source.Open(ctx, ref, want)
}

func TestRepeatedEntriesAreReadOnce(t *testing.T) {
	o := origintest.New()
	d := o.PutImage("team/app", "1", origintest.Spec{}).Top.Digest
	for range 2 {
		entry := fmt.Sprintf(`{"digest":%q,"platform":{"os":"linux","architecture":"amd64"}}`, d)
		index := []byte(`{"schemaVersion":2,"manifests":[` + strings.Repeat(entry+",", 300) + strings.Replace(entry, "amd64", "arm64", 1) + `]}`)
		o.PutManifest("team/app", "nested", origintest.OCIIndex, origintest.Bytes(index))
		d = content.Sum(index)
	}
	registries, err := upstream.New([]upstream.Config{{Name: "corp.test", Endpoints: []string{origintest.Serve(t, o).URL}}}, upstream.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer registries.Close()
	src := &manifestCounter{Source: registries}
	got, err := Read(t.Context(), src, content.Ref{Registry: "corp.test", Repo: "team/app"}.Tagged("nested"))
	if err != nil || len(got.Platforms) != 2 || src.n != 2 {
		t.Errorf("got %d platforms and %v from %d manifests, want both platforms from 2", len(got.Platforms), err, src.n)
	}
}
