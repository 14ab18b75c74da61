package imagelist

import (
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"
)

// What a document refers to is never opened or rendered. It is reported, so that its images are not lost silently.

const (
	mayBeImage    = "it looks like an image, but nothing here says that it is one; if it is, add it to the command line"
	isNotFollowed = "charts and included files are not read; pass their images too, such as the output of helm template, kustomize build or " +
		"docker compose config"
)

var (
	// includingKeys are the top-level keys whose entries are other files or charts: of Compose, GitLab, Kustomize and Helm.
	includingKeys = []string{"include", "resources", "bases", "components", "helmCharts", "dependencies"}
	// entryKeys name what such an entry refers to.
	entryKeys = []string{"path", "local", "remote", "template", "component", "project", "name"}
	// yamlFile matches the path or URL of a YAML file, with a Git revision as GitHub's reusable workflows have it.
	yamlFile = regexp.MustCompile(`^\S+\.ya?ml(@\S+)?$`)
)

// includes reports the files and charts that the top level of a document lists.
func (s *imageSearch) includes(root *yaml.Node) {
	for key, value := range Children(root) {
		isList := value.Kind == yaml.SequenceNode && slices.Contains(includingKeys, key.Value)
		if isList || key.Value == "include" {
			s.included(value)
		}
	}
}

func (s *imageSearch) included(n *yaml.Node) {
	switch n.Kind {
	case yaml.SequenceNode:
		for _, entry := range n.Content {
			s.included(entry)
		}
	case yaml.MappingNode:
		if i := slices.IndexFunc(entryKeys, func(key string) bool { return !Child(n, key).IsZero() }); i >= 0 {
			s.included(Child(n, entryKeys[i]))
		}
	case yaml.ScalarNode:
		if n.Tag == "!!str" && !taggedImage.MatchString(n.Value) {
			s.unfollowed(n.Line, n.Value)
		}
	}
}

// unfollowed reports a file or a chart. A URL's query may hold a token.
func (s *imageSearch) unfollowed(line int, name string) {
	name, _, _ = strings.Cut(name, "?")
	s.found = append(s.found, finding{line: line, text: name, unclear: isNotFollowed, isSuspicion: true, isFile: true})
}

// reference looks at a value whose key, below the key parent, says that it refers to a chart, a file or an image.
func (s *imageSearch) reference(parent, key string, value *yaml.Node) {
	if value.Tag != "!!str" || value.Value == "" {
		return
	}
	switch key {
	case "chart":
		if parent != "annotations" && !slices.Contains(bookkeeping, parent) {
			s.unfollowed(value.Line, value.Value)
		}
	case "file", "include", "local":
		if (key == "include" || parent == "extends" || parent == "include") && yamlFile.MatchString(value.Value) {
			s.unfollowed(value.Line, value.Value)
		}
	case "uses":
		if image, isImage := strings.CutPrefix(value.Value, "docker://"); isImage {
			s.take(value.Line, image)
		} else if yamlFile.MatchString(value.Value) {
			s.unfollowed(value.Line, value.Value)
		}
	case "container", "services": // of a CI job; other files have names and ports there
		name, _, _ := strings.Cut(value.Value, ":")
		if !s.inKubernetes && (imageName.MatchString(name) || strings.Contains(name, "$")) {
			s.suspect(value.Line, value.Value, mayBeImage)
		}
	}
}

// isHub reports whether the value of a key named hub is a registry, as in Istio's values.
func isHub(value string) bool {
	return strings.ContainsAny(value, "./") && !strings.Contains(value, "://")
}

// hasHub reports whether a document sets a registry for all its images.
func hasHub(n *yaml.Node) bool {
	for key, value := range Children(n) {
		if key.Value == "hub" && isHub(value.Value) || key.Value != "metadata" && hasHub(value) {
			return true
		}
	}
	return false
}
