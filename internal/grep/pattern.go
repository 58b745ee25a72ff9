// Package grep finds lines in the output of commands, and says which lines are the same message. It is pure.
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

// MaxPattern is the longest text that can be searched for, in bytes. The parts of a very long line overlap by more.
const MaxPattern = 1000

// Pattern matches lines. It is safe for concurrent use.
type Pattern struct {
	needles []needle       // every matching line contains one of them; empty if no such text is known
	re      *regexp.Regexp // nil if the only needle decides
}

// Compile prepares a search for a text, or for a regular expression in the syntax of RE2.
func Compile(text string, isRegexp, ignoreCase bool) (*Pattern, error) {
	switch {
	case text == "":
		return nil, errors.New("the search text is empty")
	case len(text) > MaxPattern:
		return nil, fmt.Errorf("the search text has %d bytes, and the limit is %d", len(text), MaxPattern)
	case !utf8.ValidString(text):
		return nil, errors.New("the search text is not valid UTF-8")
	case strings.Contains(text, "\n"):
		return nil, errors.New("the search text contains a line break, but output is searched line by line")
	}
	expr, flags, prefix := text, syntax.Perl, ""
	if !isRegexp {
		expr = regexp.QuoteMeta(text)
	}
	if ignoreCase {
		flags, prefix = flags|syntax.FoldCase, "(?i)"
	}
	tree, err := syntax.Parse(expr, flags)
	if bad, ok := errors.AsType[*syntax.Error](err); ok {
		return nil, fmt.Errorf("the regular expression is not valid: %s: %q", bad.Code, bad.Expr)
	}
	p := &Pattern{}
	if p.re, err = regexp.Compile(prefix + expr); err != nil {
		return nil, fmt.Errorf("the regular expression is not valid: %w", err)
	}
	p.needles = required(tree)
	if tree.Op == syntax.OpLiteral && len(p.needles) == 1 && p.needles[0].exact {
		p.re = nil
	}
	return p, nil
}

// May reports whether any of some lines may match. It is much faster than Match on each.
func (p *Pattern) May(lines []byte) bool {
	for i := range p.needles {
		if p.needles[i].index(lines) >= 0 {
			return true
		}
	}
	return len(p.needles) == 0
}

// Match reports whether a line matches. A carriage return at its end is ignored.
func (p *Pattern) Match(line []byte) bool {
	line = bytes.TrimSuffix(line, []byte{'\r'})
	return p.May(line) && (p.re == nil || p.re.Match(line))
}

// start gives the offset of the first match in a line, 0 if there is none.
func (p *Pattern) start(line []byte) int {
	if p.re == nil {
		return max(p.needles[0].index(line), 0)
	}
	if at := p.re.FindIndex(line); at != nil {
		return at[0]
	}
	return 0
}

// Excerpt gives the part of a matching line that people should see: of a progress bar the state that matched, of a long line about so many
// bytes around the match. It has no escape sequences and no control characters.
func (p *Pattern) Excerpt(line []byte, most int) string {
	line = bytes.TrimSuffix(line, []byte{'\r'})
	if bytes.IndexByte(line, '\r') >= 0 {
		at := p.start(line)
		if end := bytes.IndexByte(line[min(at+1, len(line)):], '\r'); end >= 0 {
			line = line[:at+1+end]
		}
		line = line[bytes.LastIndexByte(line[:at], '\r')+1:]
	}
	if len(line) <= most {
		return plain.Line(string(line), most)
	}
	line = []byte(plain.WithoutEscapes(string(line)))
	from, cut := 0, ""
	if at := p.start(line); len(line) > most && at > most/2 {
		from, cut = at-most/4, "…"
		for from < at && !utf8.RuneStart(line[from]) {
			from++
		}
	}
	return cut + plain.Line(string(line[from:min(from+2*most, len(line))]), most)
}
