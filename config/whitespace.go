package config

import (
	"regexp"
	"strings"
)

// Text that is pasted from a web page or a chat often contains lookalikes: characters that only look like ASCII, such
// as no-break spaces and full-width colons. In a line's indentation or after its key, they break the YAML syntax
// invisibly. This file replaces ("normalizes") them and warns about it. normalizeWhitespace fixes the clear cases
// before parsing, and tryNormalizeWhitespace tries the others after a syntax error.

// unicodeSpaceClass is a regexp character class for non-ASCII spaces and zero-width characters. They look like
// whitespace, but YAML treats them as text.
const unicodeSpaceClass = `[\x{A0}\x{202F}\x{2007}\x{3000}\x{2002}\x{2003}` +
	`\x{2009}\x{200A}\x{200B}\x{200C}\x{2060}\x{FEFF}]`

// anySpaces is a regexp for any number of spaces, whether they are ASCII or in unicodeSpaceClass.
const anySpaces = `(?: |` + unicodeSpaceClass + `)*`

// unicodeIndentPattern matches the indentation and list dashes of a line, if they include a non-ASCII space.
var unicodeIndentPattern = regexp.MustCompile(`^ *(?:- *)*` + unicodeSpaceClass + anySpaces)

// unicodeColonPattern matches a YAML key that is followed by a faulty colon. The colon is either full-width (U+FF1A) or
// next to a non-ASCII space. The match extends from the start of the line to the start of the value.
var unicodeColonPattern = regexp.MustCompile(`^` +
	`( *(?:- +)*)` + // group 1: the indentation and list dashes
	`("[^"]*"|'[^']*'|[^\s'":#\x{FF1A}]+)` + // group 2: the key, with or without quotes
	unicodeSpaceClass + `*` +
	`(?::` + unicodeSpaceClass + `|\x{FF1A}|` + unicodeSpaceClass + `:)` + // the faulty colon
	anySpaces)

// normalizeWhitespace replaces the non-ASCII spaces and colons in s that clearly break the YAML syntax, and warns about
// them. It also warns about invisible line separators. s is a working copy, and the warnings point at original.
func (s *sourceFile) normalizeWhitespace(original *sourceFile, rep *diagnosticReport) {
	for i, line := range s.lines {
		// YAML also breaks lines at a few Unicode characters, such as U+2028.
		endsWithUnicodeBreak := strings.Trim(s.lineEnds[i], "\r\n") != ""
		if endsWithUnicodeBreak {
			endOfLine := sourcePosition{src: original, line: i + 1, col: len(line) + 1}
			rep.warnf(endOfLine, "", "retype the two lines as one", "this line ends with an invisible line separator")
		}

		if !firstLookalikeAffectsSyntax(line) {
			continue
		}
		normalized := normalizeYAMLLine(line)
		if normalized == line {
			continue
		}

		// An indented line may be part of a multi-line string, which must not change. Fix it only if it has a known
		// key. If a line that is left alone causes a syntax error, tryNormalizeWhitespace gets another chance.
		key, _, _ := strings.Cut(strings.TrimLeft(normalized, " -"), ":")
		isIndented := strings.HasPrefix(line, " ")
		if !isIndented || allKnownKeys()[canonicalKey(key)] {
			s.applyNormalizedLine(i, normalized, original, rep)
		}
	}
}

// firstLookalikeAffectsSyntax finds the first Unicode character in the line that could be mistaken for ASCII. It
// reports whether that character is invisible, or looks like a space or a colon. It returns false if the line has no
// such character.
func firstLookalikeAffectsSyntax(line string) bool {
	offset, char := findLookalikeChar(line)
	if offset < 0 {
		return false
	}
	isInvisible := char.ascii == "" // char.ascii is the text that the character stands for
	return char.isSpace() || isInvisible || char.ascii == ":"
}

// tryNormalizeWhitespace tries to fix a syntax error by replacing non-ASCII spaces and colons in r.lines[from:to]. It
// reports whether it succeeded. errorLine is the error's line number, starting at 1.
func (r *syntaxErrorRecoverer) tryNormalizeWhitespace(from, to, errorLine int) bool {
	if r.asciiOnly { // the file has nothing to replace
		return false
	}

	// The cause may be above the error, so try one line at a time, going up. Each parse uses up some of r.budget.
	for i := errorLine - 1; i >= from && r.budget > 0; i-- {
		previous := r.lines[i]
		normalized := normalizeYAMLLine(previous)
		if normalized == previous {
			continue
		}

		// Keep the change only if the error disappears, or the next error is further down.
		r.lines[i] = normalized
		_, syntaxErr := r.parseLines(from, to)
		if syntaxErr == nil || r.findErrorLine(from, to, syntaxErr) > errorLine {
			r.applyNormalizedLine(i, normalized, r.original, r.rep) // adds the warning
			return true
		}
		r.lines[i] = previous
	}
	return false
}

// normalizeYAMLLine replaces non-ASCII spaces and colons where YAML needs ASCII: in the line's indentation and around
// the colon after its key.
func normalizeYAMLLine(line string) string {
	if indent := unicodeIndentPattern.FindString(line); indent != "" {
		line = replaceLookalikeChars(indent) + line[len(indent):]
	}
	if loc := unicodeColonPattern.FindStringSubmatchIndex(line); loc != nil {
		keyEnd := loc[5]     // the end of group 2
		valueStart := loc[1] // the end of the whole match
		line = line[:keyEnd] + ": " + line[valueStart:]
	}
	return line
}

// applyNormalizedLine replaces s.lines[i] with the normalized text. The original line must contain a character that is
// invisible or only looks like ASCII. The method warns about the first such character.
func (s *sourceFile) applyNormalizedLine(i int, normalized string, original *sourceFile, rep *diagnosticReport) {
	offset, found := findLookalikeChar(original.lines[i])

	// Underline that character, and any others of its kind that follow directly.
	rest := original.lines[i][offset:]
	length := len(rest) - len(strings.TrimLeftFunc(rest, isLookalike))
	pos := sourcePosition{src: original, line: i + 1, col: offset + 1, length: length}
	rep.warnf(pos, "", "retype it",
		"there is %s where YAML needs an ordinary character: it is read as one "+
			"(the Python program dropped this whole file)", found.description)
	s.lines[i] = normalized
}

func isLookalike(c rune) bool {
	_, ok := lookalikes[c]
	return ok
}
