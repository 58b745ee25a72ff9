package config

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// yamlValue is a decoded YAML value, together with its position in the file. Aliases (*name) and merges (<<) have
// already been replaced by the values that they refer to.
type yamlValue struct {
	// yamlScalar holds kind, which is set for lists and mappings too, and parsed values such as boolVal and intVal.
	yamlScalar
	text          string       // a scalar's text as written
	quoted        bool         // the scalar is quoted or a | or > block, so it is a string whatever it looks like
	list          []*yamlValue // a list's items
	fields        []yamlField  // a mapping's fields in order, with unique keys
	isMergeSource bool         // another mapping merges this one with <<
	repeatsKey    bool         // a mapping has a key, or <<, more than once
	isAliased     bool         // an alias refers to this value

	src     *sourceFile
	line    int // one-based line number
	charCol int // one-based column, in characters
}

// yamlField is a key and its value in a YAML mapping.
type yamlField struct {
	name string // the key's text
	key  *yamlValue
	val  *yamlValue
	// firstVal is the value that val replaces, if the mapping has this key twice.
	firstVal *yamlValue
}

// listItem wraps the list item v in a field with a name such as "targets[2]", so that an error message can point at the
// item. f is the list, and i is the item's index.
func (f yamlField) listItem(i int, v *yamlValue) yamlField {
	return yamlField{name: fmt.Sprintf("%s[%d]", f.name, i), key: f.key, val: v}
}

// pos returns the position of the field's value, or of its key if the value is empty.
func (f yamlField) pos() sourcePosition {
	if f.val.kind == kindNull && f.val.text == "" {
		return f.key.pos()
	}
	return f.val.pos()
}

// pos returns the position of a scalar's text, or of the start of a list or mapping.
func (v *yamlValue) pos() sourcePosition {
	if v == nil || v.src == nil {
		return sourcePosition{}
	}

	if v.isListOrMap() {
		if v.startsWithKey() {
			return v.fields[0].key.pos()
		}
		pos := v.src.locateScalar(v.line, v.charCol, "")
		pos.length = min(pos.length, 1) // underline only the first character, such as [ or {
		return pos
	}

	pos := v.src.locateScalar(v.line, v.charCol, v.text)
	if v.quoted && v.text == "" {
		pos.length = min(pos.length, len("''")) // there is no text, so underline the quotes
	}
	return pos
}

// startsWithKey reports whether v is a mapping whose source text begins with its first key. That is true for "a: 1",
// but not for "{a: 1}" or for a mapping that begins with an anchor.
func (v *yamlValue) startsWithKey() bool {
	if v.kind != kindMap || len(v.fields) == 0 {
		return false
	}
	firstKey := v.fields[0].key
	return firstKey.line == v.line && firstKey.charCol == v.charCol
}

// field returns the mapping's field with the given name, and whether it exists.
func (v *yamlValue) field(name string) (yamlField, bool) {
	for _, f := range v.fields {
		if f.name == name {
			return f, true
		}
	}
	return yamlField{}, false
}

func (v *yamlValue) isListOrMap() bool { return v.kind == kindList || v.kind == kindMap }

func (v *yamlValue) isFalse() bool { return v.kind == kindBool && !v.boolVal }

// isEmptyOrFalse reports whether v is null, false, or an empty string, list or mapping.
func (v *yamlValue) isEmptyOrFalse() bool {
	switch v.kind {
	case kindBool:
		return !v.boolVal
	case kindInt, kindFloat, kindDate, kindString:
		return v.text == "" // the number 0 is neither empty nor false
	default:
		return len(v.list)+len(v.fields) == 0
	}
}

// asList returns the items of v if it is a list. Any other value counts as a list of one.
func (v *yamlValue) asList() []*yamlValue {
	if v.kind == kindList {
		return v.list
	}
	return []*yamlValue{v}
}

// describe returns a short description of v for an error message. A short scalar is shown in quotes. Any other value is
// described by its kind, such as "a list".
func (v *yamlValue) describe() string {
	const maxShownBytes = 40
	if v.isListOrMap() || v.kind == kindNull {
		return v.kind.String()
	}
	if len(v.text) > maxShownBytes {
		return "a string"
	}
	return fmt.Sprintf("%q", v.text)
}

// asInt returns v as an integer, and reports whether it is one. Quoted integers are accepted, unless they have a
// plus sign.
func (v *yamlValue) asInt() (int64, bool) {
	if v.kind == kindInt && v.intVal.IsInt64() {
		return v.intVal.Int64(), true
	}
	n, err := strconv.ParseInt(v.text, 10, 64)
	hasPlusSign := strings.HasPrefix(v.text, "+")
	return n, v.kind == kindString && err == nil && !hasPlusSign
}

// nonDecimalBase returns the name of the base, such as "octal", if v is an unquoted number that is not decimal.
// Otherwise it returns "".
func (v *yamlValue) nonDecimalBase() string {
	if v.quoted || (v.kind != kindInt && v.kind != kindFloat) {
		return ""
	}
	return nonDecimalBase(v.text)
}

// keyName returns the text of a mapping key as written, or "null" for a null key.
func (v *yamlValue) keyName() string {
	if v.kind == kindNull {
		return "null"
	}
	return v.text
}

// definesUsedAnchor reports whether an alias refers to v or to a value within it. Values from before firstLine don't
// count, because v only refers to those.
func (v *yamlValue) definesUsedAnchor(firstLine int) bool {
	if v.isAliased {
		return v.line >= firstLine
	}
	return slices.ContainsFunc(v.list, func(item *yamlValue) bool { return item.definesUsedAnchor(firstLine) }) ||
		slices.ContainsFunc(v.fields, func(f yamlField) bool { return f.val.definesUsedAnchor(firstLine) })
}
