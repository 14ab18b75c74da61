package imagelist

import (
	"iter"
	"regexp"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/cli"
)

// mirrorTool takes the images in the configuration of a tool that copies images. It reports false for another document.
func (s *imageSearch) mirrorTool(root *yaml.Node) bool {
	switch {
	case scalars(root)["kind"] == "ImageSetConfiguration":
		s.ocMirror(Child(root, "mirror"))
	case Child(root, "sync").Kind == yaml.SequenceNode:
		for _, step := range Child(root, "sync").Content {
			s.regsync(step)
		}
	case isSkopeoSync(root):
		for registry, n := range Children(root) {
			s.skopeoSync(registry.Value, n)
		}
	default:
		return false
	}
	return true
}

func (s *imageSearch) ocMirror(mirror *yaml.Node) {
	for key, n := range Children(mirror) {
		switch {
		case key.Value == "additionalImages":
			for _, image := range n.Content {
				s.take(image.Line, scalars(image)["name"])
			}
		case key.Value != "blockedImages" && len(n.Content) > 0:
			s.addDoubtful(key.Line, key.Value, "only oc-mirror knows these images: use the mapping.txt that oc-mirror --dry-run writes")
		}
	}
}

// literalTag matches a regular expression that people write for one tag.
var literalTag = regexp.MustCompile(`^\^?(\w(?:[\w.-]|\\\.)*)\$?$`)

const nameTags = "list its tags, or use a range or a pattern, such as app:~1.4 or app:v1.*"

func (s *imageSearch) regsync(step *yaml.Node) {
	source, kind := scalars(step)["source"], scalars(step)["type"]
	tags := Child(step, "tags")
	allowed := s.entries(source, Child(tags, "allow"))
	switch {
	case kind == "image":
		s.take(step.Line, source)
	case kind != "repository":
		s.addDoubtful(step.Line, source, "list the images of this registry")
	case len(allowed) == 0 || len(tags.Content) > 2 || len(Child(step, "tagSets").Content) > 0:
		s.addDoubtful(step.Line, source, nameTags)
	default:
		for _, tag := range allowed {
			if m := literalTag.FindStringSubmatch(tag.Value); m != nil {
				s.take(tag.Line, source+":"+strings.ReplaceAll(m[1], `\`, ""))
			} else {
				s.addDoubtful(tag.Line, source+":"+tag.Value, nameTags)
			}
		}
	}
}

// isSkopeoSync reports whether a document has registries with their images, as skopeo sync --src yaml reads them.
func isSkopeoSync(root *yaml.Node) bool {
	for key, n := range Children(root) {
		host, _, _ := strings.Cut(key.Value, "/")
		for below := range Children(n) {
			if strings.HasPrefix(below.Value, "images") && cli.RegistryHost.MatchString(keyEnd(host)) {
				return true
			}
		}
	}
	return false
}

func (s *imageSearch) skopeoSync(registry string, n *yaml.Node) {
	for key, images := range Children(n) {
		for repo, tags := range Children(images) {
			if !s.spend(len(registry), 1) {
				return
			}
			name := registry + "/" + repo.Value
			if strings.HasPrefix(key.Value, "images") && (key.Value != "images" || len(tags.Content) == 0) {
				s.addDoubtful(repo.Line, name, nameTags)
			}
			for _, tag := range s.entries(name, tags) {
				if strings.Contains(tag.Value, ":") {
					s.take(tag.Line, name+"@"+tag.Value)
				} else {
					s.take(tag.Line, name+":"+tag.Value)
				}
			}
		}
	}
}

// Children returns the keys and values of a mapping; none of another node.
func Children(n *yaml.Node) iter.Seq2[*yaml.Node, *yaml.Node] {
	return func(yield func(key, value *yaml.Node) bool) {
		for i := 0; n.Kind == yaml.MappingNode && i+1 < len(n.Content); i += 2 {
			if !yield(n.Content[i], n.Content[i+1]) {
				return
			}
		}
	}
}

// absent is the value of every missing key. It is never changed.
var absent yaml.Node

// Child returns the value of a key; an empty node if there is none.
func Child(n *yaml.Node, key string) *yaml.Node {
	for k, value := range Children(n) {
		if k.Value == key {
			return value
		}
	}
	return &absent
}
