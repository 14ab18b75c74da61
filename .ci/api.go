//go:build ignore

// Api compares the exported Go names of this module with the list in api.txt. Every released name has to keep working, so
// adding one is a decision that should show in review.
//
//	go run .ci/api.go [-write]
package main

import (
	"bytes"
	"flag"
	"fmt"
	"go/importer"
	"go/token"
	"go/types"
	"io"
	"maps"
	"os"
	"os/exec"
	"slices"
	"strings"
)

const (
	list   = ".ci/api.txt"
	module = "github.com/tidepool-oci/tidepool/"
	header = "# The exported Go names that other programs can use. Add new ones with: go run .ci/api.go -write\n"
)

func main() {
	write := flag.Bool("write", false, "add new names to "+list)
	flag.Parse()
	if err := run(*write); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run(write bool) error {
	listed, err := readList()
	if err != nil {
		return err
	}
	packages, err := importablePackages()
	if err != nil {
		return err
	}
	exported := exportedNames(packages)
	if removed := difference(listed, exported); len(removed) > 0 {
		return fmt.Errorf("these names are in %s but no longer exported:\n\t%s\n"+
			"Restore them. Only a name that was never released may be deleted from the list, by hand", list, strings.Join(removed, "\n\t"))
	}
	if write {
		return os.WriteFile(list, []byte(header+strings.Join(slices.Sorted(maps.Keys(exported)), "\n")+"\n"), 0o644)
	}
	if added := difference(exported, listed); len(added) > 0 {
		return fmt.Errorf("these names are exported but not in %s:\n\t%s\n"+
			"Unexport them, or move them to an internal package. If other programs are meant to use them, run: go run .ci/api.go -write",
			list, strings.Join(added, "\n\t"))
	}
	fmt.Printf("%d exported names in %d packages, as listed in %s\n", len(exported), len(packages), list)
	return nil
}

// names is a set of lines such as "cache Cache.Open".
type names map[string]bool

func difference(a, b names) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(a)), func(name string) bool { return b[name] })
}

func readList() (names, error) {
	text, err := os.ReadFile(list)
	listed := names{}
	for line := range strings.Lines(string(text)) {
		if line = strings.TrimSpace(line); line != "" && !strings.HasPrefix(line, "#") {
			listed[line] = true
		}
	}
	return listed, err
}

// importablePackages loads the packages that another module may import, from the compiler's export data.
func importablePackages() ([]*types.Package, error) {
	cmd := exec.Command("go", "list", "-tags", "sigstore", "-export", "-f",
		`{{if and .GoFiles (ne .Name "main")}}{{.ImportPath}} {{.Export}}{{end}}`, "./...")
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("go list: %w", err)
	}
	files := map[string]string{}
	for line := range bytes.Lines(out) {
		if path, file, ok := strings.Cut(strings.TrimSpace(string(line)), " "); ok && !isInternal(path) {
			files[path] = file
		}
	}
	loader := importer.ForCompiler(token.NewFileSet(), "gc", func(path string) (io.ReadCloser, error) { return os.Open(files[path]) })
	var packages []*types.Package
	for path := range files {
		pkg, err := loader.Import(path)
		if err != nil {
			return nil, err
		}
		packages = append(packages, pkg)
	}
	return packages, nil
}

func isInternal(path string) bool { return strings.Contains(path+"/", "/internal/") }

// walker collects the names that a program can reach. That includes the fields and methods of unexported and internal
// types, as soon as an exported alias, field or function hands one out.
type walker struct {
	found   names
	visited map[*types.TypeName]bool
}

func exportedNames(packages []*types.Package) names {
	w := walker{names{}, map[*types.TypeName]bool{}}
	var objects []types.Object
	for _, pkg := range packages {
		for _, name := range pkg.Scope().Names() {
			if object := pkg.Scope().Lookup(name); object.Exported() {
				objects = append(objects, object)
				// A type with a public name is listed under that name alone, so moving it behind an alias changes no line.
				if named, ok := types.Unalias(object.Type()).(*types.Named); ok && isTypeName(object) {
					w.visited[named.Obj()] = true
				}
			}
		}
	}
	for _, object := range objects {
		w.found[qualifiedName(object)] = true
		if isTypeName(object) {
			w.members(qualifiedName(object), object.Type())
		} else {
			w.follow(object.Type())
		}
	}
	return w.found
}

func isTypeName(object types.Object) bool {
	_, ok := object.(*types.TypeName)
	return ok
}

func isOurs(object types.Object) bool {
	return object.Pkg() != nil && strings.HasPrefix(object.Pkg().Path(), module)
}

func qualifiedName(object types.Object) string {
	return strings.TrimPrefix(object.Pkg().Path(), module) + " " + object.Name()
}

// members records the fields and methods of t, including promoted ones, as owner.Member.
func (w walker) members(owner string, t types.Type) {
	members := fields(t, map[*types.Struct]bool{})
	for _, receiver := range []types.Type{t, types.NewPointer(t)} {
		for method := range types.NewMethodSet(receiver).Methods() {
			members = append(members, method.Obj())
		}
	}
	for _, member := range members {
		if member.Exported() && isOurs(member) {
			w.found[owner+"."+member.Name()] = true
			if anonymous, ok := member.Type().(*types.Struct); ok {
				w.members(owner+"."+member.Name(), anonymous)
			}
			w.follow(member.Type())
		}
	}
	w.follow(t.Underlying())
}

func fields(t types.Type, seen map[*types.Struct]bool) (all []types.Object) {
	if pointer, ok := t.Underlying().(*types.Pointer); ok {
		t = pointer.Elem()
	}
	structure, ok := t.Underlying().(*types.Struct)
	if !ok || seen[structure] {
		return nil
	}
	seen[structure] = true
	for field := range structure.Fields() {
		all = append(all, field)
		if field.Embedded() {
			all = append(all, fields(field.Type(), seen)...)
		}
	}
	return all
}

// follow records the members of each type in t that has no public name.
func (w walker) follow(t types.Type) {
	switch t := types.Unalias(t).(type) {
	case *types.Named:
		for argument := range t.TypeArgs().Types() {
			w.follow(argument)
		}
		if name := t.Obj(); isOurs(name) && !w.visited[name] {
			w.visited[name] = true
			w.members(qualifiedName(name), t)
		}
	case *types.Signature:
		for _, tuple := range []*types.Tuple{t.Params(), t.Results()} {
			for variable := range tuple.Variables() {
				w.follow(variable.Type())
			}
		}
	case *types.Map:
		w.follow(t.Key())
		w.follow(t.Elem())
	case interface{ Elem() types.Type }: // pointers, slices, arrays and channels
		w.follow(t.Elem())
	}
}
