package config

import (
	"cmp"
	"fmt"
	"iter"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/internal/suggest"
	"github.com/syscollective/saltpeter/internal/units"
)

// reader takes the known keys out of a mapping, one by one, and reports what is wrong with their values. What nobody asked for
// is unknown. An empty value (`key:`) counts as absent.
type reader struct {
	*report
	m    *value
	path string
	used map[string]bool
	// secret says that a password may have got among the values: what is told names the key only.
	secret bool
}

func newReader(rep *report, m *value, path string) *reader {
	return &reader{report: rep, m: m, path: path, used: make(map[string]bool, len(m.fields))}
}

func (r *reader) inner(key string) string { return join(r.path, key) }

// within gives a reader for a mapping that is the value of a key, and knows these keys.
func (r *reader) within(f field, keys []string) *reader {
	path := r.inner(f.name)
	return newReader(r.report, r.tidy(f.val, path, setOf(keys)), path)
}

// unknownOf refuses every key that nobody asked for; what names the mapping.
func (r *reader) unknownOf(what string, keys []string) {
	r.unknown(func(f field) {
		r.errorf(f.key.at(), r.inner(f.name), unknownHint(f.name, keys), "%s is not a key of %s", f.name, what)
	})
}

// get gives a key's field and marks it as known.
func (r *reader) get(key string) (field, bool) {
	r.used[key] = true
	f, ok := r.m.field(key)
	return f, ok && f.val.kind != kindNull
}

// required are the keys whose absence is an error of its own.
var required = setOf(append([]string{"schedule", "command", "targets"}, requiredFields...))

// emptied warns of known keys without a value: what counts in their place may not be what was meant.
func (r *reader) emptied() {
	for _, f := range r.m.fields {
		if f.val.kind != kindNull || !r.used[f.name] || required[f.name] {
			continue
		}
		hint := "leave it out, or write a value"
		if f.val.text != "" {
			hint += ": '" + f.val.text + "' in quotes is the text"
		}
		r.warn(f, hint, "is empty, and is treated as not set")
	}
}

// fail reports an error at a key's value.
func (r *reader) fail(f field, hint, format string, args ...any) {
	r.errorf(r.at(f), r.inner(f.name), hint, format, args...)
}

// at gives the place of a value, without its line where a password may stand in it.
func (r *reader) at(f field) place {
	if r.secret {
		return f.at().hidden()
	}
	return f.at()
}

func (r *reader) warn(f field, hint, format string, args ...any) {
	r.warnf(r.at(f), r.inner(f.name), hint, format, args...)
}

// python tells what the Python program did otherwise with a value.
func (r *reader) python(f field, hint, format string, args ...any) {
	r.pythonf(f.at(), r.inner(f.name), hint, format, args...)
}

// unknown calls report for every key that nobody asked for.
func (r *reader) unknown(report func(f field)) {
	for _, f := range r.m.fields {
		if !r.used[f.name] {
			report(f)
		}
	}
}

// text gives a text as it stands in the file, whatever type YAML takes it for.
func (r *reader) text(key, fallback string) string {
	f, ok := r.get(key)
	if !ok {
		return fallback
	}
	if f.val.kind == kindList || f.val.kind == kindMap {
		r.fail(f, "write a single string", "is %s, expected a string", f.val.kind)
		return fallback
	}
	if strings.ContainsRune(f.val.text, 0) {
		r.fail(f, "leave it out", "contains a NUL character")
		return fallback
	}
	r.asWritten(f)
	return r.pasted(f, f.val.text)
}

// asWritten tells of a text that the Python program took for a number or a boolean, and passed on in another form.
func (r *reader) asWritten(f field) {
	if r.secret {
		return // and it is new
	}
	if was, _ := f.val.asText(); was != f.val.text {
		r.python(f, fmt.Sprintf("quote it: '%s'", f.val.text), "is %s, as written (the Python program got %s from YAML)", f.val.text, was)
	}
}

// surprise warns of a number that YAML 1.1 reads otherwise than it looks, where a number is meant.
func (r *reader) surprise(f field) {
	if form := f.val.odd(); form != "" {
		s, _ := f.val.asText()
		r.warn(f, fmt.Sprintf("write %s: %s, or '%s' in quotes for the text", f.key.text, s, f.val.text),
			"%s is %s to YAML (%s), as it was to the Python program", f.val.text, s, form)
	}
}

// odd gives the form of an unquoted number that people may read otherwise.
func (v *value) odd() string {
	if v.quoted || (v.kind != kindInt && v.kind != kindFloat) {
		return ""
	}
	return odd(v.text)
}

// flag gives a boolean; 0 and 1 count as such.
func (r *reader) flag(key string, fallback bool) bool {
	f, ok := r.get(key)
	if !ok {
		return fallback
	}
	switch s, _ := f.val.asText(); {
	case f.val.kind == kindBool:
		return f.val.yes
	case f.val.kind == kindInt && (s == "0" || s == "1"):
		return s == "1"
	case f.val.kind == kindText:
		if meant := resolve(unwrapped(strings.TrimSpace(f.val.text))); meant.kind == kindBool { // in quotes
			return meant.yes
		}
	}
	r.fail(f, "write true or false", "is %s, expected true or false", f.val.described())
	return fallback
}

// described names a value in a message: its text, or its kind.
func (v *value) described() string {
	if v.kind == kindList || v.kind == kindMap || v.kind == kindNull {
		return v.kind.String()
	}
	if len(v.text) > 40 {
		return "a string"
	}
	return fmt.Sprintf("%q", v.text)
}

