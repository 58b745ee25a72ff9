package script

import "mvdan.cc/sh/v3/syntax"

// Unquoted names the first of some variables that a command has outside of quotes, where the shell takes its value apart.
func Unquoted(command string, of func(name string) bool) (found string) {
	for _, stmt := range parse(command) {
		syntax.Walk(stmt, func(n syntax.Node) bool {
			call, ok := n.(*syntax.CallExpr)
			if !ok {
				return found == ""
			}
			for _, word := range call.Args {
				for _, part := range word.Parts {
					p, ok := part.(*syntax.ParamExp)
					if ok && found == "" && p.Param != nil && !p.Length && of(p.Param.Value) {
						found = p.Param.Value
					}
				}
			}
			return found == ""
		})
	}
	return found
}
