package config

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"
)

// The YAML library stops at a file's first syntax error, and often blames the wrong line. To report every error where
// it is, this file splits the text into top-level entries (such as one job each) and parses them separately. A broken
// entry is repaired if possible, and otherwise replaced with blank lines. The rest of the file can then be read as
// usual.
//
// A range (from, to) is a pair of zero-based indexes, as in lines[from:to]. Line numbers count from 1, so that range
// holds the lines numbered from+1 through to.

const (
	// maxSyntaxErrors is the maximum number of syntax errors reported for one file.
	maxSyntaxErrors = 1000
	// maxReparseBytes limits the search for syntax errors in one file. The search parses parts of the file repeatedly,
	// and may parse at most the file's size plus this many bytes.
	maxReparseBytes = 8 << 20
)

// syntaxErrorRecoverer reports the YAML syntax errors of a file. It repairs or blanks the broken lines, so that the
// rest of the file can be read.
type syntaxErrorRecoverer struct {
	*sourceFile             // the working copy; lines are blanked, never removed
	original    *sourceFile // the unchanged file, which problems refer to
	rep         *diagnosticReport
	budget      int             // number of bytes that may still be parsed
	errorCount  int             // number of syntax errors reported so far
	anchors     map[string]bool // the YAML anchors (&name) seen so far; false if their entry was blanked
	entryKind   yaml.Kind       // whether the file is a mapping or a list; 0 until that is known
}

