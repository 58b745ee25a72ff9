package saltschedule

import (
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/syscollective/saltpeter/internal/text/plain"
)

// A job gives its Salt function call as a command line, such as "state.apply web test=true". The arguments are parsed
// twice: they are split as a shell would, and then Salt reads each one as YAML. This file quotes them for both steps.

var (
	// keywordName matches the names that Salt's command line accepts in NAME=VALUE.
	keywordName = regexp.MustCompile(`^[\pL_][\pL\pN_.-]*$`)
	// keywordArgument matches an argument that salt-call reads as NAME=VALUE. Quoting the argument doesn't help,
	// because salt-call checks again after it removes the quotes.
	keywordArgument = regexp.MustCompile(`^[\pL_][\pL\pN_.-]*=([^=\n].*)?\n?$`)
	// plainText matches strings that need no YAML quotes on Salt's command line. The caller must still check for YAML
	// keywords, such as "true".
	plainText = regexp.MustCompile(`^[A-Za-z/#][A-Za-z0-9_./:@%+,*-]*$`)
)

// formatCall formats a Salt function call as shell-quoted arguments for salt-call or salt-run. The quoting ensures that
// the function receives exactly the given args and kwargs.
func formatCall(function string, args []any, kwargs map[string]any) (string, error) {
	if err := checkArguments(args, kwargs); err != nil {
		return "", err
	}

	var positional []string
	for _, arg := range args {
		positional = append(positional, plain.ShellQuote(formatArgument(arg)))
	}
	words := []string{function}
	if slices.ContainsFunc(positional, func(word string) bool { return word[0] == '-' }) {
		words = append(words, "--") // keeps Salt from reading a negative number as an option
	}
	words = append(words, positional...)
	for _, name := range sortedKeys(kwargs) {
		words = append(words, plain.ShellQuote(name+"="+formatArgument(kwargs[name])))
	}
	return strings.Join(words, " "), nil
}

// checkArguments returns an error if Salt's command line can't express one of the arguments.
func checkArguments(args []any, kwargs map[string]any) error {
	for _, arg := range args {
		if m, _ := asMap(arg); m["__kwarg__"] != nil {
			return errors.New("an argument with __kwarg__ would be read as keywords on Salt's command line: " +
				"move them to kwargs")
		}
		if isKeywordArgument(arg) {
			name, _, _ := strings.Cut(formatValue(arg), "=") // the value could be a secret
			return fmt.Errorf("the argument %.40s… would be read as a keyword on Salt's command line: "+
				"move it to kwargs", name)
		}
	}
	for _, name := range sortedKeys(kwargs) {
		if !keywordName.MatchString(name) {
			return fmt.Errorf("the keyword %q can't be passed on Salt's command line", name)
		}
	}
	if value, found := findUnsupportedValue([]any{args, newSortedMap(kwargs)}); found {
		return fmt.Errorf("the argument %.80s can't be carried over: quote it if it is text", value)
	}
	return nil
}

// hasMultiKeyMappingArgument reports whether any argument of the entry's Salt function contains a mapping with several
// keys. The order of those keys may matter. The "env" argument is ignored, because environment variables can be in any
// order.
func (e *scheduleEntry) hasMultiKeyMappingArgument() bool {
	call, _ := e.readFunctionCall()
	delete(call.kwargs, "env")
	return containsMultiKeyMapping(call.args) || containsMultiKeyMapping(slices.Collect(maps.Values(call.kwargs)))
}

func containsMultiKeyMapping(v any) bool {
	if m, ok := v.(*orderedMap); ok {
		return len(m.keys) > 1 || containsMultiKeyMapping(slices.Collect(maps.Values(m.values)))
	}
	list, _ := v.([]any)
	return slices.ContainsFunc(list, containsMultiKeyMapping)
}

func isKeywordArgument(arg any) bool {
	text, _ := arg.(string)
	return keywordArgument.MatchString(text)
}

// findUnsupportedValue returns the first value in v that the importer couldn't represent, such as !!binary data. It
// searches lists and mappings at any depth.
func findUnsupportedValue(v any) (value unsupportedValue, found bool) {
	var children []any
	switch v := v.(type) {
	case unsupportedValue:
		return v, true
	case []any:
		children = v
	case *orderedMap:
		for _, key := range v.keys {
			children = append(children, key, v.values[key])
		}
	}

	for _, child := range children {
		if value, found := findUnsupportedValue(child); found {
			return value, true
		}
	}
	return "", false
}

// formatArgument formats v for Salt's command line, which parses each argument as YAML.
func formatArgument(v any) string {
	text, _ := v.(string) // empty for other types, which plainText then doesn't match
	_, isYAMLWord := yamlWords[text]
	hasSpecialMeaning := isYAMLWord || text == "None" || strings.HasSuffix(text, ":")
	if plainText.MatchString(text) && !hasSpecialMeaning {
		return text
	}

	// Escape each #, because Salt doesn't remove the quotes from text that contains a literal one.
	return strings.ReplaceAll(formatValue(v), "#", `\x23`)
}

// formatValue formats v as YAML 1.1 on one line.
func formatValue(v any) string {
	var items []string
	switch v := v.(type) {
	case *orderedMap:
		for _, key := range v.keys {
			items = append(items, formatValue(key)+": "+formatValue(v.values[key]))
		}
		return "{" + strings.Join(items, ", ") + "}"
	case nil:
		return "null"
	case string:
		return strconv.Quote(v) // YAML has all of Go's escapes
	case float64:
		return formatFloat(v)
	case []any:
		for _, item := range v {
			items = append(items, formatValue(item))
		}
		return "[" + strings.Join(items, ", ") + "]"
	}
	return fmt.Sprint(v)
}

// formatFloat formats f as a YAML 1.1 float. It always includes a decimal point, because YAML 1.1 reads 1e+20 as a
// string.
func formatFloat(f float64) string {
	mantissa, exponent, hasExponent := strings.Cut(strconv.FormatFloat(f, 'g', -1, 64), "e")
	if !strings.Contains(mantissa, ".") {
		mantissa += ".0"
	}
	if hasExponent {
		return mantissa + "e" + exponent
	}
	return mantissa
}
