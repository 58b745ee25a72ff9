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

// mutant is one small change to a source file, with the file's content after the change.
type mutant struct {
	pkg, file   string
	line        int
	description string
	source      []byte
}

// replacements maps operators and built-in functions to those that are easily confused with them.
var replacements = map[string]string{
	"<": "<=", "<=": "<", ">": ">=", ">=": ">", "==": "!=", "!=": "==", "-": "+", "min": "max", "max": "min",
}

// findMutants returns all mutants of a package's non-test files. A mutant forces a condition to true or false, replaces
// an operator, or skips a statement.
func findMutants(pkg string) (mutants []mutant, err error) {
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
		fset := token.NewFileSet()
		tree, err := parser.ParseFile(fset, file, text, parser.SkipObjectResolution)
		if err != nil {
			return nil, err
		}
		ast.Inspect(tree, func(n ast.Node) bool {
			mutateNode(n, func(from, to token.Pos, description, before, after string) {
				start := fset.Position(from)
				end := fset.Position(to)
				original := text[start.Offset:end.Offset]
				firstLine, _, _ := strings.Cut(string(original), "\n")
				source := slices.Concat(text[:start.Offset], []byte(before), original, []byte(after), text[end.Offset:])
				mutants = append(mutants, mutant{pkg, file, start.Line, firstLine + " " + description, source})
			})
			return true
		})
	}
	return mutants, nil
}

// mutateFunc records a mutant that wraps a range of the source text in a prefix and a suffix, such as "if false { " and
// " }". The last two arguments are the prefix and the suffix.
type mutateFunc func(from, to token.Pos, description, before, after string)

// mutateNode calls mutate for each possible change to n itself. It does not descend into n's children.
func mutateNode(n ast.Node, mutate mutateFunc) {
	forceTrue := func(e ast.Expr) { mutate(e.Pos(), e.End(), "always holds", "(", " || true)") }
	forceFalse := func(e ast.Expr) { mutate(e.Pos(), e.End(), "never holds", "(", " && false)") }
	swap := func(at token.Pos, old string) {
		if other := replacements[old]; other != "" {
			mutate(at, at+token.Pos(len(old)), "is "+other, other+" /*", "*/ ")
		}
	}
	switch n := n.(type) {
	case *ast.IfStmt:
		forceTrue(n.Cond)
		forceFalse(n.Cond)
	case *ast.BinaryExpr:
		switch n.Op {
		case token.LAND:
			forceTrue(n.X)
			forceTrue(n.Y)
		case token.LOR:
			forceFalse(n.X)
			forceFalse(n.Y)
		default:
			swap(n.OpPos, n.Op.String())
		}
	case *ast.CallExpr:
		if f, ok := n.Fun.(*ast.Ident); ok {
			swap(f.Pos(), f.Name)
		}
	case *ast.BlockStmt:
		skipStatements(n.List, mutate)
	case *ast.CaseClause:
		skipStatements(n.Body, mutate)
	case *ast.CommClause:
		skipStatements(n.Body, mutate)
	}
}

// skipStatements creates a mutant for each assignment, increment and call in list, in which that statement is skipped.
// Logging calls are left alone. So are lock operations, because skipping one would make the tests hang.
func skipStatements(list []ast.Stmt, mutate mutateFunc) {
	for _, s := range list {
		switch s := s.(type) {
		case *ast.IncDecStmt:
		case *ast.AssignStmt:
			if s.Tok == token.DEFINE {
				continue
			}
		case *ast.ExprStmt:
			if call, ok := s.X.(*ast.CallExpr); !ok || isLogOrLock(call) {
				continue
			}
		default:
			continue
		}
		mutate(s.Pos(), s.End(), "is left out", "if false { ", " }")
	}
}

// isLogOrLock reports whether call looks like a logging call or a lock operation.
func isLogOrLock(call *ast.CallExpr) bool {
	f, ok := call.Fun.(*ast.SelectorExpr)
	if !ok {
		return false
	}
	receiver := f.X
	if s, ok := receiver.(*ast.SelectorExpr); ok {
		receiver = s.Sel
	}
	name, _ := receiver.(*ast.Ident)
	return strings.HasSuffix(f.Sel.Name, "ock") || (name != nil && strings.EqualFold(name.Name, "log"))
}