// number gives a whole number from low to high.
func (r *reader) number(key string, fallback, low, high int) int {
	f, ok := r.get(key)
	if !ok {
		return fallback
	}
	if n, ok := f.val.asInt(); ok && n >= int64(low) && n <= int64(high) {
		r.surprise(f)
		return int(n)
	}
	r.fail(f, fmt.Sprintf("allowed: %d to %d", low, high), "is %s, expected a whole number from %d to %d", f.val.described(), low, high)
	return fallback
}

// asInt gives a whole number, also one in quotes.
func (v *value) asInt() (int64, bool) {
	if v.kind == kindInt && v.num.IsInt64() {
		return v.num.Int64(), true
	}
	n, err := strconv.ParseInt(v.text, 10, 64)
	return n, v.kind == kindText && err == nil && v.text[0] != '+'
}

// duration gives a duration from low to high.
func (r *reader) duration(key string, fallback, low, high time.Duration) time.Duration {
	f, ok := r.get(key)
	if !ok {
		return fallback
	}
	s, _ := f.val.asText()
	if f.val.kind == kindBool || f.val.kind == kindList || f.val.kind == kindMap || f.val.kind == kindDate {
		r.fail(f, units.DurationHint, "is %s, expected a duration", f.val.described())
		return fallback
	}
	r.surprise(f)
	if strings.EqualFold(s, "none") { // a text to YAML
		s = "0"
	}
	switch d, err := units.ParseDuration(s); {
	case err != nil:
		r.fail(f, units.DurationHint, "%v", err)
	case d < low || d > high:
		r.fail(f, fmt.Sprintf("allowed: %s to %s", units.ShowDuration(low), units.ShowDuration(high)), "%s is out of range", s)
	default:
		return d
	}
	return fallback
}

// size gives a number of bytes from low to high.
func (r *reader) size(key string, fallback, low, high int64) int64 {
	f, ok := r.get(key)
	if !ok {
		return fallback
	}
	s, _ := f.val.asText()
	if f.val.kind != kindInt && f.val.kind != kindText && f.val.kind != kindFloat {
		r.fail(f, units.SizeHint, "is %s, expected a size", f.val.described())
		return fallback
	}
	r.surprise(f)
	switch n, err := units.ParseSize(s); {
	case err != nil:
		r.fail(f, units.SizeHint, "%v", err)
	case n < low || n > high:
		r.fail(f, fmt.Sprintf("allowed: %s to %s", units.ShowSize(low), units.ShowSize(high)), "%s is out of range", s)
	default:
		return n
	}
	return fallback
}

// choice gives one of some words; the first is the default.
func (r *reader) choice(key string, words ...string) string {
	s := r.text(key, words[0])
	if slices.Contains(words, s) {
		return s
	}
	f, _ := r.get(key)
	hint := "allowed: " + strings.Join(words, ", ")
	if near := suggest.Question(s, words); near != "" {
		hint = near + " " + hint
	}
	r.fail(f, hint, "%s is not known here", cmp.Or(f.val.described(), s))
	return words[0]
}

// maxItem bounds one text of a list, in bytes.
const maxItem = 32 << 10

// texts gives a list of non-empty texts; a single one counts as a list of one where oneOK.
func (r *reader) texts(key string, oneOK bool) (out []string) {
	for _, text := range r.textItems(key, oneOK) {
		out = append(out, text)
	}
	return out
}

// textItems is like texts, and yields each text with its place in the list.
func (r *reader) textItems(key string, oneOK bool) iter.Seq2[field, string] {
	return func(yield func(field, string) bool) {
		f, ok := r.get(key)
		if !ok {
			return
		}
		items := f.val.list
		if f.val.kind != kindList {
			if !oneOK || f.val.kind == kindMap {
				r.fail(f, fmt.Sprintf("write %s: [a, b]", key), "is %s, expected a list", f.val.described())
				return
			}
			items = []*value{f.val}
		}
		seen := make(map[string]bool, len(items))
		for i, v := range items {
			item := field{fmt.Sprintf("%s[%d]", key, i), f.key, v}
			if !r.checkItem(item, seen) {
				continue
			}
			text := r.pasted(item, v.text)
			if f.val.kind != kindList {
				item = f
			}
			if !yield(item, text) {
				return
			}
		}
	}
}

// checkItem reports whether an item of a list is a valid text that is not in seen, and then adds it to seen.
func (r *reader) checkItem(e field, seen map[string]bool) bool {
	v, s := e.val, e.val.text
	_, scalar := v.asText()
	switch {
	case v.kind == kindNull && s != "":
		r.fail(e, fmt.Sprintf("write '%s' in quotes, or leave it out", s),
			"%s looks like text, but YAML reads it as empty", s)
	case !scalar || strings.TrimSpace(s) == "":
		r.fail(e, "write a string", "is %s, expected a string", v.described())
	case strings.ContainsFunc(s, isControl):
		r.fail(e, "leave it out", "contains a control character")
	case len(s) > maxItem:
		r.fail(e, "shorten it", "has %d bytes (at most %d)", len(s), maxItem)
	case seen[s]:
		r.warn(e, "leave one out", "%s appears twice", s)
	default:
		seen[s] = true
		r.asWritten(e)
		return true
	}
	return false
}

func isControl(c rune) bool { return c < 0x20 || (c >= 0x7f && c < 0xa0) }
