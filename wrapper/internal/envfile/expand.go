package envfile

import (
	"errors"
	"strings"

	"mvdan.cc/sh/v3/syntax"
)

// The text in this file has been through encodeForShellParser, which replaces each \\ with a placeholder rune, the
// constant twoBackslashes. The functions here must replace that placeholder again.

// maxExpandedBytes limits the total size of the text that variable references in a file expand to. Without a limit, a
// file that repeats the line A=$A$A would use exponentially growing memory.
const maxExpandedBytes = 4 << 20

var (
	errUnsupportedExpansion = errors.New(
		"has a $, ` or ~ that only a shell can expand: use single quotes to keep it literally")
	errUnknownVariable = errors.New("uses a variable that no earlier line sets to a known value: " +
		"use single quotes to keep a $ literally")
	errTooLarge = errors.New("expands to more than 4 MiB")
)

// quoting says whether a piece of shell text is inside double quotes, which changes the meaning of \ and ~.
type quoting int

const (
	unquoted quoting = iota
	doubleQuoted
)

// expandWordParts appends the value of a shell word to out. The parts of a word are literal text, quoted strings and
// variable references, as in abc'def'$NAME.
func (f *File) expandWordParts(out *strings.Builder, parts []syntax.WordPart, quotes quoting) error {
	for _, part := range parts {
		var err error
		switch part := part.(type) {
		case *syntax.Lit:
			// To a shell, a $ before a line continuation starts a reference whose name is on the next line.
			if strings.HasPrefix(f.source[part.Pos().Offset():], "$\\\n") {
				return errUnsupportedExpansion
			}
			err = appendUnescaped(out, part.Value, quotes)
		case *syntax.SglQuoted:
			if part.Dollar { // shells disagree about $'...' and $"..."
				return errUnsupportedExpansion
			}
			// Single quotes keep both backslashes.
			out.WriteString(strings.ReplaceAll(part.Value, twoBackslashes, `\\`))
		case *syntax.DblQuoted:
			if part.Dollar {
				return errUnsupportedExpansion
			}
			err = f.expandWordParts(out, part.Parts, doubleQuoted)
		case *syntax.ParamExp:
			err = f.expandReference(out, part)
		default:
			err = errUnsupportedExpansion
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// expandReference appends the value of $NAME or ${NAME} to out.
func (f *File) expandReference(out *strings.Builder, ref *syntax.ParamExp) error {
	if !isPlainVariableReference(ref) {
		return errUnsupportedExpansion
	}
	v, ok := f.variables[ref.Param.Value]
	// f.expanded counts the bytes that all references in the file have produced so far.
	if f.expanded+len(v.value) > maxExpandedBytes || errors.Is(v.err, errTooLarge) {
		return errTooLarge
	}
	hasKnownValue := ok && v.err == nil
	if !hasKnownValue {
		return errUnknownVariable
	}
	f.expanded += len(v.value)
	out.WriteString(v.value)
	return nil
}

// isPlainVariableReference reports whether ref is just $NAME or ${NAME}, without an operator such as ":-".
func isPlainVariableReference(ref *syntax.ParamExp) bool {
	if ref.Param == nil {
		return false
	}

	// Any operator would make the source text longer than the plain form.
	length := len("${}") + len(ref.Param.Value)
	if ref.Short {
		length = len("$") + len(ref.Param.Value)
	}
	return ref.End().Offset()-ref.Pos().Offset() == uint(length)
}

// appendUnescaped appends text to out without the backslashes that a shell removes.
func appendUnescaped(out *strings.Builder, text string, quotes quoting) error {
	for text != "" {
		switch {
		case text[0] == '~' && quotes == unquoted && isTildeExpandedAfter(out.String()):
			return errUnsupportedExpansion
		case strings.HasPrefix(text, twoBackslashes): // an escaped backslash
			out.WriteByte('\\')
			text = text[len(twoBackslashes):]
		case text[0] == '\\' && len(text) > 1 && isEscapable(text[1], quotes): // any other escaped character
			out.WriteByte(text[1])
			text = text[2:]
		default:
			out.WriteByte(text[0])
			text = text[1:]
		}
	}
	return nil
}

// isTildeExpandedAfter reports whether a shell would expand an unquoted ~ to a home directory. prefix is the part of
// the assigned value that comes before the ~.
func isTildeExpandedAfter(prefix string) bool {
	return prefix == "" || strings.HasSuffix(prefix, ":")
}

// isEscapable reports whether a shell removes a backslash that precedes c.
func isEscapable(c byte, quotes quoting) bool {
	return quotes == unquoted || strings.IndexByte("$`\"", c) >= 0
}
