package hosted

import (
	"strings"
	"testing"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/manifest"
	"github.com/tidepool-oci/tidepool/cache/test/testenv"
)

// FuzzNewManifest repeats a part of a manifest, and checks that reading it takes memory in proportion to its size.
func FuzzNewManifest(f *testing.F) {
	valid := `{"digest":"` + content.Sum(nil).String() + `","size":0}`
	for _, list := range []string{"layers", "blobs", "manifests", "Layers"} {
		for _, entry := range []string{"{}", "null", "1", valid} {
			f.Add(`{"schemaVersion":2,"`+list+`":[`, entry+",", entry+"]}", uint32(390_000))
		}
	}
	f.Add(`{"layers":[`, valid+",", valid+"]}", uint32(content.MaxDescriptors-1))
	f.Add(`{"layers":[`, "{},", "{}]}", uint32(content.MaxDescriptors-1))
	f.Add(`{"layers":[`, "{},", `{}],"layers":[]}`, uint32(390_000))
	f.Add(`{"layers":[{"urls":[`, `"",`, `""]}]}`, uint32(50_000))
	f.Add(`{"layers":[],"annotations":{`, `"a":"",`, `"b":""}}`, uint32(50_000))
	f.Add(`{"layers":`, "[", "", uint32(50_000))
	f.Fuzz(func(t *testing.T, head, part, tail string, times uint32) {
		data := []byte(head + strings.Repeat(part, min(int(times%(1<<22)), content.MaxManifest/(len(part)+1))) + tail)
		var err error
		allocated := testenv.Allocated(func() { err = CheckNew(Push{Data: data}, func(content.Digest) []manifest.Child { return nil }) })
		if allocated > 48<<20+100*len(data) || allocated > 1<<20 && content.CheckDescriptors(data) != nil {
			t.Errorf("%d bytes take %d bytes of memory (%v)", len(data), allocated, err)
		}
		if err != nil {
			return
		}
		if m, _ := content.ReadManifest(data); len(m.AllBlobs())+len(m.Manifests) > content.MaxDescriptors {
			t.Error("too many descriptors are accepted")
		}
	})
}
