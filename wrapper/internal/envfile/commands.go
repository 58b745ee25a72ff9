package envfile

import (
	"strings"

	"mvdan.cc/sh/v3/syntax"
)

const setByCommandText = "has a command that may set the variable, and commands are not run"

// markVariablesUnknown marks the value of every variable that the syntax node may change as unknown. This package can't
// run commands, but a harmless one such as "ulimit -n 1024" must not make the whole file unusable.
func (f *File) markVariablesUnknown(node syntax.Node) {
	syntax.Walk(node, func(node syntax.Node) bool {
		switch node := node.(type) {
		case *syntax.FuncDecl:
			if node.Name != nil {
				f.functions[node.Name.Value] = true
			}
			return false
		case *syntax.CallExpr:
			f.recordCommandEffects(node)
		case *syntax.DeclClause:
			for _, arg := range node.Args {
				if arg.Name == nil && !strings.HasPrefix(arg.Value.Lit(), "-") { // export $(cat FILE)
					f.markAllVariablesUnknown(node)
				}
			}
		case *syntax.Assign:
			if node.Name != nil {
				f.variables[node.Name.Value] = variable{err: errorAtLine(node, notPlainText)}
			}
			if node.Value != nil {
				f.markAssignedInWordUnknown(node.Value)
			}
			return false
		case *syntax.ParamExp:
			return expansionMayAssign(node)
		case *syntax.CmdSubst, *syntax.Subshell:
			return false
		case *syntax.Lit:
			f.markNamedVariableUnknown(node, node.Value)
		case *syntax.SglQuoted:
			f.markNamedVariableUnknown(node, node.Value)
		}
		return true
	})
}

// markAssignedInWordUnknown marks as unknown the variables that a shell may assign while it expands a word, as in
// ${NAME:=x} or $((NAME=1)).
func (f *File) markAssignedInWordUnknown(word *syntax.Word) {
	syntax.Walk(word, func(node syntax.Node) bool {
		switch node.(type) {
		case *syntax.ParamExp, *syntax.ArithmExp:
			f.markVariablesUnknown(node)
			return false
		case *syntax.CmdSubst:
			return false
		}
		return true
	})
}

// expansionMayAssign reports whether a variable reference may also assign the variable, as ${NAME:=x} does.
func expansionMayAssign(ref *syntax.ParamExp) bool {
	return ref.Exp != nil && (ref.Exp.Op == syntax.AssignUnset || ref.Exp.Op == syntax.AssignUnsetOrNull)
}

// recordCommandEffects accounts for commands that affect variables without naming them. After a command such as source
// or eval, all earlier values are unknown. After return or exit, all later assignments are unknown.
func (f *File) recordCommandEffects(call *syntax.CallExpr) {
	if len(call.Args) == 0 {
		return
	}
	switch name := call.Args[0].Lit(); name {
	case "return", "exit":
		f.skippedErr = errorAtLine(call, "may end the file before the variable is set, and commands are not run")
	case ".", "source", "eval", "command", "builtin", "":
		f.markAllVariablesUnknown(call)
	default:
		if f.functions[name] || strings.Contains(name, `\`) {
			f.markAllVariablesUnknown(call)
		}
	}
}

// markNamedVariableUnknown marks a variable as unknown if a word of a command names it, as in "unset NAME".
func (f *File) markNamedVariableUnknown(node syntax.Node, word string) {
	if name, _, _ := strings.Cut(word, "="); syntax.ValidName(name) {
		f.variables[name] = variable{err: errorAtLine(node, setByCommandText)}
	}
}

func (f *File) markAllVariablesUnknown(node syntax.Node) {
	f.variables = make(map[string]variable)
	f.unlistedErr = errorAtLine(node, setByCommandText)
}
