package config

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"
)

const (
	// maxSlips bounds the syntax errors that are reported of one file.
	maxSlips = 1000
	// maxSearch bounds the bytes that are parsed again to find the lines of a file's syntax errors.
	maxSearch = 8 << 20
)

// mender reports the syntax errors of a file and takes out what is broken. It reads each top-level entry by itself: an open quote, for
// one, would have the parser stumble somewhere below.
type mender struct {
	*source  // what is left: lines are emptied, never removed
	original *source
	rep      *report
	budget   int             // bytes that may still be parsed
	slips    int             // that were reported
	anchors  map[string]bool // of the entries so far; false = of one that was taken out
	kind     yaml.Kind       // of the entries
}

func (m *mender) mend() {
	starts := m.entries()
	for i, from := range starts {
		to := len(m.lines)
		if i+1 < len(starts) {
			to = starts[i+1]
		}
		if m.slips >= maxSlips {
			m.rep.errorf(m.original.place(from+1, 1, ""), "", "fix the errors above first", "the rest of the file is not read: it may have more mistakes")
			clear(m.lines[from:])
			return
		}
		m.entry(from, to)
	}
}

// entries gives the indices of the lines that begin a top-level entry; the first line always does.
func (m *mender) entries() []int {
	starts := []int{0}
	for i, l := range m.lines {
		if i > 0 && l != "" && !strings.ContainsRune(" \t#]}", rune(l[0])) {
			starts = append(starts, i)
		}
	}
	return starts
}

// entry mends the lines of one entry, or reports what is wrong and takes them out.
func (m *mender) entry(from, to int) {
	root, bad := m.read(from, to)
	line := from + 1
	for bad != nil {
		if line = m.failing(from, to, bad); m.budget <= 0 || !m.quoteStar(line) && !m.countIndent(line) && !m.straightenAbove(from, to, line) {
			break
		}
		root, bad = m.read(from, to)
	}
	if bad == nil && root != nil {
		if m.kind == 0 && root.Kind != yaml.ScalarNode {
			m.kind = root.Kind
		}
		if root.Kind != m.kind {
			line, bad = from+1, &fault{text: "expected a key with a colon here"}
		}
	}
	for _, found := range anchorForm.FindAllStringSubmatch(m.text(from, to), -1) {
		m.anchors[found[1]] = bad == nil
	}
	if bad != nil {
		m.explain(line, bad)
		clear(m.lines[from:to])
	}
}

// fault is an error of the library, which has no types for them.
type fault struct {
	line   int    // of the file, as the library sees it; 0 = it doesn't say
	text   string // without prefix and line
	anchor string // that is not defined
}

var (
	faultForm  = regexp.MustCompile(`^yaml: (?:line (\d+): )?(?:unknown anchor '(.*)' referenced|(.*))`)
	anchorForm = regexp.MustCompile(`&([\w.-]+)`)
	aliasUse   = regexp.MustCompile(`(?:^|[\s\[{,])\*([\w.-]+)`)
)

// read parses some lines of an entry. The anchors of entries above that it uses are put before it, in a line of their own.
func (m *mender) read(from, to int) (*yaml.Node, *fault) {
	text, first := m.text(from, to), from
	m.budget -= len(text)
	var known []string
	for _, use := range aliasUse.FindAllStringSubmatch(text, -1) {
		if m.anchors[use[1]] {
			known = append(known, "&"+use[1]+" 0")
		}
	}
	if len(known) > 0 {
		mark := "?"
		if strings.HasPrefix(text, "-") {
			mark = "-"
		}
		text, first = fmt.Sprintf("%s [%s]\n%s", mark, strings.Join(known, ", "), text), from-1
	}
	root, _, err := readYAML(text)
	if err == nil {
		return root, nil
	}
	found := faultForm.FindStringSubmatch(err.Error())
	if found == nil {
		return nil, &fault{text: err.Error()}
	}
	bad := &fault{anchor: found[2], text: found[3]}
	if n, err := strconv.Atoi(found[1]); err == nil {
		bad.line = min(max(first+n, from+1), to)
	}
	return nil, bad
}

