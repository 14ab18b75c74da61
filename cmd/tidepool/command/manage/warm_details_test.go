package manage

import (
	"reflect"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/cli/imagelist"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/inuse"
)

func TestListSaysWhatNodesWouldRequest(t *testing.T) {
	digest := "@sha256:" + strings.Repeat("a", 64)
	pod := func(node, image, id string) string {
		return `{"kind":"Pod","spec":{"nodeName":"` + node + `","containers":[{"name":"c","image":"` + image + `"}]},` +
			`"status":{"containerStatuses":[{"name":"c","imageID":"` + id + digest + `"}]}}`
	}
	node := func(system string) string {
		return `{"kind":"Node","metadata":{"name":"` + system + `"},"status":{"nodeInfo":{"operatingSystem":"` + system + `","architecture":"amd64"}}}`
	}
	objects := []string{
		pod("linux", "web", "other.test/web"), pod("linux", "local:1", "import-2026"), pod("linux", "pinned:1"+digest, "pinned"),
		pod("windows", "iis:1", "iis"), pod("windows", "agent:1", "agent"), pod("linux", "agent:1", "agent"), node("linux"), node("windows"),
	}
	listed, err := imagelist.Read([]string{"-"}, strings.NewReader(`{"apiVersion":"v1","items":[`+strings.Join(objects, ",")+`]}`))
	if err != nil {
		t.Fatal(err)
	}
	o, _, err := new(listFlags).order(&cobra.Command{}, listed, nil, nil)
	got := map[string]inuse.ImageDetails{}
	for _, image := range o.Images {
		if name, ok := strings.CutPrefix(image, "docker.io/"); ok {
			got[name] = o.Details[image]
		}
	}
	want := map[string]inuse.ImageDetails{
		"web:latest" + digest: {Observed: true}, "local:1": {}, "import-2026" + digest: {Observed: true}, "pinned:1" + digest: {},
		"iis:1" + digest:   {Observed: true, Platforms: []string{"windows/amd64"}},
		"agent:1" + digest: {Observed: true, Platforms: []string{"linux/amd64", "windows/amd64"}},
	}
	if err != nil || !reflect.DeepEqual(got, want) || !reflect.DeepEqual(o.Platforms, []string{"linux/amd64"}) {
		t.Errorf("got %+v for %q, %v; want %+v for linux/amd64", got, o.Platforms, err, want)
	}
}
