package config

import (
	"fmt"
	"iter"
	"strings"
	"unicode"
)

// maxItemSize is the maximum size of one string in a list, in bytes.
const maxItemSize = 32 << 10

// The values of the acceptScalar argument of readStrings and stringItems.
const (
	// allowScalar accepts a single string as a list of one.
	allowScalar = true
	// requireList accepts only a YAML list.
	requireList = false
)

// readStrings returns a list of non-empty strings. If acceptScalar is true, a single string counts as a list of one.
func (r *mapReader) readStrings(key string, acceptScalar bool) (out []string) {
	for _, text := range r.stringItems(key, acceptScalar) {
		out = append(out, text)
	}
	return out
}

// stringItems is like readStrings, but yields each string together with its field. The caller can use the field to
// report a problem at that item.
func (r *mapReader) stringItems(key string, acceptScalar bool) iter.Seq2[yamlField, string] {
	return func(yield func(yamlField, string) bool) {
		f, ok := r.lookUpKey(key)
		if !ok {
			return
		}
		isSingleValue := !f.val.isListOrMap()
		if f.val.kind == kindMap || (isSingleValue && !acceptScalar) {
			r.reportWrongValue(f, "a list", fmt.Sprintf("write %s: [a, b]", key))
			return
		}

		values := f.val.asList()
		seen := make(map[string]bool, len(values))
		for i, v := range values {
			item := f.listItem(i, v)
			if !r.checkStringItem(item, seen) {
				continue
			}
			text := r.cleanPastedText(item, v.text)
			if isSingleValue {
				item = f // the caller's problems should name the key without "[0]"
			}
			if !yield(item, text) {
				return
			}
		}
	}
}

// checkStringItem reports whether a list item is a valid string that is not yet in seenItems. If so, it adds the item
// to seenItems. Otherwise it reports a problem.
func (r *mapReader) checkStringItem(item yamlField, seenItems map[string]bool) bool {
	v := item.val
	text := v.text
	_, isScalar := v.pythonStr() // false for a list or a mapping
	switch {
	case v.kind == kindNull && text != "":
		r.reportError(item, fmt.Sprintf("write '%s' in quotes, or leave it out", text),
			"%s looks like text, but YAML reads it as empty", text)
	case !isScalar || strings.TrimSpace(text) == "":
		r.reportError(item, "write a string", "is %s, expected a string", v.describe())
	case strings.ContainsFunc(text, unicode.IsControl):
		r.reportError(item, "leave it out", "contains a control character")
	case len(text) > maxItemSize:
		r.reportError(item, "shorten it", "has %d bytes (at most %d)", len(text), maxItemSize)
	case seenItems[text]:
		r.warn(item, "leave one out", "%s appears twice", text)
	default:
		seenItems[text] = true
		r.noteLegacyTypeCoercion(item)
		return true
	}
	return false
}
