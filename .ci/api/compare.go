package main

import (
	"maps"
	"slices"
	"strings"
)

// api is everything in a module that a program can rely on.
type api struct {
	entries   map[entry]bool
	typeNames map[string]bool // the name that the entries use for each type
}

// entry is a line of the list, such as "cache Cache.Open: method(context.Context) error (pointer receiver)".
type entry struct {
	name        string
	declaration string
	restriction string // a later release may lift it, but must not add one
}

const (
	pointerReceiver = "pointer receiver" // a value lacks the method
	promoted        = "promoted"         // a composite literal cannot set the field
	notComparable   = "not comparable"
)

func (e entry) String() string { return e.name + ": " + e.meaning() }

func (e entry) meaning() string {
	if e.restriction == "" {
		return e.declaration
	}
	return e.declaration + " (" + e.restriction + ")"
}

func (a api) sorted() []entry {
	return slices.SortedFunc(maps.Keys(a.entries), func(x, y entry) int {
		return slices.Compare([]string{x.name, x.meaning()}, []string{y.name, y.meaning()})
	})
}

func (a api) lines() (all []string) {
	for _, e := range a.sorted() {
		all = append(all, e.String())
	}
	return all
}

// breaks returns what a program could rely on in released, but cannot in current.
func breaks(released, current module) (all []string) {
	before := describe(released, nil)
	after := describe(current, before.typeNames)
	for _, e := range before.sorted() {
		if !after.entries[e] && !after.entries[entry{name: e.name, declaration: e.declaration}] {
			all = append(all, e.String()+"\n\t\t"+after.fateOf(e.name))
		}
	}
	return all
}

func (a api) fateOf(name string) string {
	var meanings []string
	for e := range a.entries {
		if e.name == name {
			meanings = append(meanings, e.meaning())
		}
	}
	if len(meanings) == 0 {
		return "is removed"
	}
	slices.Sort(meanings)
	return "is now " + strings.Join(meanings, " or ")
}
