package workloads

import (
	"cmp"
	"reflect"
	"strings"
	"time"
)

// Fields selects parts of a JSON value by their keys in lower case. It applies to each element of an array. nil selects everything.
type Fields map[string]Fields

// UsedFields are the parts of an object that an Inventory reads. A caller that has parsed an object already can leave out the rest.
var UsedFields = fieldsOf(reflect.TypeFor[object](), map[reflect.Type]Fields{})

// fieldsOf returns what encoding/json stores in a type. known ends the recursion of specs that contain specs.
func fieldsOf(t reflect.Type, known map[reflect.Type]Fields) Fields {
	for t.Kind() == reflect.Slice || t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	if t.Kind() != reflect.Struct || t == reflect.TypeFor[time.Time]() {
		return nil
	}
	if known[t] == nil {
		known[t] = Fields{}
		for _, f := range reflect.VisibleFields(t) {
			name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
			known[t][strings.ToLower(cmp.Or(name, f.Name))] = fieldsOf(f.Type, known)
		}
	}
	return known[t]
}
