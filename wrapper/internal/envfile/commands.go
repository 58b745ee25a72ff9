package envfile

import (
	"strings"

	"mvdan.cc/sh/v3/syntax"
)

const setByCommandText = "has a command that may set the variable, and commands are not run"

// invalidate marks every variable that node may change as unknown. Commands are not run, but one such as
// ulimit -n 1024 must not make the whole file unusable.
func (f *File) invalidate(node syntax.Node) {
	syntax.Walk(node, func(node syntax.Node) bool {
		switch node := node.(type) {
		case *syntax.FuncDecl:
			if node.Name != nil {
				f.functions[node.Name.Value] = true
			}
			return false
		case *syntax.CallExpr:
			f.invalidateCall(node)
		case *syntax.DeclClause:
			for _, arg := range node.Args {
				if arg.Name == nil && !strings.HasPrefix(arg.Value.Lit(), "-") { // export $(cat FILE)
					f.invalidateAll(node)
				}
			}
		case *syntax.Assign:
			if node.Name != nil {
				f.variables[node.Name.Value] = variable{err: errorAt(node, notPlainText)}
			}
			if node.Value != nil {
				f.invalidateSideEffects(node.Value)
			}
			return false
		case *syntax.ParamExp:
			return mayAssign(node)
		case *syntax.CmdSubst, *syntax.Subshell:
			return false
		case *syntax.Lit:
			f.invalidateName(node, node.Value)
		case *syntax.SglQuoted:
			f.invalidateName(node, node.Value)
		}
		return true
	})
}

// invalidateSideEffects marks the variables that expanding word may assign, as in ${NAME:=x} or $((NAME=1)).
func (f *File) invalidateSideEffects(word *syntax.Word) {
	syntax.Walk(word, func(node syntax.Node) bool {
		switch node.(type) {
		case *syntax.ParamExp, *syntax.ArithmExp:
			f.invalidate(node)
			return false
		case *syntax.CmdSubst:
			return false
		}
		return true
	})
}

// mayAssign reports whether ref does more than read a variable.
func mayAssign(ref *syntax.ParamExp) bool {
	return ref.Exp != nil && (ref.Exp.Op == syntax.AssignUnset || ref.Exp.Op == syntax.AssignUnsetOrNull)
}

// invalidateCall handles the commands that affect variables which they don't name.
func (f *File) invalidateCall(call *syntax.CallExpr) {
	if len(call.Args) == 0 {
		return
	}
	switch name := call.Args[0].Lit(); name {
	case "return", "exit":
		f.skippedErr = errorAt(call, "may end the file before the variable is set, and commands are not run")
	case ".", "source", "eval", "command", "builtin", "":
		f.invalidateAll(call)
	default:
		if f.functions[name] || strings.Contains(name, `\`) {
			f.invalidateAll(call)
		}
	}
}

// invalidateName marks the variable that a command's word names, as in unset NAME.
func (f *File) invalidateName(node syntax.Node, word string) {
	if name, _, _ := strings.Cut(word, "="); syntax.ValidName(name) {
		f.variables[name] = variable{err: errorAt(node, setByCommandText)}
	}
}

func (f *File) invalidateAll(node syntax.Node) {
	f.variables = make(map[string]variable)
	f.unlistedErr = errorAt(node, setByCommandText)
}
