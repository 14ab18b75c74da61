package main

import (
	"fmt"
	"go/types"
	"iter"
	"strings"
)

// spell writes a type without what may change freely: the names of parameters, aliases, and the packages of internal types. It lists the
// members of an anonymous struct or interface under owner.
func (w *walker) spell(owner string, t types.Type) string {
	switch t := types.Unalias(t).(type) {
	case *types.Named:
		return w.spellNamed(owner, t)
	case *types.Basic:
		return types.Typ[t.Kind()].Name() // byte and rune are aliases
	case *types.TypeParam:
		return fmt.Sprint("$", t.Index())
	case *types.Pointer:
		return "*" + w.spell(owner, t.Elem())
	case *types.Slice:
		return "[]" + w.spell(owner, t.Elem())
	case *types.Array:
		return fmt.Sprintf("[%d]%s", t.Len(), w.spell(owner, t.Elem()))
	case *types.Map:
		return "map[" + w.spell(owner, t.Key()) + "]" + w.spell(owner, t.Elem())
	case *types.Chan:
		return map[types.ChanDir]string{types.SendRecv: "chan ", types.SendOnly: "chan<- ", types.RecvOnly: "<-chan "}[t.Dir()] + w.spell(owner, t.Elem())
	case *types.Signature:
		return "func" + w.spellSignature(owner, t)
	case *types.Struct:
		w.addFields(owner, t)
		return "struct"
	case *types.Interface:
		w.addMethods(owner, t)
		return spellInterface(t)
	default:
		return t.String()
	}
}

func (w *walker) spellNamed(owner string, t *types.Named) string {
	name := t.Obj().Name()
	if w.isOurs(t.Obj()) {
		name = strings.Replace(w.nameOf(t.Obj()), " ", ".", 1)
	} else if pkg := t.Obj().Pkg(); pkg != nil {
		name = pkg.Path() + "." + name
	}
	return name + enclose("[", spellEach(t.TypeArgs().Types(), func(t types.Type) string { return w.spell(owner, t) }), "]")
}

// spellInterface names all methods, because adding one breaks the programs that implement the interface. None can if a method is unexported.
func spellInterface(t *types.Interface) string {
	if !t.IsMethodSet() {
		return t.String() // a constraint
	}
	for method := range t.Methods() {
		if !method.Exported() {
			return "sealed interface"
		}
	}
	return "interface{" + strings.Join(spellEach(t.Methods(), (*types.Func).Name), ", ") + "}"
}

func (w *walker) spellSignature(owner string, t *types.Signature) string {
	spellVariable := func(v *types.Var) string { return w.spell(owner, v.Type()) }
	parameters := spellEach(t.Params().Variables(), spellVariable)
	if last := len(parameters) - 1; t.Variadic() {
		parameters[last] = "..." + strings.TrimPrefix(parameters[last], "[]")
	}
	results := spellEach(t.Results().Variables(), spellVariable)
	return w.spellTypeParameters(owner, t.TypeParams()) + "(" + strings.Join(parameters, ", ") + ")" + enclose(" (", results, ")")
}

func (w *walker) spellTypeParameters(owner string, list *types.TypeParamList) string {
	return enclose("[", spellEach(list.TypeParams(), func(p *types.TypeParam) string { return w.spell(owner, p.Constraint()) }), "]")
}

func spellEach[T any](values iter.Seq[T], spell func(T) string) (all []string) {
	for value := range values {
		all = append(all, spell(value))
	}
	return all
}

// enclose returns nothing for an empty list.
func enclose(opening string, list []string, closing string) string {
	if len(list) == 0 {
		return ""
	}
	return opening + strings.Join(list, ", ") + closing
}
