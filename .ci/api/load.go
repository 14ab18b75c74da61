package main

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// module is the packages of a module that other modules may import.
type module struct {
	path     string
	packages []*types.Package
}

// listedPackage is a package as go list reports it.
type listedPackage struct {
	ImportPath, Name, Dir string
	GoFiles               []string
	ImportMap             map[string]string
	DepOnly               bool
	Module                struct{ Path string }
}

func (p listedPackage) isImportable() bool {
	isInternal := strings.Contains(p.ImportPath+"/", "/internal/")
	isLibrary := len(p.GoFiles) > 0 && p.Name != "main"
	return isLibrary && !isInternal && !p.DepOnly
}

// load type-checks the declarations of the module in dir, which takes seconds where compiling it would take minutes. The platform is
// fixed, so that the list is the same on every host.
func load(dir string) (m module, err error) {
	list := exec.Command("go", "list", "-deps", "-tags", "sigstore", "-json=ImportPath,Name,Dir,GoFiles,ImportMap,DepOnly,Module", "./...")
	list.Dir = dir
	list.Env = append(os.Environ(), "CGO_ENABLED=0", "GOOS=linux", "GOARCH=amd64")
	list.Stderr = os.Stderr
	out, err := list.Output()
	if err != nil {
		return m, fmt.Errorf("go list: %w", err)
	}
	checked := map[string]*types.Package{"unsafe": types.Unsafe}
	positions := token.NewFileSet()
	for decoder := json.NewDecoder(bytes.NewReader(out)); decoder.More(); { // each package comes after its imports
		var p listedPackage
		if err := decoder.Decode(&p); err != nil {
			return m, err
		}
		if checked[p.ImportPath] != nil {
			continue
		}
		if checked[p.ImportPath], err = p.check(positions, checked); err != nil {
			return m, err
		}
		if p.isImportable() {
			m.path = p.Module.Path
			m.packages = append(m.packages, checked[p.ImportPath])
		}
	}
	return m, nil
}

func (p listedPackage) check(positions *token.FileSet, checked map[string]*types.Package) (*types.Package, error) {
	var files []*ast.File
	for _, name := range p.GoFiles {
		file, err := parser.ParseFile(positions, filepath.Join(p.Dir, name), nil, parser.SkipObjectResolution)
		if err != nil {
			return nil, err
		}
		files = append(files, file)
	}
	find := importer(func(path string) *types.Package { return checked[cmp.Or(p.ImportMap[path], path)] })
	config := types.Config{IgnoreFuncBodies: true, Importer: find}
	return config.Check(p.ImportPath, positions, files, nil)
}

type importer func(path string) *types.Package

func (find importer) Import(path string) (*types.Package, error) { return find(path), nil }
