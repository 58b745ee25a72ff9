package config

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"
)

const (
	// maxSyntaxErrors is the maximum number of syntax errors reported for one file.
	maxSyntaxErrors = 1000
	// maxReparseBytes is the maximum number of bytes that are parsed again to locate the syntax errors of one file.
	maxReparseBytes = 8 << 20
)

// syntaxErrorRecoverer reports the YAML syntax errors of a file, and repairs or removes the broken lines so that the
// rest can be read. It parses each top-level entry separately, so that an error such as an unclosed quote is reported
// near its cause.
type syntaxErrorRecoverer struct {
	*sourceFile // the working copy; lines are blanked, never removed
	original    *sourceFile
	rep         *problemReport
	budget      int             // number of bytes that may still be parsed
	errorCount  int             // number of syntax errors reported so far
	anchors     map[string]bool // the anchors seen so far; false if the defining entry was removed
	entryKind   yaml.Kind       // the node kind that all top-level entries must have
}

func (r *syntaxErrorRecoverer) recoverAllEntries() {
	starts := r.topLevelEntryStartLines()
	for i, from := range starts {
		to := len(r.lines)
		if i+1 < len(starts) {
			to = starts[i+1]
		}
		if r.errorCount >= maxSyntaxErrors {
			r.rep.errorf(r.original.locateScalar(from+1, 1, ""), "", "fix the errors above first",
				"the rest of the file is not read: it may have more mistakes")
			clear(r.lines[from:])
			return
		}
		r.recoverEntry(from, to)
	}
}

// topLevelEntryStartLines returns the zero-based indexes of the lines that begin a top-level entry. The first line is
// always included.
func (r *syntaxErrorRecoverer) topLevelEntryStartLines() []int {
	starts := []int{0}
	for i, text := range r.lines {
		if i > 0 && text != "" && !strings.ContainsRune(" \t#]}", rune(text[0])) {
			starts = append(starts, i)
		}
	}
	return starts
}

// recoverEntry repairs the syntax errors of the top-level entry in lines[from:to]. If it can't, it reports the error
// and blanks those lines.
func (r *syntaxErrorRecoverer) recoverEntry(from, to int) {
	root, syntaxErr := r.parseLines(from, to)
	line := from + 1
	for syntaxErr != nil {
		line = r.findErrorLine(from, to, syntaxErr)
		if r.budget <= 0 {
			break
		}
		repaired := r.quoteAsteriskValue(line) || r.repairTabInBlockScalar(line) ||
			r.tryNormalizeWhitespace(from, to, line)
		if !repaired {
			break
		}
		root, syntaxErr = r.parseLines(from, to)
	}
	if syntaxErr == nil && root != nil {
		if r.entryKind == 0 && root.Kind != yaml.ScalarNode {
			r.entryKind = root.Kind
		}
		if root.Kind != r.entryKind {
			line = from + 1
			syntaxErr = &syntaxError{message: "expected a key with a colon here"}
		}
	}
	for _, found := range anchorPattern.FindAllStringSubmatch(r.joinLines(from, to), -1) {
		r.anchors[found[1]] = syntaxErr == nil
	}
	if syntaxErr != nil {
		r.reportSyntaxError(line, syntaxErr)
		clear(r.lines[from:to])
	}
}

// syntaxError is an error from the YAML library, parsed from its message because the library has no typed errors.
type syntaxError struct {
	line    int    // the line in the file according to the library, or 0 if unknown
	message string // without the "yaml:" prefix and the line number
	anchor  string // the undefined anchor, if that is the error
}

var (
	yamlErrorPattern = regexp.MustCompile(`^yaml: (?:line (\d+): )?(?:unknown anchor '(.*)' referenced|(.*))`)
	anchorPattern    = regexp.MustCompile(`&([\w.-]+)`)
	aliasUsePattern  = regexp.MustCompile(`(?:^|[\s\[{,])\*([\w.-]+)`)
)

