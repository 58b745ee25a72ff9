package config

import (
	"errors"
	"math"
	"math/big"
	"regexp"
	"strconv"
	"strings"
)

// This file decides what an unquoted YAML value means: null, a boolean, a number, a date or a string. It follows
// Python's PyYAML library, which implements YAML 1.1, because Saltpeter must read the files of its Python predecessor
// in the same way. Some of the rules are surprising: "no" is false, 010 is 8, and 1:30 is 90.

// yamlKind is the YAML 1.1 type of a value.
type yamlKind uint8

const (
	kindNull yamlKind = iota
	kindBool
	kindInt
	kindFloat
	// kindDate is a date or a timestamp. It is not parsed: only its text is kept.
	kindDate
	kindString
	kindList
	kindMap
)

var kindDescriptions = [...]string{
	kindNull:   "empty",
	kindBool:   "a boolean",
	kindInt:    "a number",
	kindFloat:  "a number",
	kindDate:   "a date",
	kindString: "a string",
	kindList:   "a list",
	kindMap:    "a mapping",
}

func (k yamlKind) String() string { return kindDescriptions[k] }

// PyYAML recognizes unquoted numbers and dates by these patterns. Go's YAML libraries follow different rules.
var (
	intPattern = regexp.MustCompile(`^(?:` +
		`[-+]?0b[0-1_]+|` + // binary: 0b101
		`[-+]?0[0-7_]+|` + // octal: 010
		`[-+]?(?:0|[1-9][0-9_]*)|` + // decimal: 1_000
		`[-+]?0x[0-9a-fA-F_]+|` + // hexadecimal: 0xFF
		`[-+]?[1-9][0-9_]*(?::[0-5]?[0-9])+` + // base 60: 1:30
		`)$`)

	floatPattern = regexp.MustCompile(`^(?:` +
		`[-+]?[0-9][0-9_]*\.[0-9_]*(?:[eE][-+][0-9]+)?|` + // 1.5 or 1.5e+3
		`\.[0-9][0-9_]*(?:[eE][-+][0-9]+)?|` + // .5
		`[-+]?[0-9][0-9_]*(?::[0-5]?[0-9])+\.[0-9_]*|` + // base 60: 1:30.5
		`[-+]?\.(?:inf|Inf|INF)|` +
		`\.(?:nan|NaN|NAN)` +
		`)$`)

	datePattern = regexp.MustCompile(`^(?:` +
		`[0-9]{4}-[0-9]{2}-[0-9]{2}|` + // a date alone: 2026-12-24
		`[0-9]{4}-[0-9][0-9]?-[0-9][0-9]?(?:[Tt]|[ \t]+)` + // or a date,
		`[0-9][0-9]?:[0-9]{2}:[0-9]{2}(?:\.[0-9]*)?` + // a time,
		`(?:[ \t]*(?:Z|[-+][0-9][0-9]?(?::[0-9]{2})?))?` + // and an optional time zone
		`)$`)
)

// yamlScalar is the type and parsed value of a YAML scalar.
type yamlScalar struct {
	kind     yamlKind
	boolVal  bool     // set if kind is kindBool
	intVal   *big.Int // set if kind is kindInt
	floatVal float64  // set if kind is kindFloat
}

// resolveScalar determines the type and value of an unquoted scalar in the same way as PyYAML.
func resolveScalar(text string) yamlScalar {
	switch text {
	case "", "~", "null", "Null", "NULL":
		return yamlScalar{kind: kindNull}
	case "yes", "Yes", "YES", "true", "True", "TRUE", "on", "On", "ON":
		return yamlScalar{kind: kindBool, boolVal: true}
	case "no", "No", "NO", "false", "False", "FALSE", "off", "Off", "OFF":
		return yamlScalar{kind: kindBool}
	}

	mayBeNumberOrDate := strings.ContainsRune("-+.0123456789", rune(text[0]))
	if !mayBeNumberOrDate {
		return yamlScalar{kind: kindString}
	}
	switch {
	case intPattern.MatchString(text):
		if n := parseInt(text); n != nil {
			return yamlScalar{kind: kindInt, intVal: n}
		}
	case floatPattern.MatchString(text):
		if f, ok := parseFloat(text); ok {
			return yamlScalar{kind: kindFloat, floatVal: f}
		}
	case datePattern.MatchString(text):
		return yamlScalar{kind: kindDate}
	}
	return yamlScalar{kind: kindString}
}

