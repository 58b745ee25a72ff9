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

// mapReader reads typed values from the keys of a YAML mapping and reports invalid ones. It records which keys were
// looked up, so that the others can be reported as unknown. A key with an empty value (`key:`) counts as absent.
//
// The read methods return their fallback argument if the key is absent or its value is invalid.
type mapReader struct {
	*problemReport
	mapping *yamlValue
	path    string
	used    map[string]bool
	// secret is true if the values may contain a password. Problems then name only the key, and omit the source line.
	secret bool
}

func newMapReader(rep *problemReport, mapping *yamlValue, path string) *mapReader {
	return &mapReader{
		problemReport: rep, mapping: mapping, path: path, used: make(map[string]bool, len(mapping.fields)),
	}
}

func (r *mapReader) keyPath(key string) string { return joinPath(r.path, key) }

// nestedMapReader returns a reader for the nested mapping in f. Keys that are variant spellings of validKeys, such as
// Target-Type, are read as the canonical key.
func (r *mapReader) nestedMapReader(f yamlField, validKeys []string) *mapReader {
	path := r.keyPath(f.name)
	return newMapReader(r.problemReport, r.normalizeKeySpelling(f.val, path, setOf(validKeys)), path)
}

// rejectUnknownKeys reports an error for every key that no read method has looked up. Each error refers to the mapping
// as mappingName, and suggests one of validKeys.
func (r *mapReader) rejectUnknownKeys(mappingName string, validKeys []string) {
	r.forEachUnknownKey(func(f yamlField) {
		r.errorf(f.key.pos(), r.keyPath(f.name), unknownKeyHint(f.name, validKeys), "%s is not a key of %s",
			f.name, mappingName)
	})
}

// lookUpKey returns the field for key, and records the lookup so that the key is not reported as unknown. The boolean
// is false if the key is absent or its value is empty.
func (r *mapReader) lookUpKey(key string) (yamlField, bool) {
	r.used[key] = true
	f, ok := r.mapping.field(key)
	return f, ok && f.val.kind != kindNull
}

// requiredKeys holds the keys that a job must have. warnEmptyKeys skips them, because they get their own error when
// they are missing.
var requiredKeys = setOf(append([]string{"schedule", "command", "targets"}, requiredScheduleFields...))

// warnEmptyKeys warns about known keys that have no value, because the default may not be what the user intended.
func (r *mapReader) warnEmptyKeys() {
	for _, f := range r.mapping.fields {
		if f.val.kind != kindNull || !r.used[f.name] || requiredKeys[f.name] {
			continue
		}
		hint := "leave it out, or write a value"
		if f.val.text != "" {
			hint += ": '" + f.val.text + "' in quotes is the text"
		}
		r.warn(f, hint, "is empty, and is treated as not set")
	}
}

// reportError reports an error at the value of f.
func (r *mapReader) reportError(f yamlField, hint, format string, args ...any) {
	r.errorf(r.valuePos(f), r.keyPath(f.name), hint, format, args...)
}

// valuePos returns the position of the value of f. The position is redacted if the mapping may contain a password.
func (r *mapReader) valuePos(f yamlField) sourcePosition {
	if r.secret {
		return f.pos().redacted()
	}
	return f.pos()
}

func (r *mapReader) warn(f yamlField, hint, format string, args ...any) {
	r.warnf(r.valuePos(f), r.keyPath(f.name), hint, format, args...)
}

// noteLegacyDifference adds a note that the Python Saltpeter handled the value of f differently.
func (r *mapReader) noteLegacyDifference(f yamlField, hint, format string, args ...any) {
	r.noteLegacyDifferencef(f.pos(), r.keyPath(f.name), hint, format, args...)
}

// forEachUnknownKey calls fn for every key that no read method has looked up.
func (r *mapReader) forEachUnknownKey(fn func(f yamlField)) {
	for _, f := range r.mapping.fields {
		if !r.used[f.name] {
			fn(f)
		}
	}
}

// readString returns a scalar's text as written in the file, even if YAML reads it as another type.
func (r *mapReader) readString(key, fallback string) string {
	f, ok := r.lookUpKey(key)
	if !ok {
		return fallback
	}
	if f.val.kind == kindList || f.val.kind == kindMap {
		r.reportError(f, "write a single string", "is %s, expected a string", f.val.kind)
		return fallback
	}
	if strings.ContainsRune(f.val.text, 0) {
		r.reportError(f, "leave it out", "contains a NUL character")
		return fallback
	}
	r.noteLegacyTypeCoercion(f)
	return r.cleanPastedText(f, f.val.text)
}

