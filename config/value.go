package config

import (
	"bytes"
	"encoding/json"
	"fmt"
	"math"
	"strconv"
	"strings"
)

// yamlValue is a YAML node decoded by the rules of YAML 1.1, with aliases resolved and merges applied.
type yamlValue struct {
	yamlScalar
	text          string // a scalar's text as written
	quoted        bool   // a quoted or block scalar, which is a string whatever it looks like
	list          []*yamlValue
	fields        []yamlField // a mapping's fields in order, with unique keys
	isMergeSource bool        // another mapping merges this one with <<
	src           *sourceFile
	line          int
	charCol       int // one-based column, in characters
}

// yamlField is a key and its value in a YAML mapping.
type yamlField struct {
	name string // the key's text
	key  *yamlValue
	val  *yamlValue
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
	if v.kind == kindList || v.kind == kindMap {
		p := v.src.locateScalar(v.line, v.charCol, "")
		if v.kind == kindMap && len(v.fields) > 0 && v.fields[0].key.line == v.line &&
			v.fields[0].key.charCol == v.charCol {
			return v.fields[0].key.pos()
		}
		p.length = min(p.length, 1)
		return p
	}
	p := v.src.locateScalar(v.line, v.charCol, v.text)
	if v.quoted && v.text == "" {
		p.length = min(p.length, len("''"))
	}
	return p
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

// pythonStr formats a scalar like Python's str(). It returns false if v is a list or a mapping.
func (v *yamlValue) pythonStr() (string, bool) {
	switch v.kind {
	case kindNull:
		return "None", true
	case kindBool:
		if v.boolVal {
			return "True", true
		}
		return "False", true
	case kindInt:
		return v.intVal.String(), true
	case kindFloat:
		return formatPythonFloat(v.floatVal), true
	case kindDate, kindString:
		return v.text, true
	default:
		return "", false
	}
}

// isEmptyOrFalse reports whether v is null, false, or an empty string, list or mapping.
func (v *yamlValue) isEmptyOrFalse() bool {
	switch v.kind {
	case kindBool:
		return !v.boolVal
	case kindInt, kindFloat, kindDate, kindString:
		return v.text == ""
	default:
		return len(v.list)+len(v.fields) == 0
	}
}

// toSingleQuotedEscapes converts the escapes in a double-quoted string literal to those of a single-quoted one.
var toSingleQuotedEscapes = strings.NewReplacer(`\"`, `"`, "'", `\'`)

// pythonRepr formats v like Python's repr(), which is also what str() returns for a list or mapping. Dates are
// formatted as strings.
func (v *yamlValue) pythonRepr() string {
	var parts []string
	switch v.kind {
	case kindList:
		for _, item := range v.list {
			parts = append(parts, item.pythonRepr())
		}
		return "[" + strings.Join(parts, ", ") + "]"
	case kindMap:
		for _, f := range v.fields {
			parts = append(parts, f.key.pythonRepr()+": "+f.val.pythonRepr())
		}
		return "{" + strings.Join(parts, ", ") + "}"
	case kindString, kindDate:
		quoted := strconv.Quote(v.text)
		if strings.Contains(v.text, "'") && !strings.Contains(v.text, `"`) {
			return quoted
		}
		return "'" + toSingleQuotedEscapes.Replace(quoted[1:len(quoted)-1]) + "'"
	default:
		s, _ := v.pythonStr()
		return s
	}
}

// keyName returns the text of a mapping key as written, or "null" for a null key.
func (v *yamlValue) keyName() string {
	if v.kind == kindNull {
		return "null"
	}
	return v.text
}

// jsonKeyName returns a mapping key as Python's json module would write it.
func (v *yamlValue) jsonKeyName() string {
	switch v.kind {
	case kindNull, kindBool:
		return string(v.toJSON())
	default:
		s, _ := v.pythonStr()
		return s
	}
}

// toJSON returns v as JSON, keeping the YAML types. Numbers that JSON can't represent (.inf, .nan) become strings.
func (v *yamlValue) toJSON() json.RawMessage {
	var b bytes.Buffer
	v.writeJSON(&b)
	return b.Bytes()
}

func (v *yamlValue) writeJSON(b *bytes.Buffer) {
	switch v.kind {
	case kindNull:
		b.WriteString("null")
	case kindBool:
		fmt.Fprint(b, v.boolVal)
	case kindInt:
		b.WriteString(v.intVal.String())
	case kindFloat:
		v.writeJSONFloat(b)
	case kindDate, kindString:
		writeJSONString(b, v.text)
	case kindList:
		v.writeJSONArray(b)
	case kindMap:
		v.writeJSONObject(b)
	}
}

func (v *yamlValue) writeJSONFloat(b *bytes.Buffer) {
	if math.IsInf(v.floatVal, 0) || math.IsNaN(v.floatVal) {
		writeJSONString(b, v.text)
		return
	}
	b.WriteString(formatPythonFloat(v.floatVal))
}

func (v *yamlValue) writeJSONArray(b *bytes.Buffer) {
	b.WriteByte('[')
	for i, item := range v.list {
		if i > 0 {
			b.WriteByte(',')
		}
		item.writeJSON(b)
	}
	b.WriteByte(']')
}

func (v *yamlValue) writeJSONObject(b *bytes.Buffer) {
	b.WriteByte('{')
	for i, f := range v.fields {
		if i > 0 {
			b.WriteByte(',')
		}
		writeJSONString(b, f.key.jsonKeyName())
		b.WriteByte(':')
		f.val.writeJSON(b)
	}
	b.WriteByte('}')
}

// writeJSONString writes s as a JSON string, without the HTML escaping that json.Marshal applies. Encoding a string
// can't fail.
func writeJSONString(b *bytes.Buffer, s string) {
	// Most strings need no escaping.
	if isASCII(s) && !strings.ContainsFunc(s, func(c rune) bool { return c < ' ' || c == '"' || c == '\\' }) {
		b.WriteString(`"` + s + `"`)
		return
	}
	var quoted bytes.Buffer
	enc := json.NewEncoder(&quoted)
	enc.SetEscapeHTML(false)
	if err := enc.Encode(s); err != nil {
		quoted.WriteString(`""`)
	}
	b.WriteString(strings.TrimSuffix(quoted.String(), "\n"))
}
