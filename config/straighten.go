package config

import (
	"regexp"
	"strings"
)

// oddBlank are the characters that look like a blank, or like nothing, and are none to YAML.
const oddBlank = `[\x{A0}\x{202F}\x{2007}\x{3000}\x{2002}\x{2003}\x{2009}\x{200A}\x{200B}\x{200C}\x{2060}\x{FEFF}]`

var (
	oddIndent = regexp.MustCompile(`^ *(?:- *)*` + oddBlank + `[ ` + oddBlank[1:] + `*`)
	oddColon  = regexp.MustCompile(`^( *(?:- +)*)("[^"]*"|'[^']*'|[^\s'":#\x{FF1A}]+)` + oddBlank + `*(?::` + oddBlank + `|\x{FF1A}|` + oddBlank + `:)[ ` + oddBlank[1:] + `*`)
)

// straightened gives a line with ordinary blanks where YAML needs them: before it begins, and around the colon of its key.
func straightened(line string) string {
	if lead := oddIndent.FindString(line); lead != "" {
		line = typed(lead) + line[len(lead):]
	}
	if at := oddColon.FindStringSubmatchIndex(line); at != nil {
		line = line[:at[5]] + ": " + line[at[1]:]
	}
	return line
}

// straighten replaces the characters that only look like blanks in the lines of a file where that is certain: where a line begins with one, or
// its key is one that is known here. The rest is tried where a file is no YAML.
func (s *source) straighten(original *source, rep *report) {
	for i, l := range s.lines {
		if strings.Trim(s.ends[i], "\r\n") != "" {
			rep.warnf(place{src: original, line: i + 1, col: len(l) + 1}, "", "retype the two lines as one", "this line ends with an invisible line separator")
		}
		at, found := findLookalike(l)
		if at < 0 || !found.isBlank() && found.plain != "" && found.plain != ":" {
			continue
		}
		better := straightened(l)
		if better == l {
			continue
		}
		key, _, _ := strings.Cut(strings.TrimLeft(better, " -"), ":")
		if known := canonical(key); at == 0 || l[0] != ' ' || allKeys()[known] {
			s.replace(i, better, original, rep)
		}
	}
}

// replace puts another text in the place of a line, and says so.
func (s *source) replace(i int, better string, original *source, rep *report) {
	at, found := findLookalike(original.lines[i])
	p := place{src: original, line: i + 1, col: at + 1, length: len(original.lines[i][at:]) - len(strings.TrimLeftFunc(original.lines[i][at:], isLookalike))}
	rep.warnf(p, "", "retype it", "there is %s where YAML needs an ordinary character: it is read as one (the Python program dropped this whole file)", found.name)
	s.lines[i] = better
}

func isLookalike(c rune) bool { _, ok := lookalikes[c]; return ok }

// straightenAbove tries to mend a syntax error by straightening the nearest such line, at it or above. What doesn't help is left as it was.
func (m *mender) straightenAbove(from, to, line int) bool {
	if m.plain {
		return false
	}
	for i := line - 1; i >= from && m.budget > 0; i-- {
		was := m.lines[i]
		better := straightened(was)
		if better == was {
			continue
		}
		m.lines[i] = better
		if _, bad := m.read(from, to); bad == nil || m.failing(from, to, bad) > line {
			m.replace(i, better, m.original, m.rep)
			return true
		}
		m.lines[i] = was
	}
	return false
}