// failing gives the line at which an entry stops being YAML. The library's is right about stars; else it may be the beginning of the
// mapping around, and the last line up to which the entry can be read tells more. Where there is none, or the budget is used up, the
// library's has to do.
func (m *mender) failing(from, to int, bad *fault) int {
	if bad.line > 0 && findStar(m.line(bad.line)) != nil {
		return bad.line
	}
	for i := from; i < to && bad.anchor != ""; i++ {
		for _, use := range aliasUse.FindAllStringSubmatch(m.lines[i], -1) {
			if use[1] == bad.anchor {
				return i + 1
			}
		}
	}
	for n := to - 1; n > from && m.budget > 0; n-- {
		if _, worse := m.read(from, n); worse == nil {
			return n + 1
		}
	}
	return max(bad.line, from+1)
}

// starForm is a value, in a mapping or a list, that begins with a star: to YAML an alias.
var (
	starForm  = regexp.MustCompile(`^(\s*(?:- +)*(?:([^\s#'"&*!{}\[\],:][^\s:]*) *:\s+)?)(\*(?:[^\s#]|\S#|[ \t]+[^\s#])*)(\s*(?:#.*)?)$`)
	aliasForm = regexp.MustCompile(`^\*[A-Za-z_.][\w.-]*$`)
)

// findStar gives the places of key and star in a line whose value begins with an unquoted star, as starForm has them; nil if there is none.
// An alias is no such star, even if its anchor is missing.
func findStar(text string) []int {
	at := starForm.FindStringSubmatchIndex(text)
	if at == nil || aliasForm.MatchString(text[at[6]:at[7]]) || strings.Contains(text[at[6]:at[7]]+" ", ": ") {
		return nil
	}
	return at
}

// quoteStar reports an unquoted star and quotes it, so that the entry can be read on.
func (m *mender) quoteStar(line int) bool {
	text := m.line(line)
	at := findStar(text)
	if at == nil {
		return m.quoteInline(line)
	}
	key, star := "", text[at[6]:at[7]]
	if at[4] >= 0 {
		key = text[at[4]:at[5]]
	}
	example := "'" + strings.ReplaceAll(star, "'", "''") + "'"
	hint, p := "write "+example, place{src: m.original, line: line, col: at[6] + 1, length: len(star), secret: m.original.inVariables(line)}
	switch {
	case p.secret:
		hint = "quote the value"
	case key != "":
		hint = "write " + key + ": " + example
	}
	m.slip(p, m.pathOf(line, key), hint,
		"unquoted * starts a YAML alias (the Python program dropped this whole file)")
	m.lines[line-1] = text[:at[6]] + example + text[at[7]:]
	return true
}

// inlineStar is a value with an unquoted star inside {…} or […], with what stands before it: a key, or nothing in a list.
var inlineStar = regexp.MustCompile(`((?:[{,]\s*([\w-]+) *: +|[\[,] *))(\*[^,\]}]*)`)

// quoteInline is quoteStar for mappings and lists in one line.
func (m *mender) quoteInline(line int) bool {
	text, from, done := m.line(line), 0, false
	var b strings.Builder
	for _, at := range inlineStar.FindAllStringSubmatchIndex(text, -1) {
		star := strings.TrimRight(text[at[6]:at[7]], " \t")
		if aliasForm.MatchString(star) {
			continue
		}
		key, example := "", "'"+strings.ReplaceAll(star, "'", "''")+"'"
		if at[4] >= 0 {
			key = text[at[4]:at[5]]
		}
		p := place{src: m.original, line: line, col: at[6] + 1, length: len(star), secret: m.original.inVariables(line)}
		hint := "quote the value"
		if !p.secret {
			hint = "write " + example
		}
		path := m.pathOf(line, key)
		if top, _, ok := strings.Cut(text, ":"); ok && text[0] != ' ' {
			path = join(top, key)
		}
		m.slip(p, path, hint, "unquoted * starts a YAML alias (the Python program dropped this whole file)")
		b.WriteString(text[from:at[6]] + example)
		from, done = at[6]+len(star), true
	}
	if done {
		m.lines[line-1] = b.String() + text[from:]
	}
	return done
}

// blockForm is the line above a block of text, up to its key (if it has one), its bar, and the rest.
var blockForm = regexp.MustCompile(`^( *(?:- +)*)([^ ].*: +)?([|>])([+-]?\s*(?:#.*)?)$`)

