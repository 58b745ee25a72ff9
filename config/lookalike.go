package config

import (
	"fmt"
	"strings"
	"unicode/utf8"
)

// lookalikes lists Unicode characters that are invisible or easily mistaken for ASCII, such as curly quotes and
// no-break spaces. They get into files when text is pasted from a web page, chat or word processor. YAML, shells and
// Salt treat them as ordinary letters.
var lookalikes = map[rune]lookalikeChar{
	'\u00A0': {"a no-break space", " "},
	'\u202F': {"a narrow no-break space", " "},
	'\u2007': {"a figure space", " "},
	'\u3000': {"a wide space", " "},
	'\u2002': {"a wide space", " "},
	'\u2003': {"a wide space", " "},
	'\u2009': {"a thin space", " "},
	'\u200A': {"a thin space", " "},
	'\u200B': {"a zero-width space", ""},
	'\u200C': {"a zero-width character", ""},
	'\u2060': {"a zero-width character", ""},
	'\uFEFF': {"a byte-order mark", ""},
	'\u00AD': {"a soft hyphen", ""},
	'\u200E': {"a text direction mark", ""},
	'\u200F': {"a text direction mark", ""},
	'\u2018': {"a curly quote", "'"},
	'\u2019': {"a curly quote", "'"},
	'\u201A': {"a curly quote", "'"},
	'\u201B': {"a curly quote", "'"},
	'\u201C': {"a curly quote", `"`},
	'\u201D': {"a curly quote", `"`},
	'\u201E': {"a curly quote", `"`},
	'\u00AB': {"a curly quote", `"`},
	'\u00BB': {"a curly quote", `"`},
	'\u2010': {"a typographic hyphen", "-"},
	'\u2011': {"a typographic hyphen", "-"},
	'\u2013': {"an en dash (–)", "-"},
	'\u2014': {"an em dash (—)", "--"},
	'\u2212': {"a minus sign", "-"},
	'\uFF1A': {"a full-width colon", ":"},
	'\uFF0A': {"a full-width star", "*"},
	'\uFF0C': {"a full-width comma", ","},
	'\uFFFD': {"a character that was lost when the file was converted", ""},
}

// lookalikeChar describes a Unicode character that is invisible or easily mistaken for ASCII.
type lookalikeChar struct {
	description string // the character's name in messages
	ascii       string // the text that the user meant, or "" if the character should be dropped
}

func (l lookalikeChar) isQuote() bool { return l.ascii == "'" || l.ascii == `"` }
func (l lookalikeChar) isSpace() bool { return l.ascii == " " }

// findLookalikeChar returns the first character in text that is invisible or only looks like ASCII, and its byte
// offset. The offset is -1 if there is none.
func findLookalikeChar(text string) (offset int, found lookalikeChar) {
	for i, c := range text {
		if c >= utf8.RuneSelf {
			if l, ok := lookalikes[c]; ok {
				return i, l
			}
		}
	}
	return -1, lookalikeChar{}
}

// replaceLookalikeChars replaces characters such as curly quotes and no-break spaces with their ASCII equivalents.
func replaceLookalikeChars(text string) string {
	if offset, _ := findLookalikeChar(text); offset < 0 {
		return text
	}
	var b strings.Builder
	for _, c := range text {
		if l, ok := lookalikes[c]; ok {
			b.WriteString(l.ascii)
		} else {
			b.WriteRune(c)
		}
	}
	return b.String()
}

// trimUnicodeSpacesOrQuotes removes invisible characters and non-ASCII spaces from both ends of text. If the rest is
// enclosed in curly quotes, it removes those too.
func trimUnicodeSpacesOrQuotes(text string) string {
	text = strings.TrimFunc(text, func(c rune) bool {
		char, ok := lookalikes[c]
		isInvisible := char.ascii == "" && c != utf8.RuneError // U+FFFD is visible, and marks lost text
		return ok && (isInvisible || char.isSpace())
	})

	isCurlyQuote := func(c rune) bool { return lookalikes[c].isQuote() }
	first, firstSize := utf8.DecodeRuneInString(text)
	last, lastSize := utf8.DecodeLastRuneInString(text)
	isEnclosed := isCurlyQuote(first) && isCurlyQuote(last) && len(text) >= firstSize+lastSize
	if !isEnclosed {
		return text
	}
	inner := text[firstSize : len(text)-lastSize]
	if strings.ContainsFunc(inner, isCurlyQuote) {
		return text // the outer quotes may not be a pair, as in “a” or “b”
	}
	return inner
}

// findUnquotedLookalikeChar returns the first character in a shell command that is invisible or only looks like ASCII.
// The offset is -1 if there is none. It skips quoted text, where such characters may be intended.
func findUnquotedLookalikeChar(command string) (offset int, found lookalikeChar) {
	var openQuote rune // 0 outside quotes
	for i, c := range command {
		char, isLookalike := lookalikes[c]
		switch {
		case openQuote != 0:
			if c == openQuote {
				openQuote = 0
			}
		case c == '\'' || c == '"':
			openQuote = c
		case isLookalike:
			return i, char
		}
	}
	return -1, lookalikeChar{}
}

// cleanPastedText strips the invisible characters and curly quotes that copying and pasting can leave around an
// unquoted value. It warns about those it removes, and about any that remain inside the text.
func (r *mapReader) cleanPastedText(f yamlField, text string) string {
	if f.val.src == nil || f.val.src.asciiOnly || r.secret { // a warning could reveal a secret value
		return text
	}
	offset, found := findLookalikeChar(text)
	if offset < 0 {
		return text
	}

	clean := trimUnicodeSpacesOrQuotes(text)
	if clean != text && !f.val.quoted {
		hint := fmt.Sprintf("write '%s'", strings.ReplaceAll(clean, "'", "''"))
		r.warn(f, hint, "%s is not part of the value, and is ignored", found.description)
		text = clean
		offset, found = findLookalikeChar(text)
		if offset < 0 {
			return text
		}
	}

	r.warnf(f.posAtOffset(offset), r.keyPath(f.name), "retype it", "contains %s: is that intended?", found.description)
	return text
}

// notMappingMessage returns the error message for a value that should be a mapping but is not.
func notMappingMessage(f yamlField) string {
	// YAML reads "key: value" as one string if the colon, or the space after it, is a lookalike.
	isUnquotedString := f.val.kind == kindString && !f.val.quoted
	if isUnquotedString && normalizeYAMLLine(f.val.text) != f.val.text {
		_, found := findLookalikeChar(f.val.text)
		return fmt.Sprintf("has %s next to a colon, where YAML needs an ordinary character", found.description)
	}
	return fmt.Sprintf("is %s, expected a mapping", f.val.kind)
}

// posAtOffset converts a byte offset within the field's value to a position in the file. If the value is not written
// verbatim in the file, for example because of escape sequences, the position covers the whole value.
func (f yamlField) posAtOffset(offset int) sourcePosition {
	pos := f.pos()
	if pos.verbatim && offset < pos.length {
		_, charSize := utf8.DecodeRuneInString(f.val.text[offset:])
		pos.col += offset
		pos.length = charSize
	}
	return pos
}
