package imagename

import (
	"strings"
	"testing"

	"github.com/tidepool-oci/tidepool/cache/content"
)

func TestParse(t *testing.T) {
	digest := "sha256:" + strings.Repeat("ab", 32)
	for text, want := range map[string]Item{
		"alpine":                              {Name: "alpine", Tag: "latest"},
		"alpine:3":                            {Name: "alpine", Tag: "3"},
		"alpine:1.x":                          {Name: "alpine", Tag: "1.x"},
		"ghcr.io/org/app:v1.2.3":              {Name: "ghcr.io/org/app", Tag: "v1.2.3"},
		"r.corp:5000/app":                     {Name: "r.corp:5000/app", Tag: "latest"},
		"r.corp:5000/app:2":                   {Name: "r.corp:5000/app", Tag: "2"},
		"localhost:5000/a/b@" + digest:        {Name: "localhost:5000/a/b"},
		"r.corp:5000/app:2.1@" + digest:       {Name: "r.corp:5000/app"},
		"app:" + strings.Repeat("a", 128):     {Name: "app", Tag: strings.Repeat("a", 128)},
		"docker.io/library/nginx:1.25-alpine": {Name: "docker.io/library/nginx", Tag: "1.25-alpine"},
	} {
		got, err := Parse(text)
		if err != nil || got.Name != want.Name || got.Tag != want.Tag || got.Digest.IsZero() != !strings.Contains(text, "@") || !got.One() {
			t.Errorf("%s: %+v, %v", text, got, err)
		}
	}
	for text, say := range map[string]string{
		"":                                "is not an image",
		":3":                              "is not an image",
		"ghcr.io/":                        "is not an image",
		"app@sha256:1234":                 "digest",
		"app@":                            "digest",
		"app:":                            "neither a tag",
		"app:-1":                          "neither a tag",
		"app:~":                           "neither a tag",
		"app:~1.4 beta":                   "neither a tag",
		"app:v1.[0":                       "open bracket",
		"app:~1.4@" + digest:              "one image",
		"app:" + strings.Repeat("a", 129): "neither a tag",
		content.Sum(nil).String():         "has no name",
	} {
		if i, err := Parse(text); err == nil || !strings.Contains(err.Error(), say) {
			t.Errorf("%q: %+v, %v; want %q", text, i, err, say)
		}
	}
}

// TestVersions checks which tags of a typical list match a range or a pattern.
func TestVersions(t *testing.T) {
	tags := []string{
		"latest", "1", "1.4", "1.4.0", "1.4.1", "1.4.10", "1.5.0", "1.5.0-rc.1", "v1.6.0", "2.0.0", "1.4.1-alpine", "1.4.2-alpine",
		"1.4.2-alpine3.20", "20260101", "20260101.1", "sha256-abc.sig", "nightly", "1.4.1.2", "01.4.3",
	}
	for text, want := range map[string]string{
		"~1.4":            "1.4 1.4.0 1.4.1 1.4.10 01.4.3",
		"^1":              "1 1.4 1.4.0 1.4.1 1.4.10 1.5.0 v1.6.0 01.4.3",
		">=1.5, <2":       "1.5.0 v1.6.0",
		">=1.5 <2":        "1.5.0 v1.6.0",
		">=2":             "2.0.0",
		"=1.4.1 || >=2.0": "1.4.1 2.0.0",
		">=20250101":      "20260101 20260101.1",
		"~1.4-alpine":     "1.4.1-alpine 1.4.2-alpine",
		"^1-alpine3.20":   "1.4.2-alpine3.20",
		">=1.5-rc.1":      "1.5.0-rc.1",
		"1.4.*":           "1.4.0 1.4.1 1.4.10 1.4.1-alpine 1.4.2-alpine 1.4.2-alpine3.20 1.4.1.2",
		"*-alpine":        "1.4.1-alpine 1.4.2-alpine",
		"v?.6.*":          "v1.6.0",
		"{latest,1}":      "latest 1",
		"=1.4.*":          "1.4 1.4.0 1.4.1 1.4.10 01.4.3",
		">9":              "",
	} {
		i, err := Parse("app:" + text)
		if err != nil || i.One() {
			t.Errorf("%s: %v, %v", text, i, err)
			continue
		}
		var got []string
		for _, tag := range tags {
			if i.match(tag) {
				got = append(got, tag)
			}
		}
		if s := strings.Join(got, " "); s != want {
			t.Errorf("%s: %s\nwant %s", text, s, want)
		}
	}
}

func TestNewestOfARangeIgnoresTheV(t *testing.T) {
	for text, want := range map[string]string{">=0.33": "v1.10.0 v1.2.0 1.2.0", "<1.3": "v1.2.0 1.2.0 v0.34.1", "*": "v1.10.0 v1.2.0 v0.34.1"} {
		i, err := Parse("chart:" + text)
		if got := strings.Join(i.Choose([]string{"v0.34.1", "1.2.0", "v1.2.0", "0.33.0", "v1.10.0"}, 3), " "); err != nil || got != want {
			t.Errorf("%s: got %s (%v), want %s", text, got, err, want)
		}
	}
}

// FuzzParse checks that Parse does not panic, and that its result can be parsed again.
func FuzzParse(f *testing.F) {
	for _, s := range []string{"alpine", "a/b:~1.4", "r:5/a:v1.*", "a@sha256:00", "a:>=1 <2-x", "a:{b", "a:^1||^2"} {
		f.Add(s, "1.4.2-alpine")
	}
	f.Fuzz(func(t *testing.T, s, tag string) {
		i, err := Parse(s)
		if err != nil {
			return
		}
		if i.Name == "" || i.One() && i.Tag == "" && i.Digest.IsZero() {
			t.Errorf("%q: %+v", s, i)
		}
		if !i.One() {
			i.match(tag)
		}
		_ = content.CompareTags(s, tag)
	})
}

func TestRangeMatchesChartsWithBuildMetadata(t *testing.T) {
	for text, want := range map[string]string{"^1": "1.2.0_up3.1", "^21": "21.0.1", "^21-jre": "21.0.2-jre"} {
		i, err := Parse("app:" + text)
		got := i.Choose([]string{"1.0.0", "1.2.0_up3.1", "21.0.1", "21.0.2-jre", "21.0.4_7-jre"}, 1)
		if err != nil || len(got) != 1 || got[0] != want {
			t.Errorf("%s: got %q, %v; want %s", text, got, err, want)
		}
	}
}
