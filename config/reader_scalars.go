package config

import (
	"cmp"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/internal/text/suggest"
	"github.com/syscollective/saltpeter/internal/text/units"
)

// The read methods in this file each return the value of one key. If the value is invalid, they report an error. If it
// is invalid or the key is absent, they return a fallback, so that the caller can go on and find further problems.
//
// The "Python Saltpeter" is this program's predecessor. Its files are still accepted, so numbers are read as it read
// them. yamlValue.pythonStr returns the text that it saw for a value, such as "8" for 010.

// readString returns the value of key exactly as it is written in the file, even if it looks like a number or a
// boolean.
func (r *mapReader) readString(key, fallback string) string {
	f, ok := r.lookUpKey(key)
	if !ok {
		return fallback
	}
	if f.val.isListOrMap() {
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

// readChoice returns the value of key, which must be one of choices. The first choice is the default.
func (r *mapReader) readChoice(key string, choices ...string) string {
	text := r.readString(key, choices[0])
	if slices.Contains(choices, text) {
		return text
	}

	f, _ := r.lookUpKey(key)
	hint := "allowed: " + strings.Join(choices, ", ")
	if suggestion := suggest.DidYouMean(text, choices); suggestion != "" {
		hint = suggestion + " " + hint
	}
	r.reportError(f, hint, "%s is not a valid value", cmp.Or(f.val.describe(), text))
	return choices[0]
}

// readRequiredMatchingString returns the string value of a required key. The value must match pattern.
func (r *mapReader) readRequiredMatchingString(key string, pattern *regexp.Regexp, hint string) string {
	r.requireKey(key, hint)
	return r.readOptionalMatchingString(key, pattern, hint)
}

// readOptionalMatchingString returns the string value of an optional key. The value must match pattern. It returns ""
// if the key is absent or invalid.
func (r *mapReader) readOptionalMatchingString(key string, pattern *regexp.Regexp, hint string) string {
	text := r.readString(key, "")
	if text != "" && !pattern.MatchString(text) {
		f, _ := r.lookUpKey(key)
		r.reportError(f, hint, "has an invalid format")
		return ""
	}
	return text
}

// readAbsolutePath returns the value of key, which must be an absolute file path. It returns "" if the key is absent or
// invalid.
func (r *mapReader) readAbsolutePath(key string) string {
	text := r.readString(key, "")
	if text != "" && !filepath.IsAbs(text) {
		f, _ := r.lookUpKey(key)
		r.reportError(f, "write the file's absolute path, the same on every node", "is not an absolute file path")
		return ""
	}
	return text
}

// readBool returns the value of key as a boolean. It also accepts 0, 1 and quoted booleans.
func (r *mapReader) readBool(key string, fallback bool) bool {
	f, ok := r.lookUpKey(key)
	if !ok {
		return fallback
	}
	text, _ := f.val.pythonStr()
	switch {
	case f.val.kind == kindBool:
		return f.val.boolVal
	case f.val.kind == kindInt && (text == "0" || text == "1"):
		return text == "1"
	case f.val.kind == kindString:
		// Accept a quoted boolean.
		resolved := resolveScalar(trimUnicodeSpacesOrQuotes(strings.TrimSpace(f.val.text)))
		if resolved.kind == kindBool {
			return resolved.boolVal
		}
	}
	r.reportWrongValue(f, "true or false", "write true or false")
	return fallback
}

// readInt returns the value of key, which must be an integer from low to high, inclusive.
func (r *mapReader) readInt(key string, fallback, low, high int) int {
	f, ok := r.lookUpKey(key)
	if !ok {
		return fallback
	}
	n, isInt := f.val.asInt()
	if isInt && n >= int64(low) && n <= int64(high) {
		r.warnIfNotDecimal(f)
		return int(n)
	}
	r.reportError(f, fmt.Sprintf("allowed: %d to %d", low, high), "is %s, expected a whole number from %d to %d",
		f.val.describe(), low, high)
	return fallback
}

// readDuration returns the value of key, which must be a duration from low to high, inclusive.
func (r *mapReader) readDuration(key string, fallback, low, high time.Duration) time.Duration {
	f, ok := r.lookUpKey(key)
	if !ok {
		return fallback
	}
	text, _ := f.val.pythonStr()
	if f.val.kind == kindBool || f.val.kind == kindDate || f.val.isListOrMap() {
		r.reportWrongValue(f, "a duration", units.DurationHint)
		return fallback
	}

	r.warnIfNotDecimal(f)
	if strings.EqualFold(text, "none") { // "none" is an ordinary string in YAML, not null
		text = "0"
	}
	d, err := units.ParseDuration(text)
	switch {
	case err != nil:
		r.reportError(f, units.DurationHint, "%v", err)
	case d < low || d > high:
		hint := fmt.Sprintf("allowed: %s to %s", units.FormatDuration(low), units.FormatDuration(high))
		r.reportError(f, hint, "%s is out of range", text)
	default:
		return d
	}
	return fallback
}

// readSize returns the value of key, which must be a size in bytes from low to high, inclusive.
func (r *mapReader) readSize(key string, fallback, low, high int64) int64 {
	f, ok := r.lookUpKey(key)
	if !ok {
		return fallback
	}
	text, _ := f.val.pythonStr()
	if f.val.kind != kindInt && f.val.kind != kindString && f.val.kind != kindFloat {
		r.reportWrongValue(f, "a size", units.SizeHint)
		return fallback
	}

	r.warnIfNotDecimal(f)
	n, err := units.ParseSize(text)
	switch {
	case err != nil:
		r.reportError(f, units.SizeHint, "%v", err)
	case n < low || n > high:
		hint := fmt.Sprintf("allowed: %s to %s", units.FormatSize(low), units.FormatSize(high))
		r.reportError(f, hint, "%s is out of range", text)
	default:
		return n
	}
	return fallback
}

// warnIfNotDecimal warns if the number in f is not read as decimal. In YAML 1.1, for example, 010 is octal and 1:30 is
// base 60.
func (r *mapReader) warnIfNotDecimal(f yamlField) {
	if base := f.val.nonDecimalBase(); base != "" {
		decimal, _ := f.val.pythonStr()
		warning := r.warn(f,
			fmt.Sprintf("write %s: %s, or '%s' in quotes for the text", f.key.text, decimal, f.val.text),
			"%s is %s to YAML (%s), as it was to the Python program", f.val.text, decimal, base)
		if base != "hexadecimal" && strings.TrimLeft(f.val.text, "0") != strings.TrimLeft(decimal, "0") {
			r.markMisread(warning)
		}
	}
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

// reportWrongValue reports that a field's value is not what was expected, such as "a list".
func (r *mapReader) reportWrongValue(f yamlField, expected, hint string) {
	r.reportError(f, hint, "is %s, expected %s", f.val.describe(), expected)
}
