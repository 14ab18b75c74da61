package imagelist

import (
	"encoding/json"
	"io"
	"reflect"
	"strings"
	"testing"
	"unicode/utf8"

	"go.yaml.in/yaml/v4"
)

// decoded returns what encoding/json would make of the text of a node.
func decoded(n *yaml.Node) any {
	switch {
	case n.Kind == yaml.MappingNode:
		fields := map[string]any{}
		for key, value := range Children(n) {
			fields[key.Value] = decoded(value)
		}
		return fields
	case n.Kind == yaml.SequenceNode:
		items := []any{}
		for _, item := range n.Content {
			items = append(items, decoded(item))
		}
		return items
	case n.Tag == "!!str":
		return n.Value
	case n.Tag == "!!null":
		return nil
	case n.Value == "true" || n.Value == "false":
		return n.Value == "true"
	}
	return json.Number(n.Value)
}

// FuzzJSONReader checks that the reader agrees with encoding/json about what is valid, and what it means.
func FuzzJSONReader(f *testing.F) {
	const all = `{"a": [1.50, -2e3, true, false, null, {}, []], "b\"": "\u00e9\\\n", "": "é"}`
	for i := range len(all) {
		f.Add(all[:i+1])
	}
	for _, invalid := range []string{`[1,]`, `[1 2]`, `{"a" 1}`, `{1: 2}`, `{"a": 1,}`, `[01]`, `[tru]`, "\"\n\"", `"\x"`, `[}`} {
		f.Add(invalid)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if !utf8.ValidString(text) || len(text) > maxJSONDepth {
			return
		}
		r := newJSONReader(strings.NewReader(text))
		n, err := r.node(0)
		_, end := r.node(0)
		isValid := json.Valid([]byte(text))
		if accepted := err == nil && end == io.EOF; accepted != isValid {
			t.Fatalf("%q: got %v, want it accepted: %t", text, err, isValid)
		}
		var want any
		d := json.NewDecoder(strings.NewReader(text))
		d.UseNumber()
		if isValid && (d.Decode(&want) != nil || !reflect.DeepEqual(decoded(n), want)) {
			t.Errorf("%q: got %v, want %v", text, decoded(n), want)
		}
	})
}

func TestInvalidKubernetesJSONNamesItsLine(t *testing.T) {
	const start = "{\n\"apiVersion\": \"v1\",\n\"items\": [\n{\"kind\": \"Pod\"},\n\n"
	for rest, want := range map[string]string{
		"// note\n{}]}":        ":6: the list of Kubernetes objects is truncated or invalid: invalid character '/'",
		"{\"kind\":\nPod}]}":   ":7: the list of Kubernetes objects is truncated or invalid: invalid character 'P'",
		"{}]}\n\nWarning: old": ":8: the list of Kubernetes objects is truncated or invalid: invalid character 'W'",
		"{\"kind\": \"Po":      ":6: the list of Kubernetes objects is truncated or invalid: unexpected EOF",
	} {
		if _, err := Read([]string{"-"}, strings.NewReader(start+rest)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %q", rest, err, want)
		}
	}
}
