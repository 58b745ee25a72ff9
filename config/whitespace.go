package config

import (
	"regexp"
	"strings"
)

// unicodeSpaceClass is a regexp class of the characters that look like a space or are invisible, but are not whitespace
// in YAML.
const unicodeSpaceClass = `[\x{A0}\x{202F}\x{2007}\x{3000}\x{2002}\x{2003}` +
	`\x{2009}\x{200A}\x{200B}\x{200C}\x{2060}\x{FEFF}]`

var (
	unicodeIndentPattern = regexp.MustCompile(`^ *(?:- *)*` + unicodeSpaceClass + `[ ` + unicodeSpaceClass[1:] + `*`)
	unicodeColonPattern  = regexp.MustCompile(`^( *(?:- +)*)("[^"]*"|'[^']*'|[^\s'":#\x{FF1A}]+)` + unicodeSpaceClass +
		`*(?::` + unicodeSpaceClass + `|\x{FF1A}|` + unicodeSpaceClass + `:)[ ` + unicodeSpaceClass[1:] + `*`)
)

// normalizeYAMLLine replaces non-ASCII spaces and colons where YAML needs ASCII: in the line's indentation and around
// the colon after its key.
func normalizeYAMLLine(line string) string {
	if indent := unicodeIndentPattern.FindString(line); indent != "" {
		line = replaceLookalikeChars(indent) + line[len(indent):]
	}
	if loc := unicodeColonPattern.FindStringSubmatchIndex(line); loc != nil {
		line = line[:loc[5]] + ": " + line[loc[1]:]
	}
	return line
}

// normalizeWhitespace replaces non-ASCII spaces and colons that would break the YAML syntax. It also warns about
// invisible line separators. It makes only fixes that are certainly right. After a syntax error, tryNormalizeWhitespace
// tries the uncertain ones.
func (s *sourceFile) normalizeWhitespace(original *sourceFile, rep *problemReport) {
	for i, line := range s.lines {
		if strings.Trim(s.lineEnds[i], "\r\n") != "" {
			rep.warnf(sourcePosition{src: original, line: i + 1, col: len(line) + 1}, "", "retype the two lines as one",
				"this line ends with an invisible line separator")
		}
		offset, found := findLookalikeChar(line)
		affectsSyntax := found.isSpace() || found.ascii == "" || found.ascii == ":"
		if offset < 0 || !affectsSyntax {
			continue
		}
		normalized := normalizeYAMLLine(line)
		if normalized == line {
			continue
		}
		key, _, _ := strings.Cut(strings.TrimLeft(normalized, " -"), ":")
		// The fix is certain if the line begins with the offending character, is not indented, or has a known key.
		if canonical := canonicalKey(key); offset == 0 || line[0] != ' ' || allKnownKeys()[canonical] {
			s.applyNormalizedLine(i, normalized, original, rep)
		}
	}
}

// applyNormalizedLine replaces lines[i] with its normalized form, and warns about the non-ASCII character that was
// replaced.
func (s *sourceFile) applyNormalizedLine(i int, normalized string, original *sourceFile, rep *problemReport) {
	offset, found := findLookalikeChar(original.lines[i])
	pos := sourcePosition{
		src:    original,
		line:   i + 1,
		col:    offset + 1,
		length: len(original.lines[i][offset:]) - len(strings.TrimLeftFunc(original.lines[i][offset:], isLookalike)),
	}
	rep.warnf(pos, "", "retype it",
		"there is %s where YAML needs an ordinary character: it is read as one "+
			"(the Python program dropped this whole file)", found.description)
	s.lines[i] = normalized
}

func isLookalike(c rune) bool { _, ok := lookalikes[c]; return ok }

// tryNormalizeWhitespace tries to fix a syntax error by replacing non-ASCII spaces and colons, and reports whether it
// succeeded. It tries one line at a time, from the error back to the start of the top-level entry. A change that
// doesn't help is undone.
func (r *syntaxErrorRecoverer) tryNormalizeWhitespace(from, to, line int) bool {
	if r.asciiOnly {
		return false
	}
	for i := line - 1; i >= from && r.budget > 0; i-- {
		previous := r.lines[i]
		normalized := normalizeYAMLLine(previous)
		if normalized == previous {
			continue
		}
		r.lines[i] = normalized
		if _, syntaxErr := r.parseLines(from, to); syntaxErr == nil || r.findErrorLine(from, to, syntaxErr) > line {
			r.applyNormalizedLine(i, normalized, r.original, r.rep)
			return true
		}
		r.lines[i] = previous
	}
	return false
}
