package imagelist

import (
	"bytes"
	"testing"

	"github.com/tidepool-oci/tidepool/cache/warm"
)

// FuzzImageList checks that whatever is taken from a file is an image.
func FuzzImageList(f *testing.F) {
	for _, seed := range []string{
		"redis:7 # cache\napp:>=1.2 <2\n", "sep=;\nImage;Tag\n\"a\nb\";1\n", "REPOSITORY TAG\nredis 7\n", `{"images": [{"repoTags": ["a:1"]}]}`,
		"x: &a {repository: a, tag: 1}\nimage: *a\nargs: [--image, 'b:1']\nenv: [{name: IMAGE, value: a/b}]\ndata: {f: \"image: c:1\"}\n",
		"kind: ImageSetConfiguration\nmirror: {additionalImages: [{name: a}]}\n---\nsync: [{source: a, type: repository, tags: {allow: ['1']}}]\n" +
			"---\nquay.io: {images: {a: ['1']}}\n",
	} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, file []byte) {
		l, err := Read([]string{"-"}, bytes.NewReader(file))
		if err != nil {
			return
		}
		for _, image := range l.names {
			if item, err := warm.Parse(image); err != nil || !imageName.MatchString(item.Name) {
				t.Errorf("%q is taken: %v", image, err)
			}
		}
	})
}
