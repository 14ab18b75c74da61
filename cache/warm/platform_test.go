package warm

import (
	"strings"
	"testing"

	"github.com/tidepool-oci/tidepool/cache/content"
)

func TestPlatformsMatchAsInContainerd(t *testing.T) {
	for _, c := range []struct{ asked, index, want string }{
		{"linux/arm64/v8", "amd64 arm/v7 arm64", "arm64"},
		{"linux/aarch64", "amd64 arm64/v8", "arm64/v8"},
		{"Linux/x86_64", "386 amd64", "amd64"},
		{"linux/arm/v7", "arm/v5 arm/v6 arm64", "arm/v6"},
		{"linux/armhf", "arm/v6 arm/v7", "arm/v7"},
		{"linux/arm", "arm/v6 arm/v7 arm64", "arm/v6 arm/v7"},
		{"linux/arm/v6", "arm/v7", ""},
		{"windows/amd64", "amd64", ""},
	} {
		var index []content.Descriptor
		for name := range strings.FieldsSeq(c.index) {
			architecture, variant, _ := strings.Cut(name, "/")
			index = append(index, content.Descriptor{DigestText: name, Platform: &content.Platform{OS: "linux", Architecture: architecture, Variant: variant}})
		}
		p, err := ParsePlatform(c.asked)
		var got []string
		for _, d := range p.Select(index) {
			got = append(got, d.DigestText)
		}
		if strings.Join(got, " ") != c.want || err != nil {
			t.Errorf("%s among %s: got %q and %v, want %q", c.asked, c.index, got, err, c.want)
		}
	}
}

func TestParsePlatform(t *testing.T) {
	for _, s := range []string{"linux/amd64", "linux/arm/v7", "windows/amd64"} {
		if p, err := ParsePlatform(s); err != nil || p.String() != s {
			t.Errorf("%s: %v, %v", s, p, err)
		}
	}
	for _, s := range []string{"", "linux", "amd64", "linux/", "/amd64", "linux//v7", "linux/arm/v7/x", "linux/arm/"} {
		if p, err := ParsePlatform(s); err == nil {
			t.Errorf("%q: %v", s, p)
		}
	}
}