// countIndent lets a block of text begin with a tab: the library takes that for indentation unless it is told where the text begins.
func (s *source) countIndent(line int) bool {
	text := strings.TrimLeft(s.line(line), " ")
	above := line - 1
	for above > 0 && strings.TrimSpace(s.line(above)) == "" {
		above--
	}
	m := blockForm.FindStringSubmatch(s.line(above))
	if !strings.HasPrefix(text, "\t") || m == nil {
		return false
	}
	parent := len(m[1])
	if m[2] == "" {
		parent = strings.LastIndex(m[1], "-")
	}
	indent := len(s.line(line)) - len(text) - parent
	if indent < 1 || indent > 9 {
		return false
	}
	s.lines[above-1] = fmt.Sprintf("%s%s%s%d%s", m[1], m[2], m[3], indent, m[4])
	return true
}

// pathOf guesses the path of a key in a block mapping from the top-level key above it.
func (s *source) pathOf(line int, key string) string {
	for i := line - 1; i >= 0; i-- {
		l := s.lines[i]
		if l == "" || strings.ContainsRune(" \t#-", rune(l[0])) {
			continue
		}
		if name, _, ok := strings.Cut(l, ":"); ok && i != line-1 {
			return join(strings.Trim(name, `'" `), key)
		}
		break
	}
	return key
}

// inVariables reports whether a line belongs to a job's env: what stands there may be a secret.
func (s *source) inVariables(line int) bool {
	depth := len(s.line(line)) + 1
	for i := line; i > 0; i-- {
		body := strings.TrimLeft(s.line(i), " \t")
		in := len(s.line(i)) - len(body)
		if body == "" || in >= depth && i != line {
			continue
		}
		if depth = in; strings.HasPrefix(body, "env:") || i == line && strings.Contains(body, "env:") {
			return true
		}
		if in == 0 {
			return false
		}
	}
	return false
}

// explain reports the syntax error of a line in words for people.
func (m *mender) explain(line int, bad *fault) {
	text := m.line(line)
	body := strings.TrimLeft(text, " ")
	p := place{src: m.original, line: line, col: len(text) - len(body) + 1, length: len(strings.TrimRight(body, " \t")), secret: m.original.inVariables(line)}
	if bad.anchor != "" {
		if _, broken := m.anchors[bad.anchor]; !broken { // else it stood in an entry that was taken out, and that has been reported
			if p.secret {
				m.slip(p, "", "quote the value", "a value that begins with * is a YAML alias, and no such anchor is defined above")
				return
			}
			m.slip(p, "", "an anchor works only in its own file, below the line that has &"+bad.anchor, "the anchor %s is not defined above this line", bad.anchor)
		}
		return
	}
	if above := m.tightColon(line); above > 0 {
		p.line, p.col, p.length = above, 1, len(m.line(above))
		m.slip(p, "", "add a space after it", "this is not YAML: the colon after a key needs a space after it")
		return
	}
	message, hint := diagnose(body)
	if message == "" {
		message, hint = bad.text, "check indentation, quotes and brackets here and above"
	}
	m.slip(p, "", hint, "this is not YAML: %s", message)
}

// tightForm is a key that is followed by its value without a blank.
var tightForm = regexp.MustCompile(`^ *(?:- +)?([\w-]+):[^\s/\\]`)

// tightColon looks for a known key without a blank after its colon, in a line or in the one above it: the parser stumbles below. It gives 0
// where there is none.
func (m *mender) tightColon(line int) int {
	for _, n := range []int{line, line - 1} {
		if found := tightForm.FindStringSubmatch(m.line(n)); found != nil && allKeys()[found[1]] {
			return n
		}
	}
	return 0
}

func (m *mender) slip(p place, path, hint, format string, args ...any) {
	m.slips++
	m.rep.errorf(p, path, hint, format, args...)
}

// diagnose knows the usual slips by the look of the line.
func diagnose(body string) (message, hint string) {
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
	case ok && len(val) > 1 && (val[0] == '"' || val[0] == '\'') && strings.Count(val, val[:1])%2 == 1:
		return "a quote is opened and not closed, or the other way round", "inside '…' write '' for a quote, inside \"…\" write \\\""
	}
	return "", ""
}
