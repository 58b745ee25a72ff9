package script

import (
	"slices"

	"mvdan.cc/sh/v3/syntax"
)

// FindUnquotedVariable returns the first variable that a shell command uses outside quotes, or "" if there is none. The
// shell would split such a variable's value into words. Variables for which shouldCheck returns false are ignored.
func FindUnquotedVariable(command string, shouldCheck func(name string) bool) (found string) {
	walk(Parse(command, nil).stmts, func(node syntax.Node) bool {
		call, isCall := node.(*syntax.CallExpr)
		if isCall && found == "" {
			found = firstUnquotedVariable(call, shouldCheck)
		}
		return found == ""
	})
	return found
}

// firstUnquotedVariable is like FindUnquotedVariable, but searches only the words of one call.
func firstUnquotedVariable(call *syntax.CallExpr, shouldCheck func(name string) bool) string {
	for _, word := range call.Args {
		for _, part := range word.Parts {
			// A quoted variable is nested in a syntax.DblQuoted part, so it doesn't match here.
			variable, ok := part.(*syntax.ParamExp)
			if !ok || variable.Param == nil {
				continue
			}
			if variable.Length {
				continue // ${#NAME} expands to a number, which needs no quotes
			}
			if name := variable.Param.Value; shouldCheck(name) {
				return name
			}
		}
	}
	return ""
}

// FindUnquotedText returns the offset of the first unquoted part of a call's word for which matches returns true, or
// -1. matches also gets the call's program.
func (c *Command) FindUnquotedText(matches func(program, text string) bool) (offset int) {
	offset = -1
	walk(c.stmts, func(node syntax.Node) bool {
		call, isCall := node.(*syntax.CallExpr)
		if !isCall {
			return offset < 0
		}
		words := slices.Clone(call.Args)
		for _, assignment := range call.Assigns {
			if assignment.Value != nil {
				words = append(words, assignment.Value)
			}
		}
		for _, word := range words {
			for _, part := range word.Parts {
				if lit, ok := part.(*syntax.Lit); ok && offset < 0 && matches(words[0].Lit(), lit.Value) {
					offset = offsetOf(lit.Pos())
				}
			}
		}
		return offset < 0
	})
	return offset
}
