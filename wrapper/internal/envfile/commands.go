package envfile

import (
	"strings"

	"mvdan.cc/sh/v3/syntax"
)

const setByCommandText = "has a command that may set the variable, and commands are not run"

// invalidateChangedVariables marks as unknown every variable that the shell code in node may change. This package can't
// run commands, so it can't compute those values. All other variables keep their values, so a file with a harmless
// command such as "ulimit -n 1024" stays usable.
func (f *File) invalidateChangedVariables(node syntax.Node) {
	syntax.Walk(node, func(node syntax.Node) bool {
		switch node := node.(type) {
		case *syntax.FuncDecl:
			if node.Name != nil {
				f.functions[node.Name.Value] = true
			}
			return false
		case *syntax.CallExpr:
			f.handleSourceEvalOrExit(node)
		case *syntax.DeclClause:
			for _, arg := range node.Args {
				if arg.Name == nil && !strings.HasPrefix(arg.Value.Lit(), "-") { // export $(cat FILE)
					f.invalidateAllVariables(node)
				}
			}
		case *syntax.Assign:
			if node.Name != nil {
				f.variables[node.Name.Value] = variableValue{err: errorAtLine(node, notPlainText)}
			}
			if node.Value != nil {
				f.invalidateVarsAssignedInWord(node.Value)
			}
			return false
		case *syntax.ParamExp:
			return expansionMayAssign(node)
		case *syntax.CmdSubst, *syntax.Subshell:
			return false
		case *syntax.Lit:
			f.invalidateNamedVariable(node, node.Value)
		case *syntax.SglQuoted:
			f.invalidateNamedVariable(node, node.Value)
		}
		return true
	})
}

// invalidateVarsAssignedInWord marks variables as having an unknown value if expanding the given shell word may assign
// them. Examples are ${NAME:=x} and $((NAME=1)).
func (f *File) invalidateVarsAssignedInWord(word *syntax.Word) {
	syntax.Walk(word, func(node syntax.Node) bool {
		switch node.(type) {
		case *syntax.ParamExp, *syntax.ArithmExp:
			f.invalidateChangedVariables(node)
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

// handleSourceEvalOrExit handles shell commands that affect variables without naming them. After a command such
// as `source` or `eval`, the values of all earlier variables are unknown. After `return` or `exit`, the values of all
// later assignments are unknown.
func (f *File) handleSourceEvalOrExit(call *syntax.CallExpr) {
	if len(call.Args) == 0 {
		return
	}
	switch name := call.Args[0].Lit(); name {
	case "return", "exit":
		f.skippedErr = errorAtLine(call, "may end the file before the variable is set, and commands are not run")
	case ".", "source", "eval", "command", "builtin", "":
		f.invalidateAllVariables(call)
	default:
		if f.functions[name] || strings.Contains(name, `\`) {
			f.invalidateAllVariables(call)
		}
	}
}

// invalidateNamedVariable marks a variable as unknown if a word of a command names it, as in "unset NAME".
func (f *File) invalidateNamedVariable(node syntax.Node, word string) {
	if name, _, _ := strings.Cut(word, "="); syntax.ValidName(name) {
		f.variables[name] = variableValue{err: errorAtLine(node, setByCommandText)}
	}
}

func (f *File) invalidateAllVariables(node syntax.Node) {
	f.variables = make(map[string]variableValue)
	f.unlistedErr = errorAtLine(node, setByCommandText)
}
