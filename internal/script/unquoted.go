package script

import "mvdan.cc/sh/v3/syntax"

// FindUnquotedVariable returns the first variable that command uses outside quotes, where the shell splits its value
// into words. It considers only variables for which include returns true, and returns "" if there is none.
func FindUnquotedVariable(command string, include func(name string) bool) (found string) {
	for _, stmt := range parseScript(command) {
		syntax.Walk(stmt, func(n syntax.Node) bool {
			call, ok := n.(*syntax.CallExpr)
			if !ok {
				return found == ""
			}
			for _, word := range call.Args {
				for _, part := range word.Parts {
					p, ok := part.(*syntax.ParamExp)
					if ok && found == "" && p.Param != nil && !p.Length && include(p.Param.Value) {
						found = p.Param.Value
					}
				}
			}
			return found == ""
		})
	}
	return found
}
