package script

import (
	"cmp"
	"regexp"
	"slices"
	"strings"

	"mvdan.cc/sh/v3/syntax"
)

// /bin/sh is dash on Debian and Ubuntu. dash rejects some of Bash's syntax, and silently changes the meaning of the
// rest. This file looks only for syntax that certainly differs, so that a command written for dash stays there.

var (
	bashVariables = strings.Fields(`RANDOM PIPESTATUS HOSTNAME UID EUID SECONDS OSTYPE
		BASH_SOURCE BASHPID EPOCHSECONDS`)
	bashBuiltins = []string{"source", "pushd", "popd", "shopt", "disown", "mapfile", "readarray"}
	// bashOptions matches the options that only Bash's builtins have.
	bashOptions = map[string]*regexp.Regexp{
		"echo":   regexp.MustCompile(`^-n?en?( |$)`),
		"printf": regexp.MustCompile(`^-v`),
		"read":   regexp.MustCompile(`^(-\w+ )*-\w*[adnstu]`),
		"wait":   regexp.MustCompile(`^-n`),
	}
	// bracesPattern excludes quotes, because {\"a\":1,\"b\":2} is meant for dash.
	bracesPattern = regexp.MustCompile(`(^|[^\\])\{([^{}"]*,[^{}"]*|\w+\.\.\w+(\.\.\d+)?)\}`)
)

// findBashSyntax returns the name and offset of the first part of the command that dash reads differently from Bash.
// The name is empty if there is none.
func (c *Command) findBashSyntax() (name string, offset int) {
	var unset []string // the variables that only Bash would set
	for _, variable := range bashVariables {
		if _, isGiven := c.env[variable]; !isGiven && strings.Contains(c.Text, variable) &&
			!regexp.MustCompile(`\b`+variable+`=|\b(for|read)\b.* `+variable+`\b`).MatchString(c.Text) {
			unset = append(unset, variable)
		}
	}
	walk(c.stmts, func(node syntax.Node) bool {
		if name == "" && node != nil {
			if name = bashSyntaxOf(node, unset); name != "" {
				offset = offsetOf(node.Pos())
			}
		}
		return name == ""
	})
	return name, offset
}

// bashSyntaxOf returns the name of Bash's syntax in a node itself, if it has any.
func bashSyntaxOf(node syntax.Node, unset []string) string {
	switch n := node.(type) {
	case *syntax.Redirect:
		return bashRedirect(n)
	case *syntax.CallExpr:
		return bashCall(n)
	case *syntax.WordIter:
		return bashBraces(n.Items)
	case *syntax.ParamExp:
		return bashParameter(n, unset)
	case *syntax.ArithmExp:
		return bashArithmetic(n, unset)
	case *syntax.TestClause:
		return "[[ … ]]"
	case *syntax.ArithmCmd, *syntax.CStyleLoop:
		return "(( … ))"
	case *syntax.LetClause:
		return "let"
	case *syntax.ProcSubst:
		return n.Op.String() + "…)"
	case *syntax.DeclClause:
		return nameIf(n.Variant.Value == "declare" || n.Variant.Value == "typeset", n.Variant.Value)
	case *syntax.Assign:
		return nameIf(n.Array != nil || n.Index != nil || n.Append, "an array or +=")
	case *syntax.BinaryCmd:
		return nameIf(n.Op == syntax.PipeAll, "|&")
	case *syntax.CaseItem:
		return nameIf(n.Op != syntax.Break, n.Op.String())
	case *syntax.FuncDecl:
		return nameIf(n.RsrvWord, "the word function")
	case *syntax.SglQuoted:
		return nameIf(n.Dollar, "$'…'")
	case *syntax.CmdSubst:
		return nameIf(len(n.Stmts) == 1 && n.Stmts[0].Cmd == nil, "$(< FILE)")
	}
	return ""
}

func nameIf(isBash bool, name string) string {
	if isBash {
		return name
	}
	return ""
}

func bashRedirect(r *syntax.Redirect) string {
	switch {
	case r.Op == syntax.RdrAll, r.Op == syntax.AppAll, r.Op == syntax.WordHdoc:
		return r.Op.String()
	case r.N != nil && len(r.N.Value) > 1:
		return r.N.Value + r.Op.String() // dash has only the descriptors 0 to 9
	case strings.HasPrefix(wordText(r.Word), "/dev/tcp/"):
		return "/dev/tcp"
	}
	return nameIf(r.Op == syntax.DplOut && strings.Trim(r.Word.Lit(), "-0123456789") != "", ">& FILE")
}

func bashCall(call *syntax.CallExpr) string {
	args := callArgs(call)
	if len(args) == 0 {
		return ""
	}
	isBashSignal := func(arg string) bool { return arg == "ERR" || strings.HasPrefix(arg, "SIG") }
	switch {
	case (args[0] == "[" || args[0] == "test") && slices.Contains(args, "=="):
		return "== in a test"
	case args[0] == "set" && slices.Contains(args, "pipefail"):
		return "set -o pipefail"
	case args[0] == "trap" && slices.ContainsFunc(args, isBashSignal):
		return "a trap on ERR or SIG…"
	case slices.Contains(bashBuiltins, args[0]):
		return args[0]
	case bashOptions[args[0]] != nil && len(args) > 1 && strings.HasPrefix(args[1], "-"):
		if options := bashOptions[args[0]].FindString(strings.Join(args[1:], " ")); options != "" {
			return args[0] + " " + strings.TrimSpace(options)
		}
	}
	return bashBraces(call.Args)
}

func bashBraces(words []*syntax.Word) string {
	for _, word := range words {
		for _, part := range word.Parts {
			lit, isUnquoted := part.(*syntax.Lit)
			if isUnquoted && strings.Contains(lit.Value, "{") && bracesPattern.MatchString(lit.Value) {
				return "a list in braces"
			}
		}
	}
	return ""
}

func bashParameter(p *syntax.ParamExp, unset []string) string {
	changesCase := p.Exp != nil && strings.ContainsAny(p.Exp.Op.String(), "^,@")
	switch {
	case p.Slice != nil, p.Repl != nil, p.Index != nil, p.Excl, changesCase:
		return "a form of ${…}"
	case p.Param == nil || !slices.Contains(unset, p.Param.Value):
		return ""
	}
	hasDefault := p.Exp != nil && strings.ContainsAny(p.Exp.Op.String(), "-+=?")
	return nameIf(!hasDefault, "$"+p.Param.Value)
}

func bashArithmetic(a *syntax.ArithmExp, unset []string) (name string) {
	name = nameIf(a.Bracket, "$[…]")
	syntax.Walk(a, func(node syntax.Node) bool {
		switch n := node.(type) {
		case *syntax.Lit:
			name = cmp.Or(name, nameIf(slices.Contains(unset, n.Value) || strings.HasPrefix(n.Value, "10#"), n.Value))
		case *syntax.UnaryArithm:
			name = cmp.Or(name, nameIf(n.Op == syntax.Inc || n.Op == syntax.Dec, n.Op.String()))
		case *syntax.ArithmExp:
			return n == a // the caller visits the inner ones
		}
		return true
	})
	return name
}