// maxDigits is the maximum number of digits in a YAML number. Longer numbers are treated as strings.
const maxDigits = 100

// parseInt returns the value of a YAML 1.1 integer. The text must match intPattern. It returns nil if the number has no
// digits, or too many.
func parseInt(text string) *big.Int {
	digits := strings.ReplaceAll(text, "_", "")
	negative := strings.HasPrefix(digits, "-")
	digits = strings.TrimLeft(digits, "+-")
	if len(digits) > maxDigits {
		return nil
	}

	var ok bool
	n := new(big.Int)
	switch {
	case strings.HasPrefix(digits, "0b"):
		n, ok = n.SetString(digits[2:], 2)
	case strings.HasPrefix(digits, "0x"):
		n, ok = n.SetString(digits[2:], 16)
	case len(digits) > 1 && digits[0] == '0':
		n, ok = n.SetString(digits[1:], 8)
	case strings.Contains(digits, ":"):
		n, ok = parseBase60(digits), true
	default:
		n, ok = n.SetString(digits, 10)
	}
	if !ok {
		return nil
	}

	if negative {
		n.Neg(n)
	}
	return n
}

// parseBase60 parses a YAML 1.1 base 60 integer. For example, 1:30 is 90.
func parseBase60(digits string) *big.Int {
	n := new(big.Int)
	sixty := big.NewInt(60)
	for part := range strings.SplitSeq(digits, ":") {
		if p, ok := new(big.Int).SetString(part, 10); ok {
			n.Mul(n, sixty)
			n.Add(n, p)
		}
	}
	return n
}

// parseFloat returns the value of a YAML 1.1 float. The text must match floatPattern. ok is false if it is too long.
func parseFloat(text string) (value float64, ok bool) {
	lower := strings.ToLower(strings.ReplaceAll(text, "_", ""))
	unsigned := strings.TrimLeft(lower, "+-")
	sign := 1
	if strings.HasPrefix(lower, "-") {
		sign = -1
	}

	switch {
	case unsigned == ".inf":
		return math.Inf(sign), true
	case unsigned == ".nan":
		return math.NaN(), true
	case len(lower) > maxDigits:
		return 0, false
	}

	// A base 60 number, such as 1:30.5, has several parts. An ordinary number has one.
	for part := range strings.SplitSeq(unsigned, ":") {
		p, err := strconv.ParseFloat(part, 64)
		// An out-of-range value becomes infinity, as in Python.
		if err != nil && !errors.Is(err, strconv.ErrRange) {
			return 0, false
		}
		value = value*60 + p
	}
	return float64(sign) * value, true
}

// nonDecimalBase returns the name of the base in which YAML 1.1 reads a number, such as "octal" for 010. It returns ""
// if the number has the same value as in decimal.
func nonDecimalBase(text string) string {
	digits := strings.TrimLeft(text, "+-")
	switch {
	case strings.HasPrefix(digits, "0b"):
		return "binary"
	case strings.HasPrefix(digits, "0x"):
		return "hexadecimal"
	case strings.Contains(digits, ":"):
		return "base 60"
	case len(digits) > 1 && digits[0] == '0' && !strings.Contains(digits, "."):
		if len(digits) == 2 { // 00 to 07 are the same in octal and decimal
			return ""
		}
		return "octal"
	}
	return ""
}

// suggestDecimalSpelling rewrites a number that YAML doesn't read as decimal, for use in a hint. It removes the sign
// and any underscores. It also removes the leading zeros of an octal number, so "010" becomes "10".
func suggestDecimalSpelling(text string) string {
	digits := strings.ReplaceAll(strings.TrimLeft(text, "+-"), "_", "")
	if nonDecimalBase(text) == "octal" {
		digits = strings.TrimLeft(digits, "0")
		if digits == "" {
			return "0"
		}
	}
	return digits
}
