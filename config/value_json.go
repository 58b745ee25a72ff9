package config

import (
	"bytes"
	"encoding/json"
	"fmt"
	"math"
	"strings"

	"github.com/syscollective/saltpeter/internal/text/plain"
)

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

// writeJSONString writes s as a JSON string. Unlike json.Marshal, it does not escape the HTML characters <, > and &.
func writeJSONString(b *bytes.Buffer, s string) {
	// Most strings need no escaping.
	needsEscape := func(c rune) bool { return c < ' ' || c == '"' || c == '\\' }
	if isASCII(s) && !strings.ContainsFunc(s, needsEscape) {
		b.WriteString(`"` + s + `"`)
		return
	}

	quoted, _ := plain.JSON(s) // encoding a string can't fail
	b.Write(quoted)
}
