package config

import (
	"cmp"
	"encoding"
	"fmt"
	"reflect"
	"slices"
	"strings"
)

// Value is one value in force.
type Value struct {
	Key    string `json:"key"`
	Value  string `json:"value"`
	Origin string `json:"origin"`
}

// Values returns all values in force, in the order of the manual, with secrets masked and without empty optional ones.
func (l Loaded) Values() []Value {
	var all []Value
	each(reflect.ValueOf(&l.Config).Elem(), "", func(v reflect.Value, key string) {
		said := fmt.Sprint(v.Interface())
		if v.Kind() == reflect.Pointer {
			said = "{}"
		}
		if text, ok := v.Interface().(encoding.TextMarshaler); ok {
			b, _ := text.MarshalText() // ours never fail
			said = string(b)
		}
		if url, ok := v.Interface().(Endpoint); ok && (key == "traces.url" || strings.HasPrefix(key, "webhooks[")) {
			said = url.Scheme + "://" + url.Host // the path is often the receiver's secret
		}
		all = append(all, Value{key, cmp.Or(l.asWritten[key], said), l.Origin(key).String()})
	})
	return all
}

// each calls do for the single values in v, which has a key, without unset optional ones; and for pointers to nothing but
// these.
func each(v reflect.Value, key string, do func(v reflect.Value, key string)) {
	switch _, isText := v.Interface().(encoding.TextMarshaler); {
	case v.Kind() == reflect.Pointer && (v.IsNil() || v.Elem().IsZero()):
		do(v, key)
	case v.Kind() == reflect.Pointer:
		each(v.Elem(), key, do)
	case isText:
		do(v, key)
	case v.Kind() == reflect.Struct:
		for f, field := range v.Fields() {
			if key == "" || !field.IsZero() {
				each(field, join(key, name(f)), do)
			}
		}
	case v.Kind() == reflect.Map:
		for _, k := range slices.SortedFunc(slices.Values(v.MapKeys()), byText) {
			each(v.MapIndex(k), join(key, k.String()), do)
		}
	case v.Kind() == reflect.Slice:
		for i := range v.Len() {
			each(v.Index(i), fmt.Sprintf("%s[%d]", key, i), do)
		}
	default:
		do(v, key)
	}
}

// name returns the name of f in the file. A password is in no file, but is shown by a name.
func name(f reflect.StructField) string {
	if key := f.Tag.Get("yaml"); key != "-" {
		return key
	}
	return strings.ToLower(f.Name)
}

func byText(a, b reflect.Value) int { return strings.Compare(a.String(), b.String()) }

// Origin returns where the value at key was set. An item has the origin of its list.
func (l Loaded) Origin(key string) Origin {
	for {
		at, ok := l.origins[key]
		list, _, isItem := strings.CutLast(key, "[")
		if ok || !isItem {
			return at
		}
		key = list
	}
}
