package config

import (
	"fmt"
	"regexp"
	"strings"
)

// This file repairs two kinds of YAML syntax errors, so that the rest of a job can still be checked:
//
//   - A value begins with an unquoted *, as in "min: */5". YAML takes the * for the start of an alias,
//     which is a reference to another value. The repair adds quotes, and the mistake is still reported as an error.
//   - A multi-line string begins with a tab. That is valid YAML which the library rejects, so nothing is reported.

// unquotedAsteriskMessage is the error message for a value that begins with an unquoted *.
const unquotedAsteriskMessage = "unquoted * starts a YAML alias (the Python program dropped this whole file)"

// asteriskValuePattern matches a line whose value begins with *, such as "min: */5". Group 2 is the key, if
// there is one, and group 3 is the value.
var asteriskValuePattern = regexp.MustCompile(`^` +
	`(\s*(?:- +)*(?:([^\s#'"&*!{}\[\],:][^\s:]*) *:\s+)?)` + // the indentation, list dashes and key
	`(\*(?:[^\s#]|\S#|[ \t]+[^\s#])*)` + // the value
	`(\s*(?:#.*)?)$`) // an optional comment

// inlineAsteriskPattern matches a value that begins with * inside {…} or […], as in "{min: */5}". Its groups are
// numbered as in asteriskValuePattern.
var inlineAsteriskPattern = regexp.MustCompile(`((?:[{,]\s*([\w-]+) *: +|[\[,] *))(\*[^,\]}]*)`)

// aliasPattern matches a well-formed YAML alias, such as *defaults.
var aliasPattern = regexp.MustCompile(`^\*[A-Za-z_.][\w.-]*$`)

// unquotedAsteriskValue is an unquoted YAML value that begins with *.
type unquotedAsteriskValue struct {
	key   string // the value's key, or "" if it has none
	text  string
	start int // the byte offset of the value in its line
}

// newAsteriskValue returns the value that asteriskValuePattern or inlineAsteriskPattern matched in lineText.
// loc holds the start and end offsets of each group of the match.
func newAsteriskValue(lineText string, loc []int) unquotedAsteriskValue {
	keyStart, keyEnd := loc[4], loc[5]     // group 2
	valueStart, valueEnd := loc[6], loc[7] // group 3

	value := unquotedAsteriskValue{text: lineText[valueStart:valueEnd], start: valueStart}
	if keyStart >= 0 {
		value.key = lineText[keyStart:keyEnd]
	}
	return value
}

// end returns the byte offset in the line just after the value.
func (v unquotedAsteriskValue) end() int { return v.start + len(v.text) }

// quoted returns the value as a YAML string in single quotes.
func (v unquotedAsteriskValue) quoted() string {
	return "'" + strings.ReplaceAll(v.text, "'", "''") + "'"
}

// findUnquotedAsterisk finds a value that YAML mistakes for an alias because it begins with *, as in the line
// "min: */5".
func findUnquotedAsterisk(lineText string) (value unquotedAsteriskValue, found bool) {
	loc := asteriskValuePattern.FindStringSubmatchIndex(lineText)
	if loc == nil {
		return unquotedAsteriskValue{}, false
	}
	value = newAsteriskValue(lineText, loc)

	// A well-formed alias such as *name is probably intended, even if its anchor is undefined.
	isAlias := aliasPattern.MatchString(value.text)
	containsKey := strings.Contains(value.text, ": ") || strings.HasSuffix(value.text, ":")
	if isAlias || containsKey {
		return unquotedAsteriskValue{}, false
	}
	return value, true
}

// quoteAsteriskValue repairs a value that begins with an unquoted *. It reports an error, and quotes the value so that
// parsing can continue. It returns true if it changed the line.
func (r *syntaxErrorRecoverer) quoteAsteriskValue(line int) bool {
	text := r.line(line)
	value, found := findUnquotedAsterisk(text)
	if !found {
		return r.quoteInlineAsteriskValues(line)
	}

	pos := r.asteriskValuePos(line, value)
	hint := "write " + value.quoted()
	switch {
	case pos.secret: // the hint must not repeat the value
		hint = "quote the value"
	case value.key != "":
		hint = "write " + value.key + ": " + value.quoted()
	}
	r.reportError(pos, r.guessKeyPath(line, value.key), hint, unquotedAsteriskMessage)

	r.lines[line-1] = text[:value.start] + value.quoted() + text[value.end():]
	return true
}

