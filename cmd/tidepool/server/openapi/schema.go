package openapi

import (
	"cmp"
	"encoding"
	"reflect"
	"strings"
	"time"

	"go.yaml.in/yaml/v4"
)

// generator turns types into schemas, by the rules of encoding/json.
type generator struct {
	types      map[string]reflect.Type // structs, by names such as tags.Refreshed
	components map[string]string       // the names of the shared schemas, by the names of their types
}

// notes are the entries of x-fields that have not been used yet.
type notes = map[string]*yaml.Node

// addType makes t and the types in it known by their names.
func (g generator) addType(t reflect.Type) {
	switch kind := t.Kind(); {
	case kind == reflect.Pointer, kind == reflect.Slice, kind == reflect.Map:
		g.addType(t.Elem())
	case kind == reflect.Struct && g.types[t.String()] == nil:
		g.types[t.String()] = t
		for field := range t.Fields() {
			g.addType(field.Type)
		}
	}
}

func (g generator) object(t reflect.Type, prefix string, all notes) *yaml.Node {
	properties := mapping()
	var required []string
	for _, field := range reflect.VisibleFields(t) {
		name, options, _ := strings.Cut(field.Tag.Get("json"), ",")
		isPromoted, isOptional := embedding(t, field)
		if isFlattened := field.Anonymous && name == ""; isFlattened || !field.IsExported() || name == "-" || !isPromoted {
			continue
		}
		name = cmp.Or(name, field.Name)
		if schema := g.annotated(field.Type, prefix+name, all); schema != nil {
			merge(properties, mapping(name, schema))
			if !isOptional && !strings.Contains(options, "omit") {
				required = append(required, name)
			}
		}
	}
	schema := mapping("type", "object", "additionalProperties", false)
	if len(required) > 0 {
		merge(schema, mapping("required", required))
	}
	merge(schema, mapping("properties", properties))
	return schema
}

// embedding says how the structs around a visible field of t affect it. One that has a name in JSON is an object of its own, so the field is
// not promoted. One that is a pointer may be nil.
func embedding(t reflect.Type, field reflect.StructField) (isPromoted, isOptional bool) {
	for depth := 1; depth < len(field.Index); depth++ {
		outer := t.FieldByIndex(field.Index[:depth])
		if outer.Tag.Get("json") != "" {
			return false, false
		}
		isOptional = isOptional || outer.Type.Kind() == reflect.Pointer
	}
	return true, isOptional
}

// annotated returns the schema of the value at a path with its note, or nil if that hides it.
func (g generator) annotated(t reflect.Type, path string, all notes) *yaml.Node {
	note := all[path]
	delete(all, path)
	switch keys := children(note); {
	case note == nil && path == "schema":
		return reference("Schema")
	case note == nil && path == "silent" && t.Kind() == reflect.Slice:
		return reference("Silent")
	case note == nil:
		return g.schema(t, path, all)
	case note.Value == "false":
		return nil
	case keys["type"] != nil, keys["$ref"] != nil, keys["allOf"] != nil:
		return note
	case note.Kind == yaml.ScalarNode:
		note = mapping("description", note)
	}
	schema := g.schema(t, path, all)
	if children(schema)["$ref"] != nil { // OpenAPI 3.0 allows nothing beside it
		schema = mapping("allOf", &yaml.Node{Kind: yaml.SequenceNode, Content: []*yaml.Node{schema}})
	}
	merge(schema, note)
	return schema
}

func (g generator) schema(t reflect.Type, path string, all notes) *yaml.Node {
	switch zero := reflect.Zero(t); {
	case t.Kind() == reflect.Pointer:
		return g.schema(t.Elem(), path, all)
	case g.components[t.String()] != "":
		return reference(g.components[t.String()])
	case t == reflect.TypeFor[time.Time]():
		return mapping("type", "string", "format", "date-time")
	case t.Kind() == reflect.String, t.Implements(reflect.TypeFor[encoding.TextMarshaler]()):
		return mapping("type", "string")
	case t.Kind() == reflect.Bool:
		return mapping("type", "boolean")
	case t.Kind() == reflect.Int64, t.Kind() == reflect.Uint64:
		return mapping("type", "integer", "format", "int64")
	case zero.CanInt(), zero.CanUint():
		return mapping("type", "integer")
	case zero.CanFloat():
		return mapping("type", "number")
	case t.Kind() == reflect.Slice, t.Kind() == reflect.Array:
		return mapping("type", "array", "items", g.annotated(t.Elem(), path+"[]", all))
	case t.Kind() == reflect.Map:
		return mapping("type", "object", "additionalProperties", g.annotated(t.Elem(), path+".*", all))
	case t.Kind() == reflect.Struct:
		return g.object(t, path+".", all)
	}
	return mapping() // any value
}

func reference(name string) *yaml.Node { return mapping("$ref", "#/components/schemas/"+name) }
