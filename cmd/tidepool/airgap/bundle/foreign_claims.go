package bundle

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// claim is an image of another tool's archive, with the name that the archive gives it.
type claim struct {
	text  string // a name as docker writes it, only a tag, or nothing
	image content.Descriptor
}

// claim notes an image. It gets its name when all are known.
func (a *Foreign) claim(text string, d content.Descriptor) {
	if _, err := content.ParseDigest(text); err == nil {
		text = "" // containerd's CRI plugin also lists each image under its ID
	}
	a.name("", d)
	a.claims = append(a.claims, claim{text, d})
}

// assignNames gives each claimed image its complete name. One that cannot have any is left out.
func (a *Foreign) assignNames(n *naming) error {
	named := map[content.Digest]bool{}
	for _, c := range a.claims {
		named[c.image.Digest] = named[c.image.Digest] || c.text != ""
	}
	byName, pinned := map[string][]claim{}, map[string]claim{}
	for _, c := range a.claims {
		if c.text == "" && named[c.image.Digest] {
			continue
		}
		name := n.complete(c.text)
		switch tagged, _, hasDigest := strings.Cut(name, "@"); {
		case name == "":
			a.LeftOut = append(a.LeftOut, LeftOut{cmp.Or(c.text, c.image.Digest.String()),
				"the archive does not record its repository: specify it with --name, as in --name docker.io/library/app:1"})
		case hasDigest && strings.LastIndexByte(tagged, ':') > strings.LastIndexByte(tagged, '/'):
			pinned[name] = c
		default:
			byName[name] = append(byName[name], c)
		}
	}
	// As in export, app:1@sha256:… gets the tag unless another image has it.
	for _, name := range slices.Sorted(maps.Keys(pinned)) {
		c := pinned[name]
		tagged, digest, _ := strings.Cut(name, "@")
		if others := byName[tagged]; digest != c.image.Digest.String() || len(others) > 0 && others[0].image.Digest != c.image.Digest {
			tagged = tagged[:strings.LastIndexByte(tagged, ':')] + "@" + digest
		}
		byName[tagged] = append(byName[tagged], c)
	}
	for _, name := range slices.Sorted(maps.Keys(byName)) {
		d, err := a.oneImage(name, byName[name])
		if err != nil {
			return err
		}
		a.name(name, d)
	}
	return nil
}

// oneImage returns the image for a name that several may claim. Those for different platforms become an index.
func (a *Foreign) oneImage(name string, claims []claim) (content.Descriptor, error) {
	slices.SortStableFunc(claims, func(x, y claim) int { return strings.Compare(x.image.Digest.String(), y.image.Digest.String()) })
	claims = slices.CompactFunc(claims, func(x, y claim) bool { return x.image.Digest == y.image.Digest })
	if len(claims) == 1 {
		return claims[0].image, nil
	}
	var entries []content.Descriptor
	for _, c := range claims {
		d := content.Descriptor{MediaType: c.image.MediaType, Digest: c.image.Digest, Size: c.image.Size, Platform: a.platformOf(c.image)}
		if d.Platform == nil || c.text != claims[0].text ||
			slices.ContainsFunc(entries, func(other content.Descriptor) bool { return *other.Platform == *d.Platform }) {
			return d, fmt.Errorf("two images would be imported as %s: %s and %s; save them separately, or under different names",
				name, claims[0], claims[max(1, len(entries))])
		}
		entries = append(entries, d)
	}
	body, err := json.Marshal(content.NewIndex(entries))
	return content.Descriptor{MediaType: content.TypeIndex, Digest: a.put(body), Size: int64(len(body))}, err
}

func (c claim) String() string {
	return strings.TrimSpace(fmt.Sprintf("%.200s (%s)", c.text, c.image.Digest))
}

// platformOf returns the platform that the config of an image names; nil: it has none, or is an index.
func (a *Foreign) platformOf(image content.Descriptor) *content.Platform {
	var p content.Platform
	config, err := a.manifest(a.fields(image.Digest).Config.Digest)
	if err != nil || json.Unmarshal(config, &p) != nil || p.OS == "" || p.Architecture == "" {
		return nil
	}
	return &p
}

// explainMismatch returns why an image cannot be imported under a name with another digest, or "" if the digest is its own.
func explainMismatch(name content.Ref, d content.Digest) string {
	if name.Digest.IsZero() || name.Digest == d {
		return ""
	}
	return fmt.Sprintf("the archive has it as %s, because the tool that saved it rewrote its manifest: import it under a tag with --name "+
		"%s/%s:TAG, or transfer it with tidepool export or skopeo copy --all --preserve-digests", d, name.Registry, name.Repo)
}
