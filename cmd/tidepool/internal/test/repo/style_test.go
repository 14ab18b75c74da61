package repo

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	testenv "github.com/tidepool-oci/tidepool/cmd/tidepool/internal/test/env"
)

// In "if a.x = b; c {" a reader takes the assignment for a part of the condition, or overlooks it.
func TestNoStatementIsHiddenInAnIf(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	eachFile(t, func(_ string, files *token.FileSet, file *ast.File) {
		for n := range ast.Preorder(file) {
			if s, ok := n.(*ast.IfStmt); ok && hidesStatement(s) {
				t.Errorf("%s: the condition does not test what the statement before it sets: give that a line of its own", files.Position(s.Pos()))
			}
		}
	})
}

// eachFile calls check with each Go file of the repository, and its path from the top.
func eachFile(t *testing.T, check func(path string, files *token.FileSet, file *ast.File)) {
	t.Helper()
	files, checked := token.NewFileSet(), 0
	err := fs.WalkDir(os.DirFS(repoRoot), ".", func(path string, d fs.DirEntry, err error) error {
		switch {
		case path == ".git" && d.IsDir():
			return fs.SkipDir
		case err != nil || !strings.HasSuffix(path, ".go"):
			return err
		}
		file, err := parser.ParseFile(files, repoRoot+path, nil, parser.SkipObjectResolution)
		if err == nil {
			check(path, files, file)
			checked++
		}
		return err
	})
	if err != nil || checked < 100 {
		t.Fatalf("%d files were checked: %v", checked, err)
	}
}

// waits are the functions with a loop that sleeps and that gives a result, but does not repeat a request that has failed.
var waits = map[string]string{
	"workloads.get":            "for the end of a Retry-After, besides the pauses of cache/retry",
	"bucket.await":             "for an upload, while it looks whether the bucket hangs",
	"accounts.lock":            "for another process to unlock a file",
	"bucket.keep":              "for the end of the pause that all users of the bucket share",
	"cluster.Run":              "for members to compare with",
	"cluster.lead":             "between reports to the owner",
	"download.ready":           "a moment for more bytes, to send them in one batch",
	"download.writeWindow":     "for readers to make room",
	"inflight.Await":           "for memory, while it watches for transfers that have stalled",
	"inuse.awaitCalm":          "for members that may be restarting",
	"inuse.permit":             "between requests for different parts, to limit their rate",
	"node.Close":               "for connections to end",
	"ratelimit.awaitShare":     "for room in a client's share of the request rate",
	"receiver.awaitFlights":    "for a layer that was just downloaded to be stored",
	"receiver.find":            "for a delta to be made, while the layer is downloaded",
	"textfile.awaitSlot":       "for other reads of the same file to end",
	"upstream.firstConnection": "between the starts of connections to different addresses",
	"warm.waitOpen":            "for the hours in which it may fetch"}

// A loop that sleeps, in a function whose caller waits for its result, is how one would write a retry of one's own.
func TestRetriesAreInOnePlace(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	eachFile(t, func(path string, _ *token.FileSet, file *ast.File) {
		if regexp.MustCompile(`_test\.go$|test/|^bench/|^cache/retry/`).MatchString(path) {
			return
		}
		for _, d := range file.Decls {
			if f, ok := d.(*ast.FuncDecl); ok && f.Type.Results != nil && sleepsInLoop(f) {
				name := file.Name.Name + "." + f.Name.Name
				if waits[name] == "" {
					t.Errorf("%s: %s sleeps in a loop: use cache/retry, or say in this test what it waits for", path, name)
				}
			}
		}
	})
}

func sleepsInLoop(f *ast.FuncDecl) bool {
	for n := range ast.Preorder(f) {
		switch n.(type) {
		case *ast.ForStmt, *ast.RangeStmt:
			if mentions(n, "system.Sleep") || mentions(n, "time.Sleep") || mentions(n, "time.After") {
				return true
			}
		}
	}
	return false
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
