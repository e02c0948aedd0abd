package tree_test

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"path/filepath"
	"strings"
	"testing"
)

// TestNothingRunsAtStartUp keeps init functions and compiled regular expressions out of the start
// of ciao, which every daemon and every command pays for.
func TestNothingRunsAtStartUp(t *testing.T) {
	files := token.NewFileSet()
	inspect := func(node ast.Node) bool {
		switch node := node.(type) {
		case *ast.FuncDecl:
			if node.Recv == nil && node.Name.Name == "init" {
				t.Errorf("%s: call this from the code that needs it, not from init", files.Position(node.Pos()))
			}
			return false
		case *ast.FuncLit:
			return false
		case *ast.SelectorExpr:
			if from, _ := node.X.(*ast.Ident); from != nil && from.Name == "regexp" && strings.Contains(node.Sel.Name, "Compile") {
				t.Errorf("%s: use lazyregexp.New for a package-level expression", files.Position(node.Pos()))
			}
		}
		return true
	}
	err := filepath.WalkDir("cluster", func(name string, _ fs.DirEntry, err error) error {
		if err != nil || filepath.Ext(name) != ".go" || strings.HasSuffix(name, "_test.go") || strings.Contains(name, "testdata") {
			return err
		}
		file, err := parser.ParseFile(files, name, nil, parser.SkipObjectResolution)
		if err == nil {
			ast.Inspect(file, inspect)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}
