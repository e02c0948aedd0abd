package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/ciaocloud/ciao/internal/require"
)

// A test is a top-level test, fuzz target or example.
type test struct {
	name, kind string
	tier       require.Tier
	slots      int  // 0 for the default of its kind
	serial     bool // a guest test that does not call t.Parallel
}

// A pkg is the output of go list for a package, with what its test files declare.
type pkg struct {
	ImportPath, Dir                                    string
	Module                                             struct{ Path string }
	Imports, TestGoFiles, XTestGoFiles, IgnoredGoFiles []string

	tier, race require.Tier // the lowest tier of its tests, and of its run with the race detector
	tests      []test
	ownModule  bool // go test must run in its directory
}

var (
	testName  = regexp.MustCompile(`^(Test|Fuzz|Example)($|[^a-z])`)
	hasOutput = regexp.MustCompile(`(?i)^\s*(unordered )?output:`)
	tierCalls = map[string]require.Tier{"require.Push": require.TierPush, "require.Slow": require.TierSlow, "require.Release": require.TierRelease}
)

// provider is a package with a module of its own, so the patterns of go list do not match it.
const provider = "cluster/opentofu"

// scan finds the tests of some packages. It fails if no target would run one of them.
func scan(ctx context.Context, dir string, patterns ...string) (packages []*pkg, err error) {
	others := slices.DeleteFunc(slices.Clone(patterns), func(pattern string) bool { return strings.HasPrefix(pattern, "./"+provider) })
	named := len(others) < len(patterns)
	if !named || len(others) > 0 {
		packages, err = scanModule(ctx, dir, others)
	}
	if err != nil || !named && !slices.Contains(patterns, "./...") && !slices.Contains(patterns, "./cluster/...") {
		return packages, err
	}
	// Without go list, which would download its dependencies for tiers that do not need them.
	p := &pkg{Dir: filepath.Join(dir, provider), ownModule: true}
	p.Module.Path = "github.com/ciaocloud/ciao"
	p.ImportPath = p.Module.Path + "/" + provider
	p.TestGoFiles, err = fs.Glob(os.DirFS(p.Dir), "*_test.go")
	return append(packages, p), errors.Join(err, p.parse())
}

func scanModule(ctx context.Context, dir string, patterns []string) ([]*pkg, error) {
	const fields = "-json=ImportPath,Dir,Module,Imports,TestGoFiles,XTestGoFiles,IgnoredGoFiles"
	list := exec.CommandContext(ctx, "go", append([]string{"list", "-tags=browser", fields}, patterns...)...)
	list.Dir, list.Stderr = dir, os.Stderr
	out, err := list.Output()
	if err != nil {
		return nil, fmt.Errorf("go list: %w", err)
	}
	var packages []*pkg
	for decoder := json.NewDecoder(bytes.NewReader(out)); decoder.More(); {
		p := new(pkg)
		if err := decoder.Decode(p); err != nil {
			return nil, err
		}
		if err := p.parse(); err != nil {
			return nil, fmt.Errorf("%s: %w", p.ImportPath, err)
		}
		packages = append(packages, p)
	}
	return packages, nil
}

func (p *pkg) parse() error {
	for _, name := range p.IgnoredGoFiles {
		if strings.HasSuffix(name, "_test.go") {
			return fmt.Errorf("no target builds %s: change its build constraint", name)
		}
	}
	p.race = require.TierRelease
	if slices.ContainsFunc(p.Imports, func(path string) bool { return slices.Contains(strings.Split(path, "/"), "sync") }) {
		p.race = require.TierSlow
	}
	calls := map[string][]string{} // by caller
	for _, name := range slices.Concat(p.TestGoFiles, p.XTestGoFiles) {
		file, err := parser.ParseFile(token.NewFileSet(), filepath.Join(p.Dir, name), nil, parser.ParseComments|parser.SkipObjectResolution)
		if err == nil {
			err = p.parseFile(file, calls)
		}
		if err != nil {
			return err
		}
	}
	for i := range p.tests {
		t := &p.tests[i]
		t.tier = max(t.tier, p.tier)
		reached := map[string]bool{}
		follow(calls, t.name, reached)
		if reached["require.RanOnOwnMachine"] || reached["require.Machine"] {
			t.kind = kindMachine
		} else if reached["require.Guest"] || reached["vmtest.Boot"] {
			t.kind, t.serial = kindGuest, !reached["t.Parallel"]
		}
	}
	return nil
}

func (p *pkg) parseFile(file *ast.File, calls map[string][]string) (err error) {
	kind, slots := kindPackage, map[*ast.CommentGroup]int{}
	for _, group := range file.Comments {
		for _, comment := range group.List {
			switch key, value, _ := strings.Cut(comment.Text, " "); {
			case key == "//go:build" && value == "browser":
				kind = kindBrowser
			case key == "//test:tier":
				err = p.tier.Set(value)
			case key == "//test:race":
				err = p.race.Set(value)
			case key == "//test:slots":
				slots[group], err = strconv.Atoi(value)
			case strings.HasPrefix(key, "//test:"):
				err = errors.New("unknown directive: use tier, race or slots")
			}
			if err != nil {
				return fmt.Errorf("%s: %w", comment.Text, err)
			}
		}
	}
	for _, declaration := range file.Decls {
		f, ok := declaration.(*ast.FuncDecl)
		if !ok || f.Body == nil {
			continue
		}
		t := test{name: f.Name.Name, kind: kind, slots: slots[f.Doc]}
		isTest := isRun(file, f)
		for node := range ast.Preorder(f.Body) {
			call, ok := node.(*ast.CallExpr)
			if !ok {
				continue
			}
			callee := types.ExprString(call.Fun)
			if f.Recv == nil {
				calls[t.name] = append(calls[t.name], callee)
			}
			if tier, ok := tierCalls[callee]; ok {
				if !isTest || call.Pos() != f.Body.List[0].Pos() {
					return fmt.Errorf("no target would run all of %s: %s must be the first statement of a test", t.name, callee)
				}
				t.tier = tier
			}
		}
		if isTest {
			p.tests = append(p.tests, t)
		}
	}
	return nil
}

// isRun reports whether go test runs a function. It only compiles examples without output.
func isRun(file *ast.File, f *ast.FuncDecl) bool {
	if f.Recv != nil || f.Name.Name == "TestMain" || !testName.MatchString(f.Name.Name) {
		return false
	}
	return !strings.HasPrefix(f.Name.Name, "Example") || slices.ContainsFunc(file.Comments, func(c *ast.CommentGroup) bool {
		return f.Pos() < c.Pos() && c.End() < f.End() && hasOutput.MatchString(c.Text())
	})
}

// follow adds a function, and all that it calls through the package's test helpers, to reached.
func follow(calls map[string][]string, name string, reached map[string]bool) {
	if !reached[name] {
		reached[name] = true
		for _, callee := range calls[name] {
			follow(calls, callee, reached)
		}
	}
}
