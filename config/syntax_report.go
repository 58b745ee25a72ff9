package config

import (
	"fmt"
	"regexp"
	"strings"
)

// The YAML library's error messages rarely tell a user what to change. This file looks at the broken line itself, and
// names the common mistakes. The file could not be parsed, so everything here works on its plain text.

// reportSyntaxError reports syntaxErr at the given line. If it recognizes a common mistake there, it describes that
// instead.
func (r *syntaxErrorRecoverer) reportSyntaxError(line int, syntaxErr *syntaxError) {
	text := r.line(line)
	body := strings.TrimLeft(text, " ")
	pos := sourcePosition{
		src:    r.original,
		line:   line,
		col:    len(text) - len(body) + 1,
		length: len(strings.TrimRight(body, " \t")),
		secret: r.original.isInEnvBlock(line),
	}

	if syntaxErr.anchor != "" {
		r.reportUndefinedAnchor(pos, syntaxErr.anchor)
		return
	}

	if colonLine := r.findMissingSpaceAfterColon(line); colonLine > 0 {
		pos.line = colonLine
		pos.col = 1
		pos.length = len(r.line(colonLine))
		r.reportError(pos, "", "add a space after it", "this is not YAML: the colon after a key needs a space after it")
		return
	}

	message, hint := diagnoseLine(body)
	if message == "" {
		message = syntaxErr.message
		hint = "check indentation, quotes and brackets here and above"
	}
	r.reportError(pos, "", hint, "this is not YAML: %s", message)
}

// reportUndefinedAnchor reports an error for an alias (*name) that has no anchor (&name) above it.
func (r *syntaxErrorRecoverer) reportUndefinedAnchor(pos sourcePosition, anchor string) {
	if _, wasDefined := r.anchors[anchor]; wasDefined {
		return // the anchor is in an entry that was blanked, and that entry's error has already been reported
	}
	if pos.secret {
		// Don't show the name, which may be a password that begins with *.
		r.reportError(pos, "", "quote the value",
			"a value that begins with * is a YAML alias, and no such anchor is defined above")
		return
	}
	r.reportError(pos, "", "an anchor works only in its own file, below the line that has &"+anchor,
		"the anchor %s is not defined above this line", anchor)
}

// reportError counts and reports an error. path is the dotted path of the faulty key, or "" if it is unknown.
func (r *syntaxErrorRecoverer) reportError(pos sourcePosition, path, hint, format string, args ...any) {
	r.errorCount++
	r.rep.errorf(pos, path, hint, format, args...)
}

// missingSpacePattern matches a key whose colon is not followed by a space.
var missingSpacePattern = regexp.MustCompile(`^ *(?:- +)?([\w-]+):[^\s/\\]`)

// findMissingSpaceAfterColon looks for a mistake such as "user:root", where a known key has no space after its colon.
// It returns the number of the line with the mistake, or 0 if there is none near the given line.
func (r *syntaxErrorRecoverer) findMissingSpaceAfterColon(line int) int {
	// Check the line above too, because the parser may report the error one line late.
	for _, n := range []int{line, line - 1} {
		found := missingSpacePattern.FindStringSubmatch(r.line(n))
		if found == nil {
			continue
		}
		if key := found[1]; allKnownKeys()[key] {
			return n
		}
	}
	return 0
}

// diagnoseLine returns a message and a hint if a line has a common YAML mistake, and empty strings otherwise. body is
// the line without its leading spaces.
func diagnoseLine(body string) (message, hint string) {
	if strings.HasPrefix(body, "```") {
		return "``` is Markdown, probably pasted from a web page or chat", "remove the line"
	}
	if strings.HasPrefix(body, "\t") {
		return "a tab indents this line", "indent with spaces"
	}

	// The other mistakes are in the value after "key: ".
	_, val, _ := strings.Cut(body, ": ")
	val = strings.TrimLeft(val, " ")
	if val == "" {
		return "", ""
	}
	firstChar := rune(val[0])
	isUnquotedText := !strings.ContainsRune(`'"|>{[`, firstChar)
	switch {
	case strings.ContainsRune("@`%", firstChar):
		return fmt.Sprintf("a value can't begin with %s", val[:1]), "quote the value"
	case isUnquotedText && strings.Contains(val, ": "):
		return `": " inside a value that is not quoted`, "quote the whole value"
	case hasUnbalancedQuote(val):
		return "a quote is opened and not closed, or the other way round",
			"inside '…' write '' for a quote, inside \"…\" write \\\""
	}
	return "", ""
}

// hasUnbalancedQuote reports whether val begins with a quote character that occurs an odd number of times.
func hasUnbalancedQuote(val string) bool {
	isQuoted := len(val) > 1 && (val[0] == '"' || val[0] == '\'')
	return isQuoted && strings.Count(val, val[:1])%2 == 1
}

// guessKeyPath guesses the dotted path of the key on the given line, such as "backup.targets", without parsing the
// file. It assumes that the key belongs directly to the nearest top-level key above it.
func (s *sourceFile) guessKeyPath(line int, key string) string {
	for n := line; n > 0; n-- {
		// Skip empty lines, indented lines, comments and list items.
		text := s.lines[n-1]
		if text == "" || strings.ContainsRune(" \t#-", rune(text[0])) {
			continue
		}

		topLevelKey, _, hasKey := strings.Cut(text, ":")
		if !hasKey || n == line {
			return key
		}
		return joinPath(strings.Trim(topLevelKey, `'" `), key)
	}
	return key
}

// isInEnvBlock reports whether a line is inside a job's "env" mapping, and so may contain a secret.
func (s *sourceFile) isInEnvBlock(line int) bool {
	if strings.Contains(s.line(line), "env:") {
		return true // as in "env: {PASSWORD: …}"
	}

	// Walk up through the enclosing keys. Each is the nearest line that is indented less than the previous one.
	childIndent := len(s.line(line)) + 1 // more than the first line can be indented
	for n := line; n > 0 && childIndent > 0; n-- {
		body := strings.TrimLeft(s.line(n), " \t")
		indent := len(s.line(n)) - len(body)
		if body == "" || indent >= childIndent {
			continue
		}
		if strings.HasPrefix(body, "env:") {
			return true
		}
		childIndent = indent
	}
	return false
}
