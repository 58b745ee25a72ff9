package envfile

import (
	"errors"
	"strings"

	"mvdan.cc/sh/v3/syntax"
)

// maxExpanded limits the bytes that all references in a file may produce. Each line A=$A$A doubles them.
const maxExpanded = 4 << 20

var (
	errExpansion = errors.New("has a $, ` or ~ that only a shell can expand: use single quotes to keep it literally")
	errReference = errors.New("uses a variable that no earlier line sets to a known value: " +
		"use single quotes to keep a $ literally")
	errTooLarge = errors.New("expands to more than 4 MiB")
)

// expandParts appends the value of a word's parts to out. quoted reports whether they are inside double quotes.
func (f *File) expandParts(out *strings.Builder, parts []syntax.WordPart, quoted bool) error {
	for _, part := range parts {
		var err error
		switch part := part.(type) {
		case *syntax.Lit:
			if strings.HasPrefix(f.source[part.Pos().Offset():], "$\\\n") { // the name follows on the next line
				return errExpansion
			}
			err = unescape(out, part.Value, quoted)
		case *syntax.SglQuoted:
			if part.Dollar { // shells disagree about $'...' and $"..."
				return errExpansion
			}
			out.WriteString(strings.ReplaceAll(part.Value, twoBackslashes, `\\`))
		case *syntax.DblQuoted:
			if part.Dollar {
				return errExpansion
			}
			err = f.expandParts(out, part.Parts, true)
		case *syntax.ParamExp:
			err = f.expandReference(out, part)
		default:
			err = errExpansion
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// expandReference appends the value of $NAME or ${NAME} to out.
func (f *File) expandReference(out *strings.Builder, ref *syntax.ParamExp) error {
	if !isPlainReference(ref) {
		return errExpansion
	}
	v, ok := f.variables[ref.Param.Value]
	if !ok || v.err != nil {
		return errReference
	}
	if f.expanded+len(v.value) > maxExpanded {
		return errTooLarge
	}
	f.expanded += len(v.value)
	out.WriteString(v.value)
	return nil
}

// isPlainReference reports whether ref is $NAME or ${NAME}: any operator would make its source longer.
func isPlainReference(ref *syntax.ParamExp) bool {
	if ref.Param == nil {
		return false
	}
	length := len("${}") + len(ref.Param.Value)
	if ref.Short {
		length = len("$") + len(ref.Param.Value)
	}
	return ref.End().Offset()-ref.Pos().Offset() == uint(length)
}

// expandsTilde reports whether a shell expands an unquoted ~ that follows prefix in an assigned value.
func expandsTilde(prefix string) bool {
	return prefix == "" || strings.HasSuffix(prefix, ":")
}

// isEscapable reports whether a shell removes a backslash before c. quoted means inside double quotes.
func isEscapable(c byte, quoted bool) bool {
	return !quoted || strings.IndexByte("$`\"", c) >= 0
}

// unescape appends text to out without the backslashes that a shell removes.
func unescape(out *strings.Builder, text string, quoted bool) error {
	for i := 0; i < len(text); i++ {
		if text[i] == '~' && !quoted && expandsTilde(out.String()) {
			return errExpansion
		}
		if strings.HasPrefix(text[i:], twoBackslashes) {
			out.WriteByte('\\')
			i += len(twoBackslashes) - 1
			continue
		}
		if text[i] == '\\' && i+1 < len(text) && isEscapable(text[i+1], quoted) {
			i++
		}
		out.WriteByte(text[i])
	}
	return nil
}
