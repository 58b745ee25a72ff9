package envfile

import (
	"strings"

	"mvdan.cc/sh/v3/syntax"
)

// This package never runs the commands in a file, but a command may change variables. This file works out which ones,
// and marks their values as unknown. When in doubt, it marks too many rather than too few.

// setByCommandText is the error text for a variable whose value may depend on a command.
const setByCommandText = "has a command that may set the variable, and commands are not run"

// invalidateChangedVariables marks a variable as unknown if the shell code in node may change it. All other variables
// keep their values, so a file with a harmless command such as "ulimit -n 1024" stays usable.
func (f *File) invalidateChangedVariables(node syntax.Node) {
	// The callback returns false to skip the children of a node.
	syntax.Walk(node, func(node syntax.Node) bool {
		switch node := node.(type) {
		case *syntax.FuncDecl: // name() { ... }, which has no effect until it is called
			if node.Name != nil {
				f.functions[node.Name.Value] = true
			}
			return false
		case *syntax.CallExpr: // an ordinary command
			f.handleSourceEvalOrExit(node)
		case *syntax.DeclClause: // export, declare and the like
			for _, arg := range node.Args {
				// An argument that is neither a name nor an option may set anything, as in "export $(cat FILE)".
				if arg.Name == nil && !strings.HasPrefix(arg.Value.Lit(), "-") {
					f.invalidateAllVariables(node)
				}
			}
		case *syntax.Assign: // NAME=VALUE
			if node.Name != nil {
				f.variables[node.Name.Value] = variableValue{err: errorAtLine(node, notPlainText)}
			}
			if node.Value != nil {
				f.invalidateVarsAssignedInWord(node.Value)
			}
			return false
		case *syntax.ParamExp: // $NAME or ${NAME...}; if it may assign, go on to NAME, which is a Lit
			return expansionMayAssign(node)
		case *syntax.CmdSubst, *syntax.Subshell: // $(...) and (...), which can't change this shell's variables
			return false
		case *syntax.Lit: // plain text, which may name a variable
			f.invalidateIfVariableName(node, node.Value)
		case *syntax.SglQuoted:
			f.invalidateIfVariableName(node, node.Value)
		}
		return true
	})
}

// invalidateVarsAssignedInWord marks a variable as unknown if expanding a shell word may assign to it. Examples of such
// words are ${NAME:=x} and $((NAME=1)).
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

// handleSourceEvalOrExit handles the shell commands that can affect variables without naming them, such as `source`,
// `eval` and `exit`.
func (f *File) handleSourceEvalOrExit(call *syntax.CallExpr) {
	if len(call.Args) == 0 {
		return
	}
	switch name := call.Args[0].Lit(); name {
	case "return", "exit":
		// A shell may never reach the rest of the file, so all later assignments are unknown.
		f.skippedErr = errorAtLine(call, "may end the file before the variable is set, and commands are not run")
	case ".", "source", "eval", "command", "builtin", "":
		// These commands can run any code. The name is "" if it is not literal text, as in "$CMD".
		f.invalidateAllVariables(call)
	default:
		// A function can also set any variable, and backslashes may disguise one of the commands above.
		if f.functions[name] || strings.Contains(name, `\`) {
			f.invalidateAllVariables(call)
		}
	}
}

// invalidateIfVariableName marks a variable's value as unknown because a command may change it, as in "unset NAME". The
// word argument is one word of that command. It is ignored unless it has the form NAME or NAME=value.
func (f *File) invalidateIfVariableName(node syntax.Node, word string) {
	if name, _, _ := strings.Cut(word, "="); syntax.ValidName(name) {
		f.variables[name] = variableValue{err: errorAtLine(node, setByCommandText)}
	}
}

// invalidateAllVariables forgets the values of all variables. Afterward, looking up a variable returns f.unlistedErr,
// unless the variable has been assigned again.
func (f *File) invalidateAllVariables(node syntax.Node) {
	f.variables = make(map[string]variableValue)
	f.unlistedErr = errorAtLine(node, setByCommandText)
}