// parseLines parses lines[from:to] as a YAML document of its own. If those lines use anchors defined earlier in the
// file, it prepends dummy definitions for them.
func (r *syntaxErrorRecoverer) parseLines(from, to int) (*yaml.Node, *syntaxError) {
	text := r.joinLines(from, to)
	lineOffset := from
	r.budget -= len(text)
	var anchorStubs []string
	for _, use := range aliasUsePattern.FindAllStringSubmatch(text, -1) {
		if r.anchors[use[1]] {
			anchorStubs = append(anchorStubs, "&"+use[1]+" 0")
		}
	}
	if len(anchorStubs) > 0 {
		indicator := "?"
		if strings.HasPrefix(text, "-") {
			indicator = "-"
		}
		text = fmt.Sprintf("%s [%s]\n%s", indicator, strings.Join(anchorStubs, ", "), text)
		lineOffset = from - 1
	}
	root, _, err := parseYAML(text)
	if err == nil {
		return root, nil
	}
	found := yamlErrorPattern.FindStringSubmatch(err.Error())
	if found == nil {
		return nil, &syntaxError{message: err.Error()}
	}
	syntaxErr := &syntaxError{anchor: found[2], message: found[3]}
	if n, err := strconv.Atoi(found[1]); err == nil {
		syntaxErr.line = min(max(lineOffset+n, from+1), to)
	}
	return nil, syntaxErr
}

// findErrorLine returns the one-based number of the line that causes syntaxErr in lines[from:to]. The YAML library's
// own line number is unreliable: it often points at the start of the enclosing mapping.
func (r *syntaxErrorRecoverer) findErrorLine(from, to int, syntaxErr *syntaxError) int {
	// For an unquoted *, the library's line number is right.
	if syntaxErr.line > 0 && findUnquotedAsterisk(r.line(syntaxErr.line)) != nil {
		return syntaxErr.line
	}
	for i := from; i < to && syntaxErr.anchor != ""; i++ {
		for _, use := range aliasUsePattern.FindAllStringSubmatch(r.lines[i], -1) {
			if use[1] == syntaxErr.anchor {
				return i + 1
			}
		}
	}
	// Drop lines from the end until the rest parses. The line dropped last has the error.
	for n := to - 1; n > from && r.budget > 0; n-- {
		if _, prefixErr := r.parseLines(from, n); prefixErr == nil {
			return n + 1
		}
	}
	// The search failed or used up its budget, so fall back to the library's line number.
	return max(syntaxErr.line, from+1)
}

// starValuePattern matches a line whose mapping value or list item begins with *, which YAML reads as an alias.
// aliasPattern matches a well-formed alias.
var (
	starValuePattern = regexp.MustCompile(
		`^(\s*(?:- +)*(?:([^\s#'"&*!{}\[\],:][^\s:]*) *:\s+)?)(\*(?:[^\s#]|\S#|[ \t]+[^\s#])*)(\s*(?:#.*)?)$`)
	aliasPattern = regexp.MustCompile(`^\*[A-Za-z_.][\w.-]*$`)
)

// findUnquotedAsterisk detects a YAML line such as "targets: *.example.com", where YAML mistakes the * for an alias. It
// returns the submatch indexes of starValuePattern, or nil if the line has no such mistake. A well-formed alias such as
// *name is accepted, even if its anchor is undefined.
func findUnquotedAsterisk(text string) []int {
	loc := starValuePattern.FindStringSubmatchIndex(text)
	if loc == nil || aliasPattern.MatchString(text[loc[6]:loc[7]]) || strings.Contains(text[loc[6]:loc[7]]+" ", ": ") {
		return nil
	}
	return loc
}

