package config

import (
	"math"
	"strconv"
	"strings"
)

// Saltpeter's predecessor was written in Python, and turned YAML values into text with str(). This file reproduces that
// conversion, so that files written for the old program keep their meaning.

// pythonStr formats a scalar like Python's str(). It returns false if v is a list or a mapping.
func (v *yamlValue) pythonStr() (text string, isScalar bool) {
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
		// Python prefers single quotes. It uses double quotes only if that avoids escaping a quote.
		if strings.Contains(v.text, "'") && !strings.Contains(v.text, `"`) {
			return quoted
		}
		escaped := quoted[1 : len(quoted)-1]
		return "'" + toSingleQuotedEscapes.Replace(escaped) + "'"
	default:
		s, _ := v.pythonStr()
		return s
	}
}

// toSingleQuotedEscapes adapts the contents of a double-quoted string literal for use in single quotes. It turns \"
// into ", and ' into \'.
var toSingleQuotedEscapes = strings.NewReplacer(`\"`, `"`, "'", `\'`)

// formatPythonFloat formats f like Python's str().
func formatPythonFloat(f float64) string {
	switch {
	case math.IsInf(f, 1):
		return "inf"
	case math.IsInf(f, -1):
		return "-inf"
	case math.IsNaN(f):
		return "nan"
	}

	// Python uses an exponent only for very small and very large numbers.
	magnitude := math.Abs(f)
	if magnitude != 0 && (magnitude < 1e-4 || magnitude >= 1e16) {
		return strconv.FormatFloat(f, 'e', -1, 64)
	}
	s := strconv.FormatFloat(f, 'f', -1, 64)
	if !strings.Contains(s, ".") {
		s += ".0"
	}
	return s
}
