package script

import "mvdan.cc/sh/v3/syntax"

// FindUnquotedVariable returns the first variable that a shell command uses outside quotes, or "" if there is none. The
// shell would split such a variable's value into words. Only variables that shouldCheck accepts are considered.
func FindUnquotedVariable(command string, shouldCheck func(name string) bool) (found string) {
	for _, stmt := range parseScript(command) {
		syntax.Walk(stmt, func(n syntax.Node) bool {
			call, ok := n.(*syntax.CallExpr)
			if !ok {
				return found == ""
			}
			for _, word := range call.Args {
				for _, part := range word.Parts {
					p, ok := part.(*syntax.ParamExp)
					if ok && found == "" && p.Param != nil && !p.Length && shouldCheck(p.Param.Value) {
						found = p.Param.Value
					}
				}
			}
			return found == ""
		})
	}
	return found
}
