package fsm

import (
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// impurePackages lists the packages through which anything other than the state and the command could affect apply.
// "maps" is included because its iterators follow map order.
var impurePackages = []string{
	"time", "math/rand", "math/rand/v2", "crypto/rand", "os", "os/exec", "net", "net/http", "log", "log/slog",
	"runtime", "syscall", "maps", "io/fs", "path/filepath",
}

// TestApplyIsPure checks the package's source code for anything that is not deterministic.
func TestApplyIsPure(t *testing.T) {
	names, err := filepath.Glob("*.go")
	if err != nil {
		t.Fatal(err)
	}
	src := make(map[string]string)
	for _, name := range names {
		if strings.HasSuffix(name, "_test.go") {
			continue
		}
		b, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		src[name] = string(b)
	}
	if len(src) < 10 {
		t.Fatalf("read %d source files, want at least 10", len(src))
	}
	for _, v := range purityViolations(t, src) {
		t.Error(v)
	}
}

func TestPurityCheckDetectsViolations(t *testing.T) {
	tests := map[string]string{
		`import "time"; var _ = time.Now`:                                    "imports time",
		`import "math/rand/v2"; var _ = rand.Int`:                            "imports math/rand/v2",
		`func f() { go f() }`:                                                "starts a goroutine",
		`func f(m map[int]int) { for range m {} }`:                           "ranges over a map",
		`type s struct{ m map[int]bool }; func f(x *s) { for range x.m {} }`: "ranges over a map",
		`type n map[int]bool; func f(x n) { for range x {} }`:                "ranges over a map",
		`func f() { for range make(map[int]int) {} }`:                        "ranges over a map",

		`import "x/y"; func f() { for range y.M {} }`: "ranges over what this test can't tell",

		`var changed = 1; func f() { changed++ }`:                                   "changes a global",
		`import "slices"; func f(l []int) { for range slices.Backward(l) {} }`:      "",
		`func f(l []int, n uint32) { for range l {}; for range n {}; for {break} }`: "",
	}
	for src, want := range tests {
		got := purityViolations(t, map[string]string{"x.go": "package fsm\n" + src})
		if (want == "" && len(got) > 0) || (want != "" && (len(got) != 1 || !strings.Contains(got[0], want))) {
			t.Errorf("%s: got %q, want %q", src, got, want)
		}
	}
}

// purityViolations returns a message for each impure construct in src, which maps file names to source code.
func purityViolations(t *testing.T, src map[string]string) []string {
	t.Helper()
	fset := token.NewFileSet()
	imp := &shallowImporter{fset: fset, pkgs: make(map[string]*types.Package)}
	var files []*ast.File
	names := make([]string, 0, len(src))
	for name := range src {
		names = append(names, name)
	}
	slices.Sort(names)
	for _, name := range names {
		f, err := parser.ParseFile(fset, name, src[name], parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		files = append(files, f)
	}
	info := &types.Info{Types: make(map[ast.Expr]types.TypeAndValue), Uses: make(map[*ast.Ident]types.Object)}
	conf := types.Config{Importer: imp, Error: func(error) {}}
	pkg, err := conf.Check("fsm", fset, files, info)
	if err != nil && pkg == nil {
		t.Fatal(err)
	}
	p := purityChecker{fset: fset, info: info, pkg: pkg}
	for _, f := range files {
		ast.Inspect(f, p.visit)
	}
	return p.violations
}

type purityChecker struct {
	fset       *token.FileSet
	info       *types.Info
	pkg        *types.Package
	violations []string
}

func (p *purityChecker) report(n ast.Node, format string, args ...any) {
	p.violations = append(p.violations, p.fset.Position(n.Pos()).String()+": "+fmt.Sprintf(format, args...))
}

func (p *purityChecker) visit(n ast.Node) bool {
	switch n := n.(type) {
	case *ast.ImportSpec:
		path, err := strconv.Unquote(n.Path.Value)
		if err != nil || slices.Contains(impurePackages, path) {
			p.report(n, "imports %s", path)
		}
	case *ast.GoStmt:
		p.report(n, "starts a goroutine")
	case *ast.RangeStmt:
		p.checkRange(n)
	case *ast.AssignStmt:
		for _, lhs := range n.Lhs {
			p.checkAssignment(lhs)
		}
	case *ast.IncDecStmt:
		p.checkAssignment(n.X)
	}
	return true
}

func (p *purityChecker) checkRange(n *ast.RangeStmt) {
	typ := p.info.Types[n.X].Type
	if call, ok := n.X.(*ast.CallExpr); ok {
		if fun, ok := call.Fun.(*ast.SelectorExpr); ok && fmt.Sprint(fun.X) == "slices" {
			return // the iterators of package slices are ordered
		}
	}
	switch {
	case typ == nil || typ == types.Typ[types.Invalid]:
		p.report(n, "ranges over what this test can't tell")
	default:
		if _, ok := typ.Underlying().(*types.Map); ok {
			p.report(n, "ranges over a map")
		}
	}
}

// checkAssignment reports a violation if lhs is a package-level variable, or an element of one.
func (p *purityChecker) checkAssignment(lhs ast.Expr) {
	for {
		switch x := lhs.(type) {
		case *ast.IndexExpr:
			lhs = x.X
			continue
		case *ast.Ident:
			if v, ok := p.info.Uses[x].(*types.Var); ok && v.Parent() == p.pkg.Scope() {
				p.report(x, "changes a global")
			}
		}
		return
	}
}

// shallowImporter is a minimal types.Importer. It loads package model from source, and the packages in stubSources
// from their stubs. All other packages are empty.
type shallowImporter struct {
	fset *token.FileSet
	pkgs map[string]*types.Package
}

func (s *shallowImporter) Import(path string) (*types.Package, error) {
	if pkg := s.pkgs[path]; pkg != nil {
		return pkg, nil
	}
	pkg, err := types.NewPackage(path, filepath.Base(path)), error(nil)
	switch {
	case path == "github.com/syscollective/saltpeter/internal/model":
		pkg, err = s.importModel(path)
	case stubSources[path] != "":
		pkg, err = s.importStub(path)
	}
	if err != nil {
		return nil, err
	}
	pkg.MarkComplete()
	s.pkgs[path] = pkg
	return pkg, nil
}

// stubSources holds just enough of some imported packages to determine the types in range statements.
var stubSources = map[string]string{
	"slices": `package slices
		func Clone[S ~[]E, E any](s S) S
		func Concat[S ~[]E, E any](s ...S) S
		func DeleteFunc[S ~[]E, E any](s S, del func(E) bool) S`,
	"cmp": `package cmp
		type Ordered interface{ comparable }`,
	"github.com/syscollective/saltpeter/internal/storage/entry": `package entry
		func SplitCommands(data []byte) ([][]byte, error)`,
}

func (s *shallowImporter) importStub(path string) (*types.Package, error) {
	f, err := parser.ParseFile(s.fset, path, stubSources[path], parser.SkipObjectResolution)
	if err != nil {
		return nil, err
	}
	conf := types.Config{IgnoreFuncBodies: true, Error: func(error) {}}
	pkg, err := conf.Check(path, s.fset, []*ast.File{f}, nil)
	if pkg == nil {
		return nil, err
	}
	return pkg, nil
}

func (s *shallowImporter) importModel(path string) (*types.Package, error) {
	names, err := filepath.Glob("../internal/model/*.go")
	if err != nil {
		return nil, err
	}
	var files []*ast.File
	for _, name := range names {
		if strings.HasSuffix(name, "_test.go") {
			continue
		}
		f, err := parser.ParseFile(s.fset, name, nil, parser.SkipObjectResolution)
		if err != nil {
			return nil, err
		}
		files = append(files, f)
	}
	conf := types.Config{Importer: s, Error: func(error) {}}
	pkg, err := conf.Check(path, s.fset, files, nil)
	if pkg == nil {
		return nil, errors.Join(errors.New("check package model"), err)
	}
	return pkg, nil
}
