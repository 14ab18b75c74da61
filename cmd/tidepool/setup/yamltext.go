package setup

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"
)

// readYAML returns the values of a YAML mapping, and its document node. Both are nil if the text has none.
func readYAML(text string) (map[string]any, *yaml.Node, error) {
	var docs []yaml.Node
	if err := yaml.Load([]byte(text), &docs, yaml.WithAllDocuments()); err != nil {
		return nil, nil, fmt.Errorf("it is not valid YAML: %w. Fix it first", err)
	}
	if len(docs) == 0 {
		return nil, nil, nil
	}
	for i := range docs[1:] {
		extra := &docs[i+1]
		if slices.ContainsFunc(extra.Content, func(n *yaml.Node) bool { return n.ShortTag() != "!!null" }) {
			return nil, nil, errors.New("it has several YAML documents, but k3s reads only one: fix it first")
		}
		docs[0].FootComment = strings.TrimSpace(ended(docs[0].FootComment) + commentsOf(extra))
	}
	var said map[string]any
	if err := docs[0].Decode(&said); err != nil {
		return nil, nil, fmt.Errorf("it is not a valid YAML mapping: %w. Fix it first", err)
	}
	if doc := &docs[0]; len(doc.Content) == 1 && doc.Content[0].Kind == yaml.MappingNode {
		return said, doc, nil
	}
	return nil, nil, nil
}

// listAt is the list at path; nil: there is none.
func listAt(said map[string]any, path []string) ([]any, error) {
	v := any(said)
	for i, key := range path {
		m, ok := v.(map[string]any)
		if !ok && v != nil {
			return nil, fmt.Errorf("its %s is not a mapping: fix it first", strings.Join(path[:i], "."))
		}
		v = m[key]
	}
	urls, ok := v.([]any)
	if !ok && v != nil {
		return nil, fmt.Errorf("its %s is not a list: fix it first", strings.Join(path, "."))
	}
	return urls, nil
}

// at is the mapping at path.
func at(said map[string]any, path []string) map[string]any {
	for _, key := range path {
		said, _ = said[key].(map[string]any)
	}
	return said
}

// with is a copy of said with value at path; without that key where value is nil.
func with(said map[string]any, path []string, value any) map[string]any {
	said = maps.Clone(said)
	if said == nil {
		said = map[string]any{}
	}
	switch {
	case len(path) > 1:
		inner, _ := said[path[0]].(map[string]any)
		said[path[0]] = with(inner, path[1:], value)
	case value == nil:
		delete(said, path[0])
	default:
		said[path[0]] = value
	}
	return said
}

// descend returns the node at path. It adds the keys that are missing, and gives empty values the kind that the path needs.
func descend(doc *yaml.Node, path []string, kind yaml.Kind) *yaml.Node {
	n := doc.Content[0]
	for depth, name := range path {
		i := keyIndex(n, name)
		if i < 0 {
			key := &yaml.Node{Kind: yaml.ScalarNode, Value: name}
			if strings.ContainsAny(name, ".:*") { // as in a new file
				key.Style = yaml.DoubleQuotedStyle
			}
			if i = 0; depth == 0 { // the file's first comment stays at its top
				i = len(n.Content)
			}
			n.Content = slices.Insert(n.Content, i, key, &yaml.Node{Tag: "!!null"})
		}
		if n = n.Content[i+1]; n.Tag == "!!null" {
			n.Kind, n.Tag, n.Value = yaml.MappingNode, "", ""
			if depth == len(path)-1 {
				n.Kind = kind
			}
		}
	}
	return n
}

func keyIndex(mapping *yaml.Node, name string) int {
	for i := 0; i+1 < len(mapping.Content); i += 2 {
		if mapping.Content[i].Value == name {
			return i
		}
	}
	return -1
}

// commentsOf returns all comments in and around some nodes.
func commentsOf(nodes ...*yaml.Node) (text string) {
	for _, n := range nodes {
		text += ended(n.HeadComment) + ended(n.LineComment) + commentsOf(n.Content...) + ended(n.FootComment)
	}
	return text
}
