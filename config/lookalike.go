package config

import (
	"fmt"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

// lookalikes are the characters that web pages, chats and word processors put in the place of those that people typed, with what was meant.
// YAML, shells and Salt take them as any other letter.
var lookalikes = map[rune]lookalike{
	'\u00A0': {"a no-break space", " "}, '\u202F': {"a narrow no-break space", " "}, '\u2007': {"a figure space", " "}, '\u3000': {"a wide space", " "},
	'\u2002': {"a wide space", " "}, '\u2003': {"a wide space", " "}, '\u2009': {"a thin space", " "}, '\u200A': {"a thin space", " "},
	'\u200B': {"a zero-width space", ""}, '\u200C': {"a zero-width character", ""}, '\u2060': {"a zero-width character", ""},
	'\uFEFF': {"a byte-order mark", ""}, '\u00AD': {"a soft hyphen", ""}, '\u200E': {"a text direction mark", ""}, '\u200F': {"a text direction mark", ""},
	'\u2018': {"a curly quote", "'"}, '\u2019': {"a curly quote", "'"}, '\u201A': {"a curly quote", "'"}, '\u201B': {"a curly quote", "'"},
	'\u201C': {"a curly quote", `"`}, '\u201D': {"a curly quote", `"`}, '\u201E': {"a curly quote", `"`}, '\u00AB': {"a curly quote", `"`}, '\u00BB': {"a curly quote", `"`},
	'\u2010': {"a typographic hyphen", "-"}, '\u2011': {"a typographic hyphen", "-"}, '\u2013': {"a dash", "-"}, '\u2014': {"a dash", "--"}, '\u2212': {"a minus sign", "-"},
	'\uFF1A': {"a full-width colon", ":"}, '\uFF0A': {"a full-width star", "*"}, '\uFF0C': {"a full-width comma", ","}, '\uFFFD': {"a character that was lost when the file was converted", ""},
}

type lookalike struct{ name, plain string }

func (l lookalike) isQuote() bool { return l.plain == "'" || l.plain == `"` }
func (l lookalike) isBlank() bool { return l.plain == " " }

// findLookalike gives the first of them in a text: its offset, and -1 where there is none.
func findLookalike(text string) (at int, found lookalike) {
	for i, c := range text {
		if c >= utf8.RuneSelf {
			if l, ok := lookalikes[c]; ok {
				return i, l
			}
		}
	}
	return -1, lookalike{}
}

// typed gives a text with the characters that were meant.
func typed(text string) string {
	if at, _ := findLookalike(text); at < 0 {
		return text
	}
	var b strings.Builder
	for _, c := range text {
		if l, ok := lookalikes[c]; ok {
			b.WriteString(l.plain)
		} else {
			b.WriteRune(c)
		}
	}
	return b.String()
}

// unwrapped takes off what stands around a text and can't be part of it: curly quotes, and characters that nobody sees.
func unwrapped(text string) string {
	text = strings.TrimFunc(text, func(c rune) bool {
		l, ok := lookalikes[c]
		return ok && (l.plain == "" && c != utf8.RuneError || l.isBlank())
	})
	first, n := utf8.DecodeRuneInString(text)
	last, m := utf8.DecodeLastRuneInString(text)
	if len(text) < n+m || !lookalikes[first].isQuote() || !lookalikes[last].isQuote() {
		return text
	}
	if inner := text[n : len(text)-m]; !strings.ContainsFunc(inner, func(c rune) bool { return lookalikes[c].isQuote() }) {
		return inner
	}
	return text
}

// unquotedLookalike finds the first of them that stands outside of a shell command's quotes: inside they may well be meant.
func unquotedLookalike(command string) (at int, found lookalike) {
	quote := rune(0)
	for i, c := range command {
		switch l, ok := lookalikes[c]; {
		case quote != 0:
			if c == quote {
				quote = 0
			}
		case c == '\'' || c == '"':
			quote = c
		case ok:
			return i, l
		}
	}
	return -1, lookalike{}
}

// pasted gives a text without what an editor or a web page put around it, and names what is left of such characters.
func (r *reader) pasted(f field, text string) string {
	if f.val.src == nil || f.val.src.plain || r.secret {
		return text
	}
	at, found := findLookalike(text)
	if at < 0 {
		return text
	}
	if clean := unwrapped(text); clean != text && !f.val.quoted {
		r.warn(f, fmt.Sprintf("write '%s'", strings.ReplaceAll(clean, "'", "''")), "%s is not part of the value, and is ignored", found.name)
		text = clean
		if at, found = findLookalike(text); at < 0 {
			return text
		}
	}
	r.warnf(f.inside(at), r.inner(f.name), "retype it", "contains %s: is that intended?", found.name)
	return text
}

// noMapping says why a value is no mapping where one is wanted.
func noMapping(f field) string {
	if f.val.kind == kindText && !f.val.quoted && straightened(f.val.text) != f.val.text {
		_, found := findLookalike(f.val.text)
		return fmt.Sprintf("has %s next to a colon, where YAML needs an ordinary character", found.name)
	}
	return fmt.Sprintf("is %s, expected a mapping", f.val.kind)
}

// inside gives the place of a character in a scalar's text, or that of the text where it is written in another way.
func (f field) inside(at int) place {
	p := f.at()
	if p.hit && at < p.length {
		_, n := utf8.DecodeRuneInString(f.val.text[at:])
		p.col, p.length = p.col+at, n
	}
	return p
}

// canonical gives the form in which keys are known: target_type for Target-Type.
func canonical(name string) string {
	name = strings.ToLower(strings.Trim(typed(name), " \t'\""))
	return strings.Map(func(c rune) rune {
		if c == '-' || unicode.IsSpace(c) {
			return '_'
		}
		return c
	}, name)
}

// tidy gives a mapping in which known keys have their usual form. What another key stands beside already is left alone, and reported as unknown.
func (r *report) tidy(m *value, path string, known map[string]bool) *value {
	out := m
	for i, f := range m.fields {
		if known[f.name] {
			continue
		}
		name := canonical(f.name)
		if !known[name] {
			continue
		}
		if _, taken := out.field(name); taken {
			continue
		}
		if out == m {
			copied := *m
			copied.fields = slices.Clone(m.fields)
			out = &copied
		}
		r.warnf(f.key.at(), join(path, name), "write "+name, "%s is read as %s", printable(f.name), name)
		out.fields[i].name = name
	}
	return out
}