// quoteAsteriskValue repairs a value that begins with an unquoted *. It reports an error, and quotes the value so that
// parsing can continue. It returns true if it changed the line.
func (r *syntaxErrorRecoverer) quoteAsteriskValue(line int) bool {
	text := r.line(line)
	loc := findUnquotedAsterisk(text)
	if loc == nil {
		return r.quoteInlineAsteriskValues(line)
	}
	key, star := "", text[loc[6]:loc[7]]
	if loc[4] >= 0 {
		key = text[loc[4]:loc[5]]
	}
	quoted := "'" + strings.ReplaceAll(star, "'", "''") + "'"
	hint := "write " + quoted
	pos := sourcePosition{
		src: r.original, line: line, col: loc[6] + 1, length: len(star), secret: r.original.isInEnvBlock(line),
	}
	switch {
	case pos.secret:
		hint = "quote the value"
	case key != "":
		hint = "write " + key + ": " + quoted
	}
	r.reportError(pos, r.guessKeyPath(line, key), hint,
		"unquoted * starts a YAML alias (the Python program dropped this whole file)")
	r.lines[line-1] = text[:loc[6]] + quoted + text[loc[7]:]
	return true
}

// inlineStarPattern matches a value that begins with an unquoted * inside {…} or […], along with its key, if any.
var inlineStarPattern = regexp.MustCompile(`((?:[{,]\s*([\w-]+) *: +|[\[,] *))(\*[^,\]}]*)`)

// quoteInlineAsteriskValues reports and quotes the values inside {…} or […] that begin with an unquoted *. It returns
// true if it changed the line.
func (r *syntaxErrorRecoverer) quoteInlineAsteriskValues(line int) bool {
	text := r.line(line)
	from := 0
	changed := false
	var b strings.Builder
	for _, loc := range inlineStarPattern.FindAllStringSubmatchIndex(text, -1) {
		star := strings.TrimRight(text[loc[6]:loc[7]], " \t")
		if aliasPattern.MatchString(star) {
			continue
		}
		key := ""
		quoted := "'" + strings.ReplaceAll(star, "'", "''") + "'"
		if loc[4] >= 0 {
			key = text[loc[4]:loc[5]]
		}
		pos := sourcePosition{
			src: r.original, line: line, col: loc[6] + 1, length: len(star), secret: r.original.isInEnvBlock(line),
		}
		hint := "quote the value"
		if !pos.secret {
			hint = "write " + quoted
		}
		path := r.guessKeyPath(line, key)
		if top, _, ok := strings.Cut(text, ":"); ok && text[0] != ' ' {
			path = joinPath(top, key)
		}
		r.reportError(pos, path, hint, "unquoted * starts a YAML alias (the Python program dropped this whole file)")
		b.WriteString(text[from:loc[6]] + quoted)
		from, changed = loc[6]+len(star), true
	}
	if changed {
		r.lines[line-1] = b.String() + text[from:]
	}
	return changed
}

// blockHeaderPattern matches the header line of a block scalar. Its groups are the indentation, the optional key, the |
// or > indicator, and the rest of the line.
var blockHeaderPattern = regexp.MustCompile(`^( *(?:- +)*)([^ ].*: +)?([|>])([+-]?\s*(?:#.*)?)$`)

// repairTabInBlockScalar repairs a YAML block scalar whose text begins with a tab, which the library mistakes for
// indentation. It adds an explicit indentation indicator to the block's header, as in |2, and reports whether it did.
func (s *sourceFile) repairTabInBlockScalar(line int) bool {
	text := strings.TrimLeft(s.line(line), " ")
	headerLine := line - 1
	for headerLine > 0 && strings.TrimSpace(s.line(headerLine)) == "" {
		headerLine--
	}
	m := blockHeaderPattern.FindStringSubmatch(s.line(headerLine))
	if !strings.HasPrefix(text, "\t") || m == nil {
		return false
	}
	parentIndent := len(m[1])
	if m[2] == "" {
		parentIndent = strings.LastIndex(m[1], "-")
	}
	indent := len(s.line(line)) - len(text) - parentIndent
	if indent < 1 || indent > 9 {
		return false
	}
	s.lines[headerLine-1] = fmt.Sprintf("%s%s%s%d%s", m[1], m[2], m[3], indent, m[4])
	return true
}

