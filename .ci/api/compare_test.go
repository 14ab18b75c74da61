package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// change has package p before and after. It may use package q, whose declarations follow a "|".
type change struct{ name, before, after, broken string }

var changes = []change{
	{"signature", `func Start(int) {}`, `func Start(int, bool) {}`, "p Start"},
	{"variadic parameter", `func F(...int) {}`, `func F([]int) {}`, "p F"},
	{"field type", `type T struct{ N int }`, `type T struct{ N int64 }`, "p T.N"},
	{"removed name", `var A, B int`, `var A int`, "p B"},
	{"method added to an interface", `type I interface{ A() }`, `type I interface{ A(); B() }`, "p I"},
	{"interface sealed", `type I interface{ A() }`, `type I interface{ A(); b() }`, "p I"},
	{"signature in an anonymous interface", `func F(interface{ A() }) {}`, `func F(interface{ A() int }) {}`, "p F.A"},
	{"pointer receiver", `type T int; func (T) M() {}`, `type T int; func (*T) M() {}`, "p T.M"},
	{"constant's value", `const C = 1`, `const C = 2`, "p C"},
	{"comparability", `type T struct{ N int }`, `type T struct{ N int; s []int }`, "p T"},
	{"field moved into an embedded struct", `type T struct{ N int }`, `type T struct{ e }; type e struct{ N int }`, "p T.N"},
	{"field of an anonymous struct", `var V []struct{ N int }`, `var V []struct{ N string }`, "p V.N"},
	{"constraint", `func F[T any](T) {}`, `func F[T comparable](T) {}`, "p F"},
	{"alias split off", `type A int; type B = A`, `type A int; type B int`, "p B"},
	{"method of an aliased internal type", `type T = q.T | type T int; func (T) M() {}`, `type T = q.T | type T int`, "p T.M"},
	{"field of a returned internal type", `var V q.T | type T struct{ N int }`, `var V q.T | type T struct{}`, "internal T.N"},

	{"additions", `type T struct{ A int }`, `type T struct{ A, B int }; func (T) M() {}; func F() {}`, ""},
	{"renamed parameters", `func F[A any](a A, b byte) {}`, `func F[B any](x B, y uint8) {}`, ""},
	{"type moved behind an alias", `type T struct{ N int }; func F(T) {}`, `type T = q.U; func F(q.U) {} | type U struct{ N int }`, ""},
	{"type renamed", `type Old int; func F(Old) {}`, `type New int; type Old = New; func F(New) {}`, ""},
	{"hidden type moved", `var V t; type t struct{ N int }`, `var V = q.V | var V t; type t struct{ N int }`, ""},
	{"internal type given a name", `var V q.T | type T int`, `var V T; type T = q.T | type T int`, ""},
	{"value receiver", `type T int; func (*T) M() {}`, `type T int; func (T) M() {}`, ""},
	{"method added to a sealed interface", `type I interface{ a() }`, `type I interface{ a(); B() }`, ""},
	{"unreachable internal type", `var v q.T | type T int`, `var v q.T | type T string`, ""},
}

func TestBreaks(t *testing.T) {
	for _, c := range changes {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			got := breaks(moduleOf(t, c.before), moduleOf(t, c.after))
			if c.broken == "" && len(got) > 0 {
				t.Errorf("got %q, want no break", got)
			}
			if c.broken != "" && (len(got) != 1 || !strings.HasPrefix(got[0], c.broken+": ")) {
				t.Errorf("got %q, want one break, of %s", got, c.broken)
			}
		})
	}
}

func moduleOf(t *testing.T, source string) module {
	public, internal, usesInternal := strings.Cut(source, "|")
	if usesInternal {
		public = `import "example.test/internal/q"; ` + public
	}
	dir := t.TempDir()
	files := map[string]string{"go.mod": "module example.test\ngo 1.26", "p/p.go": "package p; " + public, "internal/q/q.go": "package q; " + internal}
	for name, text := range files {
		path := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	m, err := load(dir)
	if err != nil {
		t.Fatal(err)
	}
	return m
}
