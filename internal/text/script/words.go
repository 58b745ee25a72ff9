package script

import (
	"strings"

	"mvdan.cc/sh/v3/syntax"
)

// callArgs returns the text of a call's words, starting with the program's name.
func callArgs(call *syntax.CallExpr) []string {
	out := make([]string, len(call.Args))
	for i, w := range call.Args {
		out[i] = wordText(w)
	}
	return out
}

// wordText returns a shell word with its quotes removed. Variables are written as $NAME, and any other expansion as an
// underscore.
func wordText(w *syntax.Word) string {
	if lit, ok := w.Parts[0].(*syntax.Lit); ok && len(w.Parts) == 1 && !strings.Contains(lit.Value, `\`) {
		return lit.Value
	}
	var b strings.Builder
	var add func(parts []syntax.WordPart, inDoubleQuotes bool)
	add = func(parts []syntax.WordPart, inDoubleQuotes bool) {
		for _, p := range parts {
			switch p := p.(type) {
			case *syntax.Lit:
				writeUnescaped(&b, p.Value, inDoubleQuotes)
			case *syntax.SglQuoted:
				b.WriteString(p.Value)
			case *syntax.DblQuoted:
				add(p.Parts, true)
			case *syntax.ParamExp:
				if p.Param != nil {
					b.WriteString("$" + p.Param.Value)
				}
			default:
				b.WriteByte('_')
			}
		}
	}
	add(w.Parts, false)
	return b.String()
}

// writeUnescaped writes the literal text lit to b, without the backslashes that the shell would remove.
func writeUnescaped(b *strings.Builder, lit string, inDoubleQuotes bool) {
	// Inside double quotes, a backslash escapes only these characters. Outside, it escapes any character.
	const escapableInQuotes = "\\\"$`"
	for i := 0; i < len(lit); i++ {
		if lit[i] == '\\' && i+1 < len(lit) {
			escapesNext := !inDoubleQuotes || strings.IndexByte(escapableInQuotes, lit[i+1]) >= 0
			if escapesNext {
				i++ // drop the backslash
			}
		}
		b.WriteByte(lit[i])
	}
}
