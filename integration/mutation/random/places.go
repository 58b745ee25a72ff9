package main

import (
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// place is one where the code can be broken, and the file as it is then.
type place struct {
	pkg, file string
	line      int
	what      string
	broken    []byte
}

// swaps are operators and functions that people take for each other.
var swaps = map[string]string{"<": "<=", "<=": "<", ">": ">=", ">=": ">", "==": "!=", "!=": "==", "-": "+", "min": "max", "max": "min"}

// find gives all places of a package: conditions that hold always or never, operators that are others, and statements that are left out.
func find(pkg string) (all []place, err error) {
	files, err := filepath.Glob(filepath.Join(pkg, "*.go"))
	if err != nil {
		return nil, err
	}
	for _, file := range files {
		if strings.HasSuffix(file, "_test.go") {
			continue
		}
		text, err := os.ReadFile(file)
		if err != nil {
			return nil, err
		}
		set := token.NewFileSet()
		tree, err := parser.ParseFile(set, file, text, parser.SkipObjectResolution)
		if err != nil {
			return nil, err
		}
		ast.Inspect(tree, func(n ast.Node) bool {
			inspect(n, func(from, to token.Pos, what, before, after string) {
				a, b := set.Position(from), set.Position(to)
				first, _, _ := strings.Cut(string(text[a.Offset:b.Offset]), "\n")
				all = append(all, place{pkg, file, a.Line, first + " " + what, slices.Concat(text[:a.Offset], []byte(before), text[a.Offset:b.Offset], []byte(after), text[b.Offset:])})
			})
			return true
		})
	}
	return all, nil
}

// changer notes that what stands between two positions can be broken by words around it.
type changer func(from, to token.Pos, what, before, after string)

// inspect has everything changed that can be in one node itself.
func inspect(n ast.Node, change changer) {
	always := func(e ast.Expr) { change(e.Pos(), e.End(), "always holds", "(", " || true)") }
	never := func(e ast.Expr) { change(e.Pos(), e.End(), "never holds", "(", " && false)") }
	swap := func(at token.Pos, old string) {
		if other := swaps[old]; other != "" {
			change(at, at+token.Pos(len(old)), "is "+other, other+" /*", "*/ ")
		}
	}
	switch n := n.(type) {
	case *ast.IfStmt:
		always(n.Cond)
		never(n.Cond)
	case *ast.BinaryExpr:
		switch n.Op {
		case token.LAND:
			always(n.X)
			always(n.Y)
		case token.LOR:
			never(n.X)
			never(n.Y)
		default:
			swap(n.OpPos, n.Op.String())
		}
	case *ast.CallExpr:
		if f, ok := n.Fun.(*ast.Ident); ok {
			swap(f.Pos(), f.Name)
		}
	case *ast.BlockStmt:
		leaveOut(n.List, change)
	case *ast.CaseClause:
		leaveOut(n.Body, change)
	case *ast.CommClause:
		leaveOut(n.Body, change)
	}
}

// leaveOut has single statements skipped, but for what only logs, and for locks, without which tests would hang.
func leaveOut(list []ast.Stmt, change changer) {
	for _, s := range list {
		switch s := s.(type) {
		case *ast.IncDecStmt:
		case *ast.AssignStmt:
			if s.Tok == token.DEFINE {
				continue
			}
		case *ast.ExprStmt:
			if call, ok := s.X.(*ast.CallExpr); !ok || idle(call) {
				continue
			}
		default:
			continue
		}
		change(s.Pos(), s.End(), "is left out", "if false { ", " }")
	}
}

// idle reports whether a call only logs, or locks.
func idle(call *ast.CallExpr) bool {
	f, ok := call.Fun.(*ast.SelectorExpr)
	if !ok {
		return false
	}
	on := f.X
	if s, ok := on.(*ast.SelectorExpr); ok {
		on = s.Sel
	}
	name, _ := on.(*ast.Ident)
	return strings.HasSuffix(f.Sel.Name, "ock") || name != nil && strings.EqualFold(name.Name, "log")
}
