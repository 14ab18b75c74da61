// Package openapi assembles the description of the admin API. Routes and prose are written in YAML, and the structure of each document comes
// from its Go type, so that the two cannot disagree:
//
//	Refreshed:
//	  x-type: tags.Refreshed
//	  x-fields:
//	    digest: The digest at the upstream.
//	    tags[].state: {enum: [current, stale], description: Later versions may add values.}
//	    here: false
//
// The keys under x-fields are paths, with [] for the items of a list and .* for the values of a map. A text is the field's description, and
// false hides a field that only members use. A mapping is added to the generated schema, or replaces it if it has a type or a $ref.
// Fields are required unless JSON omits their zero values. A request body can correct that with its own required key.
package openapi

import (
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"

	"go.yaml.in/yaml/v4"
)

// Part is a piece of the description.
type Part struct {
	YAML  string
	Types []any // values of the types that it refers to; the types of their fields need not be listed
}

// Document joins the parts, and generates their schemas.
func Document(parts []Part) ([]byte, error) {
	root := mapping()
	g := generator{types: map[string]reflect.Type{}, components: map[string]string{}}
	for _, part := range parts {
		var doc yaml.Node
		if err := yaml.Unmarshal([]byte(part.YAML), &doc); err != nil {
			return nil, err
		}
		merge(root, doc.Content[0])
		for _, value := range part.Types {
			g.addType(reflect.TypeOf(value))
		}
	}
	for name, schema := range children(children(children(root)["components"])["schemas"]) {
		if typeName := children(schema)["x-type"]; typeName != nil {
			g.components[typeName.Value] = name
		}
	}
	if err := g.expand(root); err != nil {
		return nil, err
	}
	return yaml.Marshal(root)
}

// expand replaces each x-type in and below n by its schema.
func (g generator) expand(n *yaml.Node) (err error) {
	typeName, fields := take(n, "x-type"), take(n, "x-fields")
	if typeName == nil {
		for _, child := range n.Content {
			err = errors.Join(err, g.expand(child))
		}
		return err
	}
	t := g.types[typeName.Value]
	if t == nil {
		return fmt.Errorf("the type %s is unknown: pass a value of it to Describe", typeName.Value)
	}
	notes := children(fields)
	schema := g.object(t, "", notes)
	if len(notes) > 0 {
		return fmt.Errorf("%s has no fields %v: remove them from x-fields", t, slices.Sorted(maps.Keys(notes)))
	}
	merge(schema, n)
	if required := children(schema)["required"]; required != nil && len(required.Content) == 0 { // OpenAPI 3.0 forbids an empty list
		take(schema, "required")
	}
	*n = *schema
	return nil
}

// merge sets the keys of one mapping in another. If both have a mapping under a key, these are merged too.
func merge(to, from *yaml.Node) {
	existing := children(to)
	for pair := range slices.Chunk(from.Content, 2) {
		switch value := existing[pair[0].Value]; {
		case value == nil:
			to.Content = append(to.Content, pair...)
		case value.Kind == yaml.MappingNode:
			merge(value, pair[1])
		default:
			*value = *pair[1]
		}
	}
}

// children returns the values of a mapping by their keys, and nothing for another node or nil.
func children(n *yaml.Node) map[string]*yaml.Node {
	values := map[string]*yaml.Node{}
	if n != nil && n.Kind == yaml.MappingNode {
		for pair := range slices.Chunk(n.Content, 2) {
			values[pair[0].Value] = pair[1]
		}
	}
	return values
}

// take removes a key from a mapping, and returns its value or nil.
func take(n *yaml.Node, key string) *yaml.Node {
	value := children(n)[key]
	if value != nil {
		i := slices.Index(n.Content, value)
		n.Content = slices.Delete(n.Content, i-1, i+1)
	}
	return value
}

// mapping returns a mapping of alternating keys and values. Unlike a Go map, it keeps their order.
func mapping(pairs ...any) *yaml.Node {
	n := &yaml.Node{Kind: yaml.MappingNode}
	for _, item := range pairs {
		child, isNode := item.(*yaml.Node)
		if !isNode {
			child = new(yaml.Node)
			_ = child.Encode(item) // it is a text, a number, a boolean or a list of texts
		}
		n.Content = append(n.Content, child)
	}
	return n
}
