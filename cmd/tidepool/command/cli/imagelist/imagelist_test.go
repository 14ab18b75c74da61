package imagelist

import (
	"bytes"
	"fmt"
	"strconv"
	"strings"
	"testing"

	"github.com/tidepool-oci/tidepool/cache/imagename"
	"github.com/tidepool-oci/tidepool/cache/test/testenv"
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
			if item, err := imagename.Parse(image); err != nil || !imageName.MatchString(item.Name) {
				t.Errorf("%q is taken: %v", image, err)
			}
		}
	})
}

// hostile are files of every format whose cost could grow faster than their size. Each % is the number of a repetition.
var hostile = []struct{ head, part, middle, secondPart, tail string }{
	{"ARG A=x\n", "ARG A=$A$A\n", "", "", "FROM $A\n"},
	{"ARG A=", "xxxxxxxx", "\n", "FROM $A\n", ""},
	{"a: &a\n", "  k%: v\n", "image:\n", "- *a\n", ""},
	{"a: &a ", "a/b:1 --", "\nargs:\n", "- *a\n", ""},
	{"", "---\nimage: a:%\n", "", "", ""},
	{`{"Repository": "`, "xxxxxxxx", `", "Tags": [`, `"%",`, `"1"]}`},
	{`{"quay.io": {"images": {"`, "xxxxxxxx", `": [`, `"%",`, `"1"]}}}`},
	{`{"quay.io/`, "xxxxxxxx", `": {"images": {`, `"%": [],`, `"a": []}}}`},
	{"sync:\n- type: repository\n  source: ", "xxxxxxxx", "\n  tags:\n    allow:\n", "    - v%\n", ""},
	{`{"`, "XXXXXXXX", `": [`, `"a/b:%",`, `"1"]}`},
	{`{"apiVersion": "v1", "items": [`, `{"image": "a:%"},`, "", "", "{}]}"},
	{"apiVersion: v1\nitems: [", "{items: [", "", "{image: a},", ""},
	{"", "[", "", "]", ""},
	{"Image,Tag\n\"", "xxxxxxxx", "\",\"" + strings.Repeat("1\n", 150), "", "\"\n"},
	{"Image,Tag\n", "a,%\n", "", "\"\n", ""},
	{"REPOSITORY TAG\n", "a %\n", "", "", ""},
	{"", "not an image\n", "", "x", ""},
}

func repeated(part string, times int) string {
	var text strings.Builder
	for i := range times {
		text.WriteString(strings.ReplaceAll(part, "%", strconv.Itoa(i)))
	}
	return text.String()
}

var allocationsAreExact = true

// FuzzRepetitions checks that a file takes memory in proportion to its size, and that what is printed about it is short.
func FuzzRepetitions(f *testing.F) {
	for _, x := range hostile {
		f.Add(x.head, x.part, x.middle, x.secondPart, x.tail, uint16(4000))
	}
	f.Fuzz(func(t *testing.T, head, part, middle, secondPart, tail string, times uint16) {
		n := min(int(times), 1<<20/(len(part+secondPart)+1))
		file := head + repeated(part, n) + middle + repeated(secondPart, n) + tail
		var l *List
		var err error
		allocated := testenv.Allocated(func() { l, err = Read([]string{"-"}, strings.NewReader(file)) })
		if allocationsAreExact && allocated > 4*maxSize+1000*len(file) {
			t.Errorf("%d bytes take %d bytes of memory (%v)", len(file), allocated, err)
		}
		if err == nil && len(fmt.Sprint(l.notes.lines(), l.Err())) > (maxErrors+maxNotes)*4*maxMessage {
			t.Error("the messages are too long")
		}
	})
}

func TestFilesBeyondALimitAreRejected(t *testing.T) {
	aliases := func(n int) string {
		return "a: &a\n" + repeated("  k%: v\n", n) + "image: b:1\nc:\n" + repeated("- *a\n", n)
	}
	doubled := func(n int) string { return "ARG A=1\n" + repeated("ARG A=$A$A\n", n) + "FROM b:$A\n" }
	for text, want := range map[string]string{
		aliases(400):                          "[b:1]",
		aliases(4000):                         "expands to more than 16 MiB",
		doubled(2):                            "[b:1111]",
		doubled(100):                          "expands to more than 16 MiB",
		"[" + strings.Repeat("1,", maxValues): "more than 2097152 lines and values",
		"b:1\n" + strings.Repeat("x", 2000):   `x" is not an image name: it is longer than 1024 bytes`,
		repeated("no image\n", maxErrors+5):   "without other columns\nand 5 more",
	} {
		l, err := Read([]string{"-"}, strings.NewReader(text))
		got := fmt.Sprint(err)
		if err == nil {
			got = fmt.Sprint(l.names, l.Err())
		}
		if !strings.Contains(got, want) || len(got) > maxErrors*100 {
			t.Errorf("%.40q: got %.3000s, want %q", text, got, want)
		}
	}
}
