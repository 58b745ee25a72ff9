// Package jsonyaml converts JSON to indented YAML that holds the same data for readers of YAML 1.1 and 1.2.
package jsonyaml

import (
	"bytes"
	"encoding/json"
	"fmt"
	"regexp"
	"strconv"
	"strings"
)

// maxSimpleKeyBytes is below the length at which YAML requires a "?" before a key.
const maxSimpleKeyBytes = 1000

var (
	// typedPattern matches text that some reader takes for a boolean, null, number, time or special key. Readers ignore
	// underscores in numbers, so remove them first.
	typedPattern = regexp.MustCompile(`^(?i:|y|n|yes|no|on|off|true|false|null|~|<<|=|[-+]?\.(inf|nan)|` +
		`[-+]?0[xob][-+,\da-f]+|[-+]?[\d,:]*\.?[\d,]*(e[-+]?\d+)?|\d{4}-[-+.:\dtz ]+)$`)
	// noBlockPattern matches text whose white space a literal block would lose or hide.
	noBlockPattern = regexp.MustCompile(`^\s|[ \t](\n|$)|\n\n$`)
)

// Convert returns a JSON value as a YAML document. It keeps the order of the keys.
func Convert(raw []byte) (string, error) {
	c := converter{decoder: json.NewDecoder(bytes.NewReader(raw))}
	c.decoder.UseNumber()
	err := c.writeValue("", false)
	return c.out.String(), err
}

type converter struct {
	decoder *json.Decoder
	out     strings.Builder
}

// writeValue converts the next JSON value. Its lines begin with indent, except the first, which continues the current
// line. followsKey is true if that line ends in "key:".
func (c *converter) writeValue(indent string, followsKey bool) error {
	token, err := c.decoder.Token()
	if err != nil {
		return err
	}
	delim, isNested := token.(json.Delim)
	hasItems := isNested && c.decoder.More()
	if followsKey && !hasItems {
		c.out.WriteString(" ")
	}
	if !hasItems {
		c.out.WriteString(formatLeaf(token, indent) + "\n")
	}
	if !isNested {
		return nil
	}

	if followsKey && hasItems {
		c.out.WriteString("\n" + indent)
	}
	for prefix := ""; c.decoder.More(); prefix = indent {
		c.out.WriteString(prefix)
		if err := c.writeItem(indent, delim == '{'); err != nil {
			return err
		}
	}
	_, err = c.decoder.Token() // the closing delimiter
	return err
}

// writeItem converts the next item of an array, or the next key and value of an object.
func (c *converter) writeItem(indent string, hasKey bool) error {
	label := "- "
	if hasKey {
		token, err := c.decoder.Token()
		if err != nil {
			return err
		}
		key := formatString(fmt.Sprint(token))
		if len(key) > maxSimpleKeyBytes {
			key = "? " + key + "\n" + indent
		}
		label = key + ":"
	}
	c.out.WriteString(label)
	return c.writeValue(indent+"  ", hasKey)
}

// formatLeaf formats a scalar, or the opening delimiter of an empty object or array.
func formatLeaf(token json.Token, indent string) string {
	switch value := token.(type) {
	case nil:
		return "null"
	case json.Delim:
		if value == '{' {
			return "{}"
		}
		return "[]"
	case json.Number:
		return formatNumber(string(value))
	case string:
		return formatText(value, indent)
	default:
		return fmt.Sprint(value)
	}
}

// formatNumber adds the point and the sign that YAML 1.1 requires to a number with an exponent.
func formatNumber(number string) string {
	mantissa, exponent, hasExponent := strings.Cut(strings.ToLower(number), "e")
	if !hasExponent {
		return number
	}
	if !strings.Contains(mantissa, ".") {
		mantissa += ".0"
	}
	if !strings.ContainsAny(exponent, "+-") {
		exponent = "+" + exponent
	}
	return mantissa + "e" + exponent
}

// formatText formats text of several lines as a literal block if possible, and other text on one line.
func formatText(text, indent string) string {
	needsEscape := func(r rune) bool { return r != '\n' && r != '\t' && !strconv.IsPrint(r) }
	isBlock := strings.Contains(text, "\n") && indent != "" &&
		!strings.ContainsFunc(text, needsEscape) && !noBlockPattern.MatchString(text)
	if !isBlock {
		return formatString(text)
	}

	header := "|-"
	text, endsInNewline := strings.CutSuffix(text, "\n")
	if endsInNewline {
		header = "|"
	}
	return header + strings.ReplaceAll("\n"+text, "\n", "\n"+indent)
}

// formatString formats text on one line, with quotes if it needs them.
func formatString(text string) string {
	needsEscape := func(r rune) bool { return !strconv.IsPrint(r) }
	switch {
	case strings.ContainsFunc(text, needsEscape), isTyped(text):
		return strconv.Quote(text) // YAML knows all of Go's escapes
	case hasSyntax(text):
		return "'" + strings.ReplaceAll(text, "'", "''") + "'"
	default:
		return text
	}
}

// isTyped reports whether text matches typedPattern. Most text is a word, which needs no slow match.
func isTyped(text string) bool {
	text = strings.ReplaceAll(text, "_", "")
	const typedStarts = "0123456789+-.,:eE" // of all typed text that is longer than "false"
	if len(text) > len("false") && !strings.ContainsAny(text[:1], typedStarts) {
		return false
	}
	return typedPattern.MatchString(text)
}

// hasSyntax reports whether text, which must not be empty, is not read as itself without quotes.
func hasSyntax(text string) bool {
	return strings.ContainsAny(text[:1], "-?:,[]{}#&*!|>'\"%@` ") || strings.ContainsAny(text[len(text)-1:], ": ") ||
		strings.HasPrefix(text, "...") || strings.Contains(text, ": ") || strings.Contains(text, " #")
}
