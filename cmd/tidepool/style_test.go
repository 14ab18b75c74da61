package main

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// In "if a.x = b; c {" a reader takes the assignment for a part of the condition, or overlooks it.
func TestNoStatementIsHiddenInAnIf(t *testing.T) {
	files, checked := token.NewFileSet(), 0
	err := filepath.WalkDir("../..", func(path string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && d.Name() == ".git":
			return filepath.SkipDir
		case !strings.HasSuffix(path, ".go"):
			return nil
		}
		file, err := parser.ParseFile(files, path, nil, parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		checked++
		for n := range ast.Preorder(file) {
			if s, ok := n.(*ast.IfStmt); ok && hidesStatement(s) {
				t.Errorf("%s: the condition does not test what the statement before it sets: give that a line of its own", files.Position(s.Pos()))
			}
		}
		return nil
	})
	if err != nil || checked < 100 {
		t.Fatalf("%d files were checked: %v", checked, err)
	}
}

func TestHiddenStatementsAreFound(t *testing.T) {
	for head, want := range map[string]bool{
		"a > 0":                   false,
		"err := f(); err != nil":  false,
		"v, ok := m[k]; ok":       false,
		"a.x, err = f(); a.x > 0": false,
		"n++; n > 3":              false,
		"a, b = b, a; a < b":      false,
		"a.id = id; q.id != id":   true,
		"id = f(); q.id != 0":     true,
		"n += got; err != nil":    true,
		"n++; err != nil":         true,
		"v := f(); ok":            true,
		"n, err = 0, f(); err":    true,
		"f(); ok":                 true,
	} {
		f, err := parser.ParseExpr("func() { if " + head + " {} }")
		if err != nil {
			t.Fatal(err)
		}
		if got := hidesStatement(f.(*ast.FuncLit).Body.List[0].(*ast.IfStmt)); got != want {
			t.Errorf("if %s: hidden is %v, want %v", head, got, want)
		}
	}
}

// hidesStatement reports whether s begins with a statement whose result its condition does not test.
func hidesStatement(s *ast.IfStmt) bool {
	isTested := func(target ast.Expr) bool { return mentions(s.Cond, types.ExprString(target)) }
	switch init := s.Init.(type) {
	case nil:
		return false
	case *ast.IncDecStmt:
		return !isTested(init.X)
	case *ast.AssignStmt:
		if init.Tok == token.DEFINE || len(init.Rhs) == 1 { // one statement, of which one result is enough
			return !slices.ContainsFunc(init.Lhs, isTested)
		}
		return slices.ContainsFunc(init.Lhs, func(target ast.Expr) bool { return !isTested(target) })
	}
	return true
}

// mentions reports whether text is a part of e. The name of a field alone is not.
func mentions(e ast.Node, text string) (found bool) {
	ast.Inspect(e, func(n ast.Node) bool {
		if part, ok := n.(ast.Expr); ok && types.ExprString(part) == text {
			found = true
		}
		if field, ok := n.(*ast.SelectorExpr); ok {
			found = found || mentions(field.X, text)
			return false
		}
		return !found
	})
	return found
}
