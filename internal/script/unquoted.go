package script

import "mvdan.cc/sh/v3/syntax"

// FindUnquotedVariable returns the first variable that a shell command uses outside quotes, or "" if there is none. The
// shell would split such a variable's value into words. Variables for which shouldCheck returns false are ignored.
func FindUnquotedVariable(command string, shouldCheck func(name string) bool) (found string) {
	for _, stmt := range parseScript(command) {
		syntax.Walk(stmt, func(node syntax.Node) bool {
			call, isCall := node.(*syntax.CallExpr)
			if isCall && found == "" {
				found = firstUnquotedVariable(call, shouldCheck)
			}
			return found == ""
		})
	}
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
