package script

import (
	"regexp"
	"slices"
	"strings"

	"mvdan.cc/sh/v3/syntax"
)

// Commands run in /bin/sh, which is dash on Debian and Ubuntu. dash rejects some of Bash's syntax, and silently gives
// another meaning to the rest. This file looks only for syntax that certainly differs, because a finding is a warning.

// Trap is a part of a command that doesn't do what it says.
type Trap struct {
	Problem string
	Fix     string
}

const useBash = "run the command with bash -c '…'"

// bashBuiltinFixes has the commands that only Bash has, and what to write instead.
var bashBuiltinFixes = map[string]string{
	"source": "write . FILE", "pushd": "write cd", "popd": "write cd -", "shopt": useBash, "disown": useBash,
	"mapfile": useBash, "readarray": useBash, "declare": useBash, "typeset": useBash,
}

var (
	bashVariables = []string{"RANDOM", "PIPESTATUS", "HOSTNAME", "UID", "EUID", "SECONDS", "OSTYPE", "BASH_SOURCE"}
	bracesPattern = regexp.MustCompile(`(^|[^\\])\{([^{}]*,[^{}]*|\w+\.\.\w+)\}`)
)

// FindBashSyntax returns the first part of command that dash reads differently from Bash. env has the variables that
// the command is given.
func FindBashSyntax(command string, env map[string]string) (trap Trap, found bool) {
	isUnset := func(name string) bool {
		_, isGiven := env[name]
		return slices.Contains(bashVariables, name) && !isGiven && !strings.Contains(command, name+"=")
	}
	for _, stmt := range parseScript(command) {
		syntax.Walk(stmt, func(node syntax.Node) bool {
			if !found {
				trap = checkBashNode(node, isUnset)
				found = trap != Trap{}
			}
			return !found
		})
	}
	return trap, found
}

func inDash(problem, fix string) Trap { return Trap{problem + " where /bin/sh is dash", fix} }

func onlyInBash(what, fix string) Trap { return inDash(what+" doesn't work", fix) }

// checkBashNode returns the trap in a node itself, if it has one. isUnset says whether dash would lack a variable.
func checkBashNode(node syntax.Node, isUnset func(name string) bool) Trap {
	switch n := node.(type) {
	case *syntax.Redirect:
		return checkRedirect(n)
	case *syntax.CallExpr:
		return checkCall(n)
	case *syntax.WordIter:
		return checkBraces(n.Items)
	case *syntax.ParamExp:
		return checkParameter(n, isUnset)
	case *syntax.ArithmExp:
		return checkArithmetic(n, isUnset)
	case *syntax.TestClause:
		return onlyInBash("[[ … ]]", "write [ … ], or "+useBash)
	case *syntax.ArithmCmd, *syntax.LetClause, *syntax.CStyleLoop:
		return onlyInBash("arithmetic with (( … )) or let", "write $(( … )), or "+useBash)
	case *syntax.ProcSubst:
		return onlyInBash(n.Op.String()+"…)", useBash)
	case *syntax.DeclClause:
		if fix := bashBuiltinFixes[n.Variant.Value]; fix != "" {
			return onlyInBash(n.Variant.Value, fix)
		}
	case *syntax.Assign:
		if n.Array != nil || n.Index != nil || n.Append {
			return onlyInBash("an array or +=", useBash)
		}
	case *syntax.BinaryCmd:
		if n.Op == syntax.PipeAll {
			return onlyInBash("|&", "write 2>&1 |")
		}
	case *syntax.FuncDecl:
		if n.RsrvWord {
			return onlyInBash("the word function", "write NAME() { … }")
		}
	case *syntax.SglQuoted:
		if n.Dollar {
			return onlyInBash("$'…'", "use printf, or "+useBash)
		}
	case *syntax.CmdSubst:
		if len(n.Stmts) == 1 && n.Stmts[0].Cmd == nil {
			return inDash("$(< FILE) is empty", "write $(cat FILE)")
		}
	}
	return Trap{}
}

func checkRedirect(r *syntax.Redirect) Trap {
	switch r.Op {
	case syntax.RdrAll, syntax.AppAll:
		return inDash(r.Op.String()+" starts the command in the background and hides its failure",
			"write "+r.Op.String()[1:]+" FILE 2>&1")
	case syntax.WordHdoc:
		return onlyInBash("<<<", "write echo TEXT | COMMAND")
	case syntax.DplOut:
		if strings.Trim(r.Word.Lit(), "-0123456789") != "" {
			return onlyInBash(">& FILE", "write > FILE 2>&1")
		}
	}
	return Trap{}
}

func checkCall(call *syntax.CallExpr) Trap {
	args := callArgs(call)
	switch {
	case len(args) < 2 && !slices.Contains(args, "popd"):
	case bashBuiltinFixes[args[0]] != "":
		return onlyInBash(args[0], bashBuiltinFixes[args[0]])
	case args[0] == "echo" && slices.Contains([]string{"-e", "-en", "-ne"}, args[1]):
		return inDash("echo "+args[1]+" prints its option", "use printf")
	case (args[0] == "[" || args[0] == "test") && slices.Contains(args, "=="):
		return onlyInBash("== in a test", "write =")
	case args[0] == "set" && slices.Contains(args, "pipefail"):
		return inDash("set -o pipefail can end the command", "run the command with bash -o pipefail -c '…'")
	case args[0] == "trap" && slices.Contains(args, "ERR"):
		return onlyInBash("a trap on ERR", useBash)
	}
	return checkBraces(call.Args)
}

func checkBraces(words []*syntax.Word) Trap {
	for _, word := range words {
		for _, part := range word.Parts {
			lit, isUnquoted := part.(*syntax.Lit)
			if isUnquoted && strings.Contains(lit.Value, "{") && bracesPattern.MatchString(lit.Value) {
				return inDash("braces like {a,b} or {1..3} aren't expanded", "write each word out, or quote the braces")
			}
		}
	}
	return Trap{}
}

func checkParameter(p *syntax.ParamExp, isUnset func(name string) bool) Trap {
	changesCase := p.Exp != nil && strings.ContainsAny(p.Exp.Op.String(), "^,@")
	switch {
	case p.Slice != nil, p.Repl != nil, p.Index != nil, p.Excl, changesCase:
		return onlyInBash("this form of ${…}", useBash)
	case p.Param != nil && p.Exp == nil && isUnset(p.Param.Value):
		return inDash("$"+p.Param.Value+" is empty", useBash)
	}
	return Trap{}
}

func checkArithmetic(a *syntax.ArithmExp, isUnset func(name string) bool) (trap Trap) {
	if a.Bracket {
		return onlyInBash("$[…]", "write $(( … ))")
	}
	syntax.Walk(a, func(node syntax.Node) bool {
		if word, ok := node.(*syntax.Word); ok && isUnset(word.Lit()) {
			trap = inDash(word.Lit()+" is always 0", useBash)
		}
		return true
	})
	return trap
}
