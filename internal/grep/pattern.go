// Package grep searches command output for matching lines. It ignores escape sequences, such as colors.
//
// [Pattern] is a compiled search, and [ScanRequest] describes one pass over stored output. [FindLine] searches one
// machine's output. The package opens no files and starts no goroutines.
package grep

import (
	"bytes"
	"errors"
	"fmt"
	"regexp"
	"regexp/syntax"
	"strings"
	"unicode/utf8"

	"github.com/syscollective/saltpeter/internal/plain"
)

// MaxPatternBytes is the maximum length of a search pattern, in bytes.
//
// The output store searches a very long line in overlapping pieces. This limit must be smaller than the overlap, so
// that a literal match always fits within one piece.
const MaxPatternBytes = 1000

// Pattern is a compiled search that matches lines. It is safe for concurrent use.
type Pattern struct {
	// needles holds literal strings, at least one of which occurs in every matching line. It is empty if no such
	// strings are known.
	needles []needle
	// re is nil if the pattern is a plain literal, for which finding needles[0] is enough.
	re *regexp.Regexp
}

// Compile returns a Pattern that searches for a literal text, or for a regular expression in RE2 syntax.
func Compile(text string, isRegexp, ignoreCase bool) (*Pattern, error) {
	switch {
	case text == "":
		return nil, errors.New("the search text is empty")
	case len(text) > MaxPatternBytes:
		return nil, fmt.Errorf("the search text has %d bytes, and the limit is %d", len(text), MaxPatternBytes)
	case !utf8.ValidString(text):
		return nil, errors.New("the search text is not valid UTF-8")
	case strings.Contains(text, "\n"):
		return nil, errors.New("the search text contains a line break, but output is searched line by line")
	}

	// Parse the expression to find its needles, and compile it for matching.
	expr := text
	flags := syntax.Perl
	flagPrefix := ""
	if !isRegexp {
		expr = regexp.QuoteMeta(text)
	}
	if ignoreCase {
		flags |= syntax.FoldCase
		flagPrefix = "(?i)"
	}
	tree, err := syntax.Parse(expr, flags) // fails only with a *syntax.Error
	if syntaxErr, ok := errors.AsType[*syntax.Error](err); ok {
		return nil, fmt.Errorf("the regular expression is not valid: %s: %q", syntaxErr.Code, syntaxErr.Expr)
	}
	p := &Pattern{}
	if p.re, err = regexp.Compile(flagPrefix + expr); err != nil {
		return nil, fmt.Errorf("the regular expression is not valid: %w", err)
	}

	p.needles = requiredNeedles(tree)
	isOneLiteral := tree.Op == syntax.OpLiteral && len(p.needles) == 1
	if isOneLiteral && p.needles[0].exact { // the needle matches the whole literal, and nothing else
		p.re = nil
	}
	return p, nil
}

// May is a quick check of a block of lines. It returns false only if none of the lines can match the pattern. It is
// much faster than calling Match on each line.
func (p *Pattern) May(lines []byte) bool {
	if len(p.needles) == 0 {
		return true // there is no quick way to rule out a match
	}
	lines = withoutEscapes(lines)
	for i := range p.needles {
		if p.needles[i].index(lines) >= 0 {
			return true
		}
	}
	return false
}

// Match reports whether line matches. It ignores a trailing carriage return.
func (p *Pattern) Match(line []byte) bool {
	line = bytes.TrimSuffix(withoutEscapes(line), []byte{'\r'})
	return p.May(line) && (p.re == nil || p.re.Match(line))
}

// Excerpt returns the part of a matching line to show to the user, without escape sequences or control characters. A
// long line is cut to about maxBytes around the match.
func (p *Pattern) Excerpt(line []byte, maxBytes int) string {
	line = bytes.TrimSuffix(withoutEscapes(line), []byte{'\r'})
	if bytes.IndexByte(line, '\r') >= 0 {
		line = p.matchingProgressUpdate(line)
	}
	if len(line) <= maxBytes {
		return plain.SingleLine(string(line), maxBytes)
	}

	// If the match is far into the line, start shortly before the match, at a character boundary.
	start := 0
	ellipsis := ""
	if matchAt := p.matchOffset(line); matchAt > maxBytes/2 {
		start = matchAt - maxBytes/4
		ellipsis = "…"
		for start < matchAt && !utf8.RuneStart(line[start]) {
			start++
		}
	}

	// Take more than maxBytes, because SingleLine removes control characters before it cuts the text.
	end := min(start+2*maxBytes, len(line))
	return ellipsis + plain.SingleLine(string(line[start:end]), maxBytes)
}

// matchingProgressUpdate returns the progress bar update that contains the match. A progress bar prints many updates on
// one line, separated by carriage returns.
func (p *Pattern) matchingProgressUpdate(line []byte) []byte {
	matchAt := p.matchOffset(line)
	searchFrom := min(matchAt+1, len(line)) // the match itself may begin with a carriage return
	if i := bytes.IndexByte(line[searchFrom:], '\r'); i >= 0 {
		line = line[:searchFrom+i]
	}
	start := bytes.LastIndexByte(line[:matchAt], '\r') + 1
	return line[start:]
}

// matchOffset returns the offset of the first match in line, or 0 if there is none.
func (p *Pattern) matchOffset(line []byte) int {
	if p.re == nil {
		return max(p.needles[0].index(line), 0)
	}
	if matchAt := p.re.FindIndex(line); matchAt != nil {
		return matchAt[0]
	}
	return 0
}

// withoutEscapes returns text without its escape sequences. It copies text only if there are any.
func withoutEscapes(text []byte) []byte {
	if bytes.IndexByte(text, '\x1b') < 0 {
		return text
	}
	var scanner plain.EscapeScanner
	return scanner.AppendWithoutEscapes(make([]byte, 0, len(text)), text)
}
