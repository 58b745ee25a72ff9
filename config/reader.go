package config

import (
	"slices"
	"strings"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/sys/sets"
	"github.com/syscollective/saltpeter/internal/text/suggest"
)

// mapReader reads typed values from the keys of a YAML mapping and reports invalid ones. It records which keys were
// looked up, so that the others can be reported as unknown. A key with an empty value (`key:`) counts as absent.
//
// The read methods return their fallback argument if the key is absent or its value is invalid.
type mapReader struct {
	*diagnosticReport
	mapping *yamlValue
	path    string   // the dotted path of the mapping, such as "backup.retry"
	used    []string // the keys that have been looked up
	// secret is true if the values may contain a password. Problems then name only the key, and omit the source line.
	secret bool
	owner  *textOwner // nil unless the mapping belongs to a job or to the settings
}

func newMapReader(rep *diagnosticReport, mapping *yamlValue, path string) *mapReader {
	return &mapReader{
		diagnosticReport: rep,
		mapping:          mapping,
		path:             path,
		used:             make([]string, 0, len(jobKeys)),
	}
}

// keyPath returns the full dotted path of a key, such as "backup.retry.delay", for use in error messages.
func (r *mapReader) keyPath(key string) string { return joinPath(r.path, key) }

// lookUpKey returns the field for key, and records the lookup so that the key is not reported as unknown. The boolean
// is false if the key is absent or its value is empty.
func (r *mapReader) lookUpKey(key string) (yamlField, bool) {
	r.used = append(r.used, key)
	f, ok := r.mapping.field(key)
	return f, ok && f.val.kind != kindNull
}

// requireKey is like lookUpKey, but reports an error if the key is absent or its value is empty.
func (r *mapReader) requireKey(key, hint string) (yamlField, bool) {
	f, ok := r.lookUpKey(key)
	if !ok {
		r.errorf(r.mapping.pos(), r.keyPath(key), hint, "%s is missing", key)
	}
	return f, ok
}

// nestedMapReader returns a reader for the mapping in f. The reader accepts other spellings of validKeys, such as
// Target-Type for target_type.
func (r *mapReader) nestedMapReader(f yamlField, validKeys []string) *mapReader {
	path := r.keyPath(f.name)
	mapping := r.normalizeKeySpelling(f.val, path, sets.Of(validKeys))
	nested := newMapReader(r.diagnosticReport, mapping, path)
	nested.owner = r.owner
	return nested
}

// forEachUnknownKey calls fn for every key of the mapping that has not been looked up.
func (r *mapReader) forEachUnknownKey(fn func(f yamlField)) {
	for _, f := range r.mapping.fields {
		if !slices.Contains(r.used, f.name) {
			fn(f)
		}
	}
}

// rejectUnknownKeys reports an error for every key that has not been looked up. Call it after reading all valid keys.
//
// Each error reads "<key> is not a key of <mappingName>". Its hint is based on validKeys.
func (r *mapReader) rejectUnknownKeys(mappingName string, validKeys []string) {
	r.forEachUnknownKey(func(f yamlField) {
		r.errorf(f.key.pos(), r.keyPath(f.name), unknownKeyHint(f.name, validKeys), "%s is not a key of %s",
			f.name, mappingName)
	})
}

// unknownKeyHint returns advice for an unknown key: either a similar known key or, if there are only a few, a list of
// all known keys.
func unknownKeyHint(name string, known []string) string {
	known = slices.Sorted(slices.Values(known))
	if suggestion := suggest.DidYouMean(name, known); suggestion != "" {
		return suggestion
	}
	const maxListedKeys = 5
	if len(known) <= maxListedKeys {
		return "known: " + strings.Join(known, ", ")
	}
	return "leave it out"
}

// requiredKeys holds the keys that must not be empty in a job.
var requiredKeys = sets.Of(append([]string{"schedule", "command", "targets"}, requiredScheduleFields...))

// warnEmptyKeys warns about known keys that have no value, because the default may not be what the user intended.
func (r *mapReader) warnEmptyKeys() {
	for _, f := range r.mapping.fields {
		// Unlike null, nothing at all is seldom meant. But the items of a list may all have been commented out.
		isLost := f.val.text == "" && !f.val.isListOrMap() && hasEffect(f.name) && !slices.Contains(listKeys, f.name)
		isEmpty := f.val.kind == kindNull || (isLost && missingKeyEffects[f.name] != "")
		if !isEmpty || !slices.Contains(r.used, f.name) || requiredKeys[f.name] { // those get an error elsewhere
			continue
		}
		hint := "leave it out, or write a value"
		if f.val.text != "" { // the user wrote null or ~, and may have meant that as text
			hint += ": '" + f.val.text + "' in quotes is the text"
		}
		if warning := r.warnIgnored(f, hint, "is empty, and is treated as not set"); isLost {
			r.markMisread(warning)
		}
	}
}

var listKeys = []string{"env", "parameters", "notify", "notify_output", "except"}

// valuePos returns the source position of the field's value. If the mapping may contain a password, the position is
// marked so that error messages don't show the source line.
func (r *mapReader) valuePos(f yamlField) sourcePosition {
	if r.secret {
		return f.pos().redacted()
	}
	return f.pos()
}

// reportError reports an error at the value of f.
func (r *mapReader) reportError(f yamlField, hint, format string, args ...any) {
	r.errorf(r.valuePos(f), r.keyPath(f.name), hint, format, args...)
}

// warn adds a warning at the value of f.
func (r *mapReader) warn(f yamlField, hint, format string, args ...any) model.Diagnostic {
	return r.warnf(r.valuePos(f), r.keyPath(f.name), hint, format, args...)
}

// warnIgnored adds a warning that the value of f has no effect.
func (r *mapReader) warnIgnored(f yamlField, hint, format string, args ...any) model.Diagnostic {
	return r.warnIgnoredf(r.valuePos(f), r.keyPath(f.name), hint, format, args...)
}

// noteLegacyDifference adds a note that the Python Saltpeter handled the value of f differently.
func (r *mapReader) noteLegacyDifference(f yamlField, hint, format string, args ...any) {
	r.noteLegacyDifferencef(f.pos(), r.keyPath(f.name), hint, format, args...)
}
