package main

import (
	"go/types"
	"maps"
	"slices"
	"strings"
)

// walker collects what a program can reach. That includes the fields and methods of unexported and internal types, as soon as an exported
// alias, field or function hands one out.
type walker struct {
	module
	api
	preferred map[string]bool
	aliases   map[*types.TypeName][]string // the exported names of each type, its own first
	names     map[*types.TypeName]string   // the one that the entries use
}

// describe returns the API of m. A type with several names is listed under a preferred one, so that adding an alias, or moving the type
// behind one, changes no entry of an earlier release.
func describe(m module, preferred map[string]bool) api {
	w := walker{module: m, api: api{map[entry]bool{}, map[string]bool{}}, preferred: preferred,
		aliases: map[*types.TypeName][]string{}, names: map[*types.TypeName]string{}}
	objects := map[string]types.Object{}
	for _, pkg := range m.packages {
		w.add(w.pathOf(pkg), "package "+pkg.Name(), "")
		for _, name := range pkg.Scope().Names() {
			if object := pkg.Scope().Lookup(name); object.Exported() {
				objects[w.pathOf(pkg)+" "+name] = object
			}
		}
	}
	names := slices.Sorted(maps.Keys(objects))
	for _, name := range names {
		if defined := definedType(objects[name]); defined == objects[name] {
			w.aliases[defined] = slices.Insert(w.aliases[defined], 0, name)
		} else if defined != nil {
			w.aliases[defined] = append(w.aliases[defined], name)
		}
	}
	for _, name := range names {
		w.addObject(name, objects[name])
	}
	return w.api
}

// definedType returns the type that object declares or is an alias of, or nil.
func definedType(object types.Object) *types.TypeName {
	_, isType := object.(*types.TypeName)
	if named, ok := types.Unalias(object.Type()).(*types.Named); ok && isType && named.TypeArgs().Len() == 0 {
		return named.Obj()
	}
	return nil
}

func (w *walker) add(name, declaration, restriction string) {
	w.entries[entry{name, declaration, restriction}] = true
}

func (w *walker) pathOf(pkg *types.Package) string { return strings.TrimPrefix(pkg.Path(), w.path+"/") }

func (w *walker) isOurs(object types.Object) bool {
	return object.Pkg() != nil && strings.HasPrefix(object.Pkg().Path(), w.path+"/")
}

func (w *walker) addObject(name string, object types.Object) {
	spelled := w.spell(name, object.Type())
	switch object := object.(type) {
	case *types.Const:
		w.add(name, "const "+spelled+" = "+object.Val().ExactString(), "")
	case *types.Var:
		w.add(name, "var "+spelled, "")
	case *types.Func:
		w.add(name, spelled, "")
	case *types.TypeName:
		if w.names[definedType(object)] != name {
			w.add(name, "type = "+spelled, "")
		}
	}
}

// nameOf returns the name of one of the module's types, and lists the type at its first use. One that programs cannot name goes without
// its package, because it may move.
func (w *walker) nameOf(defined *types.TypeName) string {
	if name, ok := w.names[defined]; ok {
		return name
	}
	candidates := slices.Concat(w.aliases[defined], []string{"internal " + defined.Name()})
	name := candidates[max(0, slices.IndexFunc(candidates, func(name string) bool { return w.preferred[name] }))]
	w.names[defined] = name
	w.typeNames[name] = true

	t := defined.Type().(*types.Named)
	restriction := ""
	if !types.Comparable(t) {
		restriction = notComparable
	}
	shape := "struct"
	if _, isStruct := t.Underlying().(*types.Struct); !isStruct {
		shape = w.spell(name, t.Underlying())
	}
	w.add(name, "type"+w.spellTypeParameters(name, t.TypeParams())+" "+shape, restriction)
	w.addFields(name, t)
	w.addMethods(name, t)
	return name
}

func (w *walker) addFields(owner string, t types.Type) {
	for _, candidate := range fieldsOf(t, map[*types.Struct]bool{}) {
		selected, path, _ := types.LookupFieldOrMethod(t, true, nil, candidate.Name())
		if selected != candidate || !w.isOurs(candidate) {
			continue
		}
		restriction := ""
		if len(path) > 1 {
			restriction = promoted
		}
		name := owner + "." + candidate.Name()
		w.add(name, "field "+w.spell(name, candidate.Type()), restriction)
	}
}

// fieldsOf returns the exported fields of t and of the structs that it embeds.
func fieldsOf(t types.Type, seen map[*types.Struct]bool) (all []*types.Var) {
	if pointer, ok := t.Underlying().(*types.Pointer); ok {
		t = pointer.Elem()
	}
	structure, ok := t.Underlying().(*types.Struct)
	if !ok || seen[structure] {
		return nil
	}
	seen[structure] = true
	for field := range structure.Fields() {
		if field.Exported() {
			all = append(all, field)
		}
		if field.Embedded() {
			all = append(all, fieldsOf(field.Type(), seen)...)
		}
	}
	return all
}

// addMethods omits those that a struct inherits from other modules, so that the list does not depend on their versions, or on Go's.
func (w *walker) addMethods(owner string, t types.Type) {
	ofValue := types.NewMethodSet(t)
	all := ofValue
	if !types.IsInterface(t) {
		all = types.NewMethodSet(types.NewPointer(t))
	}
	for selection := range all.Methods() {
		method := selection.Obj()
		isInherited := !w.isOurs(method) && !types.IsInterface(t)
		if !method.Exported() || isInherited {
			continue
		}
		restriction := ""
		if ofValue.Lookup(nil, method.Name()) == nil {
			restriction = pointerReceiver
		}
		name := owner + "." + method.Name()
		w.add(name, "method"+w.spellSignature(name, method.Type().(*types.Signature)), restriction)
	}
}