// noteLegacyTypeCoercion adds a note if the Python Saltpeter would have altered the field's text by parsing it as a
// number or boolean. For example, it turned 3.10 into 3.1.
func (r *mapReader) noteLegacyTypeCoercion(f yamlField) {
	if r.secret {
		// Keys with secrets did not exist in the Python Saltpeter, and the note would show the value.
		return
	}
	if pythonText, _ := f.val.pythonStr(); pythonText != f.val.text {
		r.noteLegacyDifference(f, fmt.Sprintf("quote it: '%s'", f.val.text),
			"is %s, as written (the Python program got %s from YAML)", f.val.text, pythonText)
	}
}

// warnIfNotDecimal warns if YAML 1.1 reads the number in f in a base other than 10, such as 010 (octal) or 1:30 (base
// 60).
func (r *mapReader) warnIfNotDecimal(f yamlField) {
	if base := f.val.nonDecimalBase(); base != "" {
		s, _ := f.val.pythonStr()
		r.warn(f, fmt.Sprintf("write %s: %s, or '%s' in quotes for the text", f.key.text, s, f.val.text),
			"%s is %s to YAML (%s), as it was to the Python program", f.val.text, s, base)
	}
}

// nonDecimalBase returns the name of the base, such as "octal", if v is an unquoted number that is not decimal.
// Otherwise it returns "".
func (v *yamlValue) nonDecimalBase() string {
	if v.quoted || (v.kind != kindInt && v.kind != kindFloat) {
		return ""
	}
	return nonDecimalBase(v.text)
}

// readBool returns a boolean value. It also accepts 0, 1 and quoted booleans.
func (r *mapReader) readBool(key string, fallback bool) bool {
	f, ok := r.lookUpKey(key)
	if !ok {
		return fallback
	}
	s, _ := f.val.pythonStr()
	switch {
	case f.val.kind == kindBool:
		return f.val.boolVal
	case f.val.kind == kindInt && (s == "0" || s == "1"):
		return s == "1"
	case f.val.kind == kindString:
		// Accept a quoted boolean.
		resolved := resolveScalar(trimUnicodeSpacesOrQuotes(strings.TrimSpace(f.val.text)))
		if resolved.kind == kindBool {
			return resolved.boolVal
		}
	}
	r.reportError(f, "write true or false", "is %s, expected true or false", f.val.describe())
	return fallback
}

// describe returns v's text in quotes, for use in a message. If v is long or has no text, it returns the kind of value
// instead, such as "a list".
func (v *yamlValue) describe() string {
	if v.kind == kindList || v.kind == kindMap || v.kind == kindNull {
		return v.kind.String()
	}
	if len(v.text) > 40 {
		return "a string"
	}
	return fmt.Sprintf("%q", v.text)
}

// readInt returns an integer between low and high, inclusive.
func (r *mapReader) readInt(key string, fallback, low, high int) int {
	f, ok := r.lookUpKey(key)
	if !ok {
		return fallback
	}
	if n, ok := f.val.asInt(); ok && n >= int64(low) && n <= int64(high) {
		r.warnIfNotDecimal(f)
		return int(n)
	}
	r.reportError(f, fmt.Sprintf("allowed: %d to %d", low, high), "is %s, expected a whole number from %d to %d",
		f.val.describe(), low, high)
	return fallback
}

// asInt returns v as an integer, and reports whether it is one. Quoted integers are accepted.
func (v *yamlValue) asInt() (int64, bool) {
	if v.kind == kindInt && v.intVal.IsInt64() {
		return v.intVal.Int64(), true
	}
	n, err := strconv.ParseInt(v.text, 10, 64)
	return n, v.kind == kindString && err == nil && v.text[0] != '+'
}

// readDuration returns a duration between low and high, inclusive.
func (r *mapReader) readDuration(key string, fallback, low, high time.Duration) time.Duration {
	f, ok := r.lookUpKey(key)
	if !ok {
		return fallback
	}
	s, _ := f.val.pythonStr()
	if f.val.kind == kindBool || f.val.kind == kindList || f.val.kind == kindMap || f.val.kind == kindDate {
		r.reportError(f, units.DurationHint, "is %s, expected a duration", f.val.describe())
		return fallback
	}
	r.warnIfNotDecimal(f)
	if strings.EqualFold(s, "none") { // YAML reads none as a string
		s = "0"
	}
	d, err := units.ParseDuration(s)
	switch {
	case err != nil:
		r.reportError(f, units.DurationHint, "%v", err)
	case d < low || d > high:
		r.reportError(f, fmt.Sprintf("allowed: %s to %s", units.FormatDuration(low), units.FormatDuration(high)),
			"%s is out of range", s)
	default:
		return d
	}
	return fallback
}