// quoteInlineAsteriskValues adds quotes around YAML values that begin with * inside {…} or […], as in [*.web, *.db]. It
// reports whether it changed the given line.
func (r *syntaxErrorRecoverer) quoteInlineAsteriskValues(line int) bool {
	text := r.line(line)
	var repaired strings.Builder
	copiedUpTo := 0 // text before this offset is already in repaired
	for _, loc := range inlineAsteriskPattern.FindAllStringSubmatchIndex(text, -1) {
		value := newAsteriskValue(text, loc)
		value.text = strings.TrimRight(value.text, " \t")
		if aliasPattern.MatchString(value.text) {
			continue
		}

		r.reportInlineAsteriskValue(line, value)
		repaired.WriteString(text[copiedUpTo:value.start] + value.quoted())
		copiedUpTo = value.end()
	}

	if repaired.Len() == 0 {
		return false
	}
	r.lines[line-1] = repaired.String() + text[copiedUpTo:]
	return true
}

// reportInlineAsteriskValue reports an error for a value inside {…} or […] that begins with an unquoted *.
func (r *syntaxErrorRecoverer) reportInlineAsteriskValue(line int, value unquotedAsteriskValue) {
	pos := r.asteriskValuePos(line, value)
	hint := "write " + value.quoted()
	if pos.secret {
		hint = "quote the value"
	}

	// If the whole job is on this line, as in "backup: {min: */5}", its name is on this line too.
	path := r.guessKeyPath(line, value.key)
	text := r.line(line)
	topLevelKey, _, hasKey := strings.Cut(text, ":")
	if hasKey && !strings.HasPrefix(text, " ") {
		path = joinPath(topLevelKey, value.key)
	}
	r.reportError(pos, strings.TrimSuffix(path, "."), hint, unquotedAsteriskMessage) // a list's item has no key
}

// asteriskValuePos returns the source position of a YAML value that begins with "*", on the given line.
func (r *syntaxErrorRecoverer) asteriskValuePos(line int, value unquotedAsteriskValue) sourcePosition {
	return sourcePosition{
		src:    r.original,
		line:   line,
		col:    value.start + 1,
		length: len(value.text),
		secret: r.original.isInEnvBlock(line),
	}
}

// blockHeaderPattern matches a line that introduces a multi-line YAML string, such as "command: |".
var blockHeaderPattern = regexp.MustCompile(`^` +
	`( *(?:- +)*)` + // the indentation and list dashes
	`([^ ].*: +)?` + // an optional key
	`([|>])` + // the style of the string
	`([+-]?\s*(?:#.*)?)$`) // the rest of the line

// repairTabInBlockScalar repairs a multi-line string (a YAML block scalar) that begins with a tab on the given line.
// The YAML library mistakes that tab for indentation. It returns true if it changed the file.
func (s *sourceFile) repairTabInBlockScalar(line int) bool {
	text := strings.TrimLeft(s.line(line), " ")
	if !strings.HasPrefix(text, "\t") {
		return false
	}

	// The nearest line above that isn't blank must be the string's header, such as "command: |".
	headerLine := line - 1
	for headerLine > 0 && strings.TrimSpace(s.line(headerLine)) == "" {
		headerLine--
	}
	header := blockHeaderPattern.FindStringSubmatch(s.line(headerLine))
	if header == nil {
		return false
	}
	prefix, key, style, rest := header[1], header[2], header[3], header[4]

	// State the indentation in the header, as in "command: |2", so that the library doesn't have to detect it. The
	// number is a single digit, and counts from the key or list dash that the string belongs to.
	parentIndent := len(prefix)
	if key == "" {
		parentIndent = strings.LastIndex(prefix, "-")
	}
	textIndent := len(s.line(line)) - len(text)
	indent := textIndent - parentIndent
	if indent < 1 || indent > 9 {
		return false
	}
	s.lines[headerLine-1] = fmt.Sprintf("%s%s%s%d%s", prefix, key, style, indent, rest)
	return true
}
