// Package grep searches command output for matching lines. It ignores escape sequences, such as colors.
//
// [Pattern] is a compiled search, and [ScanRequest] describes one pass over stored output. [FindLine] searches one
// machine's output. The package opens no files and starts no goroutines.
package grep

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"regexp"
	"regexp/syntax"
	"strings"
	"sync"
	"unicode/utf8"

	"github.com/syscollective/saltpeter/internal/text/plain"
)

// MaxPatternBytes is the maximum length of a search pattern, in bytes.
//
// The output store searches a very long line in overlapping pieces. This limit must be smaller than the overlap, so
// that a literal match always fits within one piece.
const MaxPatternBytes = 1000

// Pattern is a compiled search that matches lines. It is safe for concurrent use while ShouldContinue is nil.
type Pattern struct {
	// ShouldContinue is called every few milliseconds of matching, also within a line. Once it returns false, nothing
	// matches.
	ShouldContinue func() bool

	// needles holds literal strings, at least one of which occurs in every matching line. It is empty if no such
	// strings are known.
	needles []needle
	// isNeedle is true if the pattern is a plain literal, for which finding needles[0] is enough.
	isNeedle bool
	re       func() *regexp.Regexp

	size      int // roughly the steps that re may need for each byte
	steps     int // since the last pause
	isStopped bool
}

const (
	// stepsPerPause takes up to about 10 ms.
	stepsPerPause = 1_000_000
	// maxMarkedSize is the size of the largest expression whose matches FindAll looks for.
	maxMarkedSize = 1000
)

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
	flagPrefix := ""
	if !isRegexp {
		expr = regexp.QuoteMeta(text)
	}
	if ignoreCase {
		flagPrefix = "(?i)"
	}
	tree, err := syntax.Parse(flagPrefix+expr, syntax.Perl) // as package regexp does; fails only with a *syntax.Error
	if syntaxErr, ok := errors.AsType[*syntax.Error](err); ok {
		part := strings.TrimPrefix(syntaxErr.Expr, flagPrefix)
		return nil, fmt.Errorf("the regular expression is not valid: %s: %q", syntaxErr.Code, part)
	}
	// A large expression takes long to compile, so that waits until the search has its turn.
	p := &Pattern{size: estimateSize(tree)}
	p.re = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(flagPrefix + expr) })

	p.needles = requiredNeedles(tree)
	p.isNeedle = tree.Op == syntax.OpLiteral && len(p.needles) == 1 && p.needles[0].exact
	return p, nil
}

func estimateSize(tree *syntax.Regexp) int {
	size := 1
	if tree.Op == syntax.OpLiteral {
		size = len(tree.Rune)
	}
	for _, sub := range tree.Sub {
		size += estimateSize(sub)
	}
	return size * max(tree.Min, tree.Max, 1)
}

// spend counts steps of work, pauses if that is due, and reports whether the search goes on.
func (p *Pattern) spend(steps int) bool {
	if p.ShouldContinue == nil {
		return true
	}
	p.steps += steps
	if p.steps >= stepsPerPause && !p.isStopped {
		p.steps = 0
		p.isStopped = !p.ShouldContinue()
	}
	return !p.isStopped
}

// pausingReader passes a line to an expression that needs too long for it to go without a pause.
type pausingReader struct {
	line    *bytes.Reader
	pattern *Pattern
}

func (r pausingReader) ReadRune() (char rune, size int, err error) {
	if !r.pattern.spend(r.pattern.size) {
		return 0, 0, io.EOF
	}
	return r.line.ReadRune()
}

func (p *Pattern) matchRegexp(line []byte) bool {
	if steps := len(line) * p.size; steps < stepsPerPause {
		return p.spend(steps) && p.re().Match(line)
	}
	return p.re().MatchReader(pausingReader{bytes.NewReader(line), p}) && !p.isStopped
}

// MayMatch is a quick check of a block of lines. It returns false only if none of the lines can match the pattern. It
// is much faster than calling Match on each line.
func (p *Pattern) MayMatch(lines []byte) bool {
	if !p.spend(len(lines)) {
		return false
	}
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
	return p.MayMatch(line) && (p.isNeedle || p.matchRegexp(line))
}

// FindAll returns the positions of up to limit matches in an excerpt, or none if the expression is too large for that.
func (p *Pattern) FindAll(excerpt string, limit int) [][]int {
	if p.size > maxMarkedSize {
		return nil
	}
	return p.re().FindAllStringIndex(excerpt, limit)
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
	if p.isNeedle {
		return max(p.needles[0].index(line), 0)
	}
	if matchAt := p.re().FindReaderIndex(pausingReader{bytes.NewReader(line), p}); matchAt != nil {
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
