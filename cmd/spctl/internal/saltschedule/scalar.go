package saltschedule

import (
	"encoding/json"
	"math"
	"regexp"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"
)

// unsupportedValue holds the text of a YAML or JSON value that the importer can't represent, such as !!binary data or
// an integer that needs more than 64 bits.
type unsupportedValue string

// Salt reads YAML 1.1, which turns more unquoted values into booleans and numbers than YAML 1.2 does. For example, "no"
// is false and 17:00 is 1020. The variables below recognize such values.
var (
	// yamlWords maps the words that YAML 1.1 reads as null or as a boolean to their values.
	yamlWords = map[string]any{
		"": nil, "~": nil, "null": nil, "Null": nil, "NULL": nil,
		"true": true, "True": true, "TRUE": true, "false": false, "False": false, "FALSE": false,
		"yes": true, "Yes": true, "YES": true, "no": false, "No": false, "NO": false,
		"on": true, "On": true, "ON": true, "off": false, "Off": false, "OFF": false,
	}
	yamlInteger = regexp.MustCompile(`^[-+]?(0|[1-9][0-9_]*|0[0-7_]+|0b[01_]+|0x[0-9a-fA-F_]+)$`)
	yamlBase60  = regexp.MustCompile(`^[-+]?[1-9][0-9_]{0,8}(:[0-5]?[0-9]){1,5}$`)
	yamlFloat   = regexp.MustCompile(`^([-+]?[0-9][0-9_]*\.|\.[0-9])[0-9_]*([eE][-+][0-9]+)?$`)
	// yamlRareNumber matches infinity, NaN, and base-60 numbers that have a fraction or are very large.
	yamlRareNumber = regexp.MustCompile(`^([-+]?\.(inf|Inf|INF)|\.(nan|NaN|NAN)|` +
		`[-+]?[0-9][0-9_]*(:[0-5]?[0-9])+\.[0-9_]*|[-+]?[1-9][0-9_]*(:[0-5]?[0-9])+)$`)
)

// resolveScalar converts a YAML scalar to a string, number, boolean or nil, as Salt does. Dates remain strings.
func resolveScalar(node *yaml.Node) any {
	text := node.Value
	hasTag := node.Style&yaml.TaggedStyle != 0
	if hasTag && node.Tag != "!!str" {
		return unsupportedValue(node.Tag + " " + text)
	}
	isPlain := node.Style == 0 // not quoted, not a block and not tagged
	if !isPlain {
		return text
	}
	if value, ok := yamlWords[text]; ok {
		return value
	}
	digits := strings.ReplaceAll(text, "_", "")
	switch {
	case yamlInteger.MatchString(text):
		return resolveInteger(digits)
	case yamlBase60.MatchString(text):
		return resolveBase60(digits)
	case yamlFloat.MatchString(text):
		return resolveFloat(digits)
	case yamlRareNumber.MatchString(text):
		return unsupportedValue(text)
	}
	return text
}

// resolveInteger parses a YAML integer the way Salt does. A leading zero means octal only if the number has a sign, so
// 0640 is decimal and -0640 is octal.
func resolveInteger(text string) any {
	base := 0 // ParseInt infers the base from a prefix such as 0x or 0
	hasOnlyDigits := strings.Trim(text, "0123456789") == ""
	if hasOnlyDigits {
		base = 10
	}
	n, err := strconv.ParseInt(text, base, 64)
	if err != nil {
		return unsupportedValue(text)
	}
	return n
}

// resolveBase60 parses a YAML 1.1 base-60 integer. For example, 17:00 is 17*60 = 1020.
func resolveBase60(text string) int64 {
	var n int64
	for part := range strings.SplitSeq(strings.TrimLeft(text, "+-"), ":") {
		digit, _ := strconv.ParseInt(part, 10, 64) // yamlBase60 has checked it
		n = n*60 + digit
	}
	if text[0] == '-' {
		return -n
	}
	return n
}

func resolveFloat(text string) any {
	f, err := strconv.ParseFloat(text, 64)
	if err != nil {
		return unsupportedValue(text)
	}
	return f
}

func resolveJSONNumber(n json.Number) any {
	if strings.ContainsAny(n.String(), ".eE") {
		return resolveFloat(n.String())
	}
	return resolveInteger(n.String())
}

// isTruthy reports whether Python treats v as true.
func isTruthy(v any) bool {
	if m, ok := asMap(v); ok {
		return len(m) > 0
	}
	if list, ok := v.([]any); ok {
		return len(list) > 0
	}
	return v != nil && v != false && v != "" && v != int64(0) && v != 0.0
}

// maxInteger limits the numbers that toInteger accepts, so that converting days or hours to seconds can't overflow.
const maxInteger = 1 << 31

// toInteger converts a number or a numeric string to an integer. Like Python's int, it drops the fraction of a number.
// It returns false if v can't be converted or is too large.
func toInteger(v any) (int, bool) {
	var f float64
	switch v := v.(type) {
	case int64:
		f = float64(v)
	case float64:
		f = v
	case string:
		n, err := strconv.Atoi(strings.TrimSpace(v))
		if err != nil {
			return 0, false
		}
		f = float64(n)
	default:
		return 0, false
	}
	return int(f), math.Abs(f) < maxInteger
}

func isNotText(v any) bool {
	_, ok := v.(string)
	return !ok
}