// readSize returns a size in bytes between low and high, inclusive.
func (r *mapReader) readSize(key string, fallback, low, high int64) int64 {
	f, ok := r.lookUpKey(key)
	if !ok {
		return fallback
	}
	s, _ := f.val.pythonStr()
	if f.val.kind != kindInt && f.val.kind != kindString && f.val.kind != kindFloat {
		r.reportError(f, units.SizeHint, "is %s, expected a size", f.val.describe())
		return fallback
	}
	r.warnIfNotDecimal(f)
	n, err := units.ParseSize(s)
	switch {
	case err != nil:
		r.reportError(f, units.SizeHint, "%v", err)
	case n < low || n > high:
		r.reportError(f, fmt.Sprintf("allowed: %s to %s", units.FormatSize(low), units.FormatSize(high)),
			"%s is out of range",
			s)
	default:
		return n
	}
	return fallback
}

// readChoice returns the value of key, which must be one of choices. The first choice is the default.
func (r *mapReader) readChoice(key string, choices ...string) string {
	s := r.readString(key, choices[0])
	if slices.Contains(choices, s) {
		return s
	}
	f, _ := r.lookUpKey(key)
	hint := "allowed: " + strings.Join(choices, ", ")
	if suggestion := suggest.DidYouMean(s, choices); suggestion != "" {
		hint = suggestion + " " + hint
	}
	r.reportError(f, hint, "%s is not a valid value", cmp.Or(f.val.describe(), s))
	return choices[0]
}

// maxItemSize is the maximum size of one string in a list, in bytes.
const maxItemSize = 32 << 10

// readStrings returns a list of non-empty strings. If allowScalar is true, a single string counts as a list of one.
func (r *mapReader) readStrings(key string, allowScalar bool) (out []string) {
	for _, text := range r.stringItems(key, allowScalar) {
		out = append(out, text)
	}
	return out
}

// stringItems yields the strings in a list, like readStrings. Each string comes with a field that gives its position in
// the file.
func (r *mapReader) stringItems(key string, allowScalar bool) iter.Seq2[yamlField, string] {
	return func(yield func(yamlField, string) bool) {
		f, ok := r.lookUpKey(key)
		if !ok {
			return
		}
		items := f.val.list
		if f.val.kind != kindList {
			if !allowScalar || f.val.kind == kindMap {
				r.reportError(f, fmt.Sprintf("write %s: [a, b]", key), "is %s, expected a list", f.val.describe())
				return
			}
			items = []*yamlValue{f.val}
		}
		seen := make(map[string]bool, len(items))
		for i, v := range items {
			item := yamlField{fmt.Sprintf("%s[%d]", key, i), f.key, v}
			if !r.checkStringItem(item, seen) {
				continue
			}
			text := r.cleanPastedText(item, v.text)
			if f.val.kind != kindList {
				item = f
			}
			if !yield(item, text) {
				return
			}
		}
	}
}

// checkStringItem reports whether a list item is a valid string and not a duplicate. It adds a good item to seenItems,
// and reports a problem for a bad one.
func (r *mapReader) checkStringItem(item yamlField, seenItems map[string]bool) bool {
	v, s := item.val, item.val.text
	_, isScalar := v.pythonStr()
	switch {
	case v.kind == kindNull && s != "":
		r.reportError(item, fmt.Sprintf("write '%s' in quotes, or leave it out", s),
			"%s looks like text, but YAML reads it as empty", s)
	case !isScalar || strings.TrimSpace(s) == "":
		r.reportError(item, "write a string", "is %s, expected a string", v.describe())
	case strings.ContainsFunc(s, isControlChar):
		r.reportError(item, "leave it out", "contains a control character")
	case len(s) > maxItemSize:
		r.reportError(item, "shorten it", "has %d bytes (at most %d)", len(s), maxItemSize)
	case seenItems[s]:
		r.warn(item, "leave one out", "%s appears twice", s)
	default:
		seenItems[s] = true
		r.noteLegacyTypeCoercion(item)
		return true
	}
	return false
}

func isControlChar(c rune) bool { return c < 0x20 || (c >= 0x7f && c < 0xa0) }