// guessKeyPath guesses the dotted path of a key, such as "backup.targets", from the nearest top-level key above its
// line.
func (s *sourceFile) guessKeyPath(line int, key string) string {
	for i := line - 1; i >= 0; i-- {
		text := s.lines[i]
		if text == "" || strings.ContainsRune(" \t#-", rune(text[0])) {
			continue
		}
		if name, _, ok := strings.Cut(text, ":"); ok && i != line-1 {
			return joinPath(strings.Trim(name, `'" `), key)
		}
		break
	}
	return key
}

// isInEnvBlock reports whether a line is inside a job's "env" mapping, and so may contain a secret.
func (s *sourceFile) isInEnvBlock(line int) bool {
	depth := len(s.line(line)) + 1
	for i := line; i > 0; i-- {
		body := strings.TrimLeft(s.line(i), " \t")
		indent := len(s.line(i)) - len(body)
		if body == "" || (indent >= depth && i != line) {
			continue
		}
		depth = indent
		hasInlineEnv := i == line && strings.Contains(body, "env:")
		if strings.HasPrefix(body, "env:") || hasInlineEnv {
			return true
		}
		if indent == 0 {
			return false
		}
	}
	return false
}

// reportSyntaxError reports the syntax error on a line with a user-friendly message.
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
		// If the anchor was defined in a removed entry, that entry's error has already been reported.
		if _, wasDefined := r.anchors[syntaxErr.anchor]; !wasDefined {
			if pos.secret {
				r.reportError(pos, "", "quote the value",
					"a value that begins with * is a YAML alias, and no such anchor is defined above")
				return
			}
			r.reportError(pos, "", "an anchor works only in its own file, below the line that has &"+syntaxErr.anchor,
				"the anchor %s is not defined above this line", syntaxErr.anchor)
		}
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

// missingSpacePattern matches a key whose colon is not followed by a space.
var missingSpacePattern = regexp.MustCompile(`^ *(?:- +)?([\w-]+):[^\s/\\]`)

// findMissingSpaceAfterColon looks for a known key that has no space after its colon, and returns that key's line
// number, or 0. It checks the given line and the one above, because the parser may report the error one line late.
func (r *syntaxErrorRecoverer) findMissingSpaceAfterColon(line int) int {
	for _, n := range []int{line, line - 1} {
		if found := missingSpacePattern.FindStringSubmatch(r.line(n)); found != nil && allKnownKeys()[found[1]] {
			return n
		}
	}
	return 0
}

func (r *syntaxErrorRecoverer) reportError(pos sourcePosition, path, hint, format string, args ...any) {
	r.errorCount++
	r.rep.errorf(pos, path, hint, format, args...)
}

// diagnoseLine returns a message and a hint if the line shows a common syntax mistake, and empty strings otherwise.
func diagnoseLine(body string) (message, hint string) {
	if strings.HasPrefix(body, "```") {
		return "``` is Markdown, probably pasted from a web page or chat", "remove the line"
	}
	_, val, ok := strings.Cut(body, ": ")
	val = strings.TrimLeft(val, " ")
	switch {
	case strings.HasPrefix(body, "\t"):
		return "a tab indents this line", "indent with spaces"
	case ok && val != "" && strings.ContainsRune("@`%", rune(val[0])):
		return fmt.Sprintf("a value can't begin with %s", val[:1]), "quote the value"
	case ok && val != "" && !strings.ContainsRune(`'"|>{[`, rune(val[0])) && strings.Contains(val, ": "):
		return `": " inside a value that is not quoted`, "quote the whole value"
	case ok && hasUnbalancedQuote(val):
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