// recoverAllEntries repairs or blanks each top-level entry that has a syntax error. After too many errors, it blanks
// the rest of the file.
func (r *syntaxErrorRecoverer) recoverAllEntries() {
	starts := r.topLevelEntryStartLines()
	for i, from := range starts {
		to := len(r.lines)
		if i+1 < len(starts) {
			to = starts[i+1]
		}
		if r.errorCount >= maxSyntaxErrors {
			const firstColumn, wholeLine, noKeyPath = 1, "", ""
			pos := r.original.locateScalar(from+1, firstColumn, wholeLine)
			r.rep.errorf(pos, noKeyPath, "fix the errors above first",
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
		if i == 0 || text == "" {
			continue
		}
		// Indented lines, comments and closing brackets belong to the entry above.
		continuesEntry := strings.ContainsRune(" \t#]}", rune(text[0]))
		if !continuesEntry {
			starts = append(starts, i)
		}
	}
	return starts
}

// recoverEntry repairs the syntax errors of the top-level entry in lines[from:to]. If it can't, it reports the error
// and blanks those lines.
func (r *syntaxErrorRecoverer) recoverEntry(from, to int) {
	root, errorLine, syntaxErr := r.parseWithRepairs(from, to)

	// An entry can be valid alone but not fit the file, such as a stray word between two jobs. The first mapping or
	// list decides which kind of node all entries must be.
	if syntaxErr == nil && root != nil {
		if r.entryKind == 0 && root.Kind != yaml.ScalarNode {
			r.entryKind = root.Kind
		}
		if root.Kind != r.entryKind {
			errorLine = from + 1
			syntaxErr = &syntaxError{message: "expected a key with a colon here"}
		}
	}

	// Record the entry's anchors, because later entries may use them.
	isValid := syntaxErr == nil
	for _, found := range anchorPattern.FindAllStringSubmatch(r.joinLines(from, to), -1) {
		name := found[1]
		r.anchors[name] = isValid
	}

	if !isValid {
		r.reportSyntaxError(errorLine, syntaxErr)
		clear(r.lines[from:to])
	}
}

// parseWithRepairs parses r.lines[from:to]. After a syntax error, it repairs one line and tries again. Each repair
// function reports the problem that it fixes, if necessary.
//
// If no repair helps, or r.budget is used up, parseWithRepairs returns the remaining error and its line number.
func (r *syntaxErrorRecoverer) parseWithRepairs(from, to int) (root *yaml.Node, errorLine int, syntaxErr *syntaxError) {
	for {
		root, syntaxErr = r.parseLines(from, to)
		if syntaxErr == nil {
			return root, 0, nil
		}
		errorLine = r.findErrorLine(from, to, syntaxErr)
		if r.budget <= 0 {
			return nil, errorLine, syntaxErr
		}
		repaired := r.quoteAsteriskValue(errorLine) ||
			r.repairTabInBlockScalar(errorLine) ||
			r.tryNormalizeWhitespace(from, to, errorLine)
		if !repaired {
			return nil, errorLine, syntaxErr
		}
	}
}

// syntaxError holds the details of an error message from the YAML library.
type syntaxError struct {
	line    int    // the line in the file according to the library, or 0 if unknown
	message string // without the "yaml:" prefix and the line number
	anchor  string // the undefined anchor, if that is the error
}

var (
	// yamlErrorPattern matches an error message from the YAML library. Group 1 is the line number. Group 2 is the
	// anchor's name if the error is about an unknown anchor. For any other error, group 3 is the message.
	yamlErrorPattern = regexp.MustCompile(`^yaml: (?:line (\d+): )?(?:unknown anchor '(.*)' referenced|(.*))`)
	// anchorPattern matches the definition of a YAML anchor, such as &defaults, and captures its name.
	anchorPattern = regexp.MustCompile(`&([\w.-]+)`)
	// aliasUsePattern matches a reference to a YAML anchor, such as *defaults, and captures its name.
	aliasUsePattern = regexp.MustCompile(`(?:^|[\s\[{,])\*([\w.-]+)`)
)

// parseLines parses lines[from:to] as a YAML document of its own. The lines may use anchors from earlier entries.
func (r *syntaxErrorRecoverer) parseLines(from, to int) (*yaml.Node, *syntaxError) {
	text := r.joinLines(from, to)
	r.budget -= len(text)

	lineOffset := from // converts a line number in text to one in the file
	if stubs := r.anchorStubLine(text); stubs != "" {
		text = stubs + "\n" + text
		lineOffset-- // the stub line is not in the file
	}

	root, _, err := parseYAML(text)
	if err == nil {
		return root, nil
	}

	// The library has no typed errors, so take the details from its message.
	found := yamlErrorPattern.FindStringSubmatch(err.Error())
	if found == nil {
		return nil, &syntaxError{message: err.Error()}
	}
	lineNumber, anchor, message := found[1], found[2], found[3]
	syntaxErr := &syntaxError{anchor: anchor, message: message}
	if n, err := strconv.Atoi(lineNumber); err == nil {
		// Keep the line number within the lines that were parsed.
		firstLine, lastLine := from+1, to
		syntaxErr.line = min(max(lineOffset+n, firstLine), lastLine)
	}
	return nil, syntaxErr
}

// anchorStubLine returns a line of YAML that defines dummy anchors, such as "? [&defaults 0]". The dummies stand in for
// the anchors of earlier entries, so that the given text can be parsed on its own. The result is "" if the text uses no
// such anchors.
func (r *syntaxErrorRecoverer) anchorStubLine(text string) string {
	var stubs []string
	for _, use := range aliasUsePattern.FindAllStringSubmatch(text, -1) {
		if name := use[1]; r.anchors[name] {
			stubs = append(stubs, "&"+name+" 0")
		}
	}
	if len(stubs) == 0 {
		return ""
	}

	// The line must fit the text that follows it: "?" starts a key of a mapping, and "-" starts an item of a list.
	indicator := "?"
	if strings.HasPrefix(text, "-") {
		indicator = "-"
	}
	return fmt.Sprintf("%s [%s]", indicator, strings.Join(stubs, ", "))
}

// findErrorLine returns the one-based number of the line that causes syntaxErr in lines[from:to]. The YAML library's
// own line number is unreliable: it often points at the start of the enclosing mapping.
func (r *syntaxErrorRecoverer) findErrorLine(from, to int, syntaxErr *syntaxError) int {
	// For an unquoted *, the library's line number is right.
	if syntaxErr.line > 0 {
		if _, found := findUnquotedAsterisk(r.line(syntaxErr.line)); found {
			return syntaxErr.line
		}
	}

	// For an undefined anchor, find the first line that uses it.
	if syntaxErr.anchor != "" {
		for i := from; i < to; i++ {
			for _, use := range aliasUsePattern.FindAllStringSubmatch(r.lines[i], -1) {
				if name := use[1]; name == syntaxErr.anchor {
					return i + 1
				}
			}
		}
	}

	// Drop lines from the end until the rest parses. The line dropped last has the error.
	for lastKeptLine := to - 1; lastKeptLine > from && r.budget > 0; lastKeptLine-- {
		if _, prefixErr := r.parseLines(from, lastKeptLine); prefixErr == nil {
			return lastKeptLine + 1
		}
	}

	// The search failed or used up its budget, so fall back to the library's line number.
	return max(syntaxErr.line, from+1)
}
