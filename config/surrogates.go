package config

import (
	"encoding/json"
	"regexp"
	"strings"

	"go.yaml.in/yaml/v3"
)

// Ansible's to_json and Salt's tojson write an emoji as two escapes, such as \ud83d\ude00, which the YAML library
// rejects. So their backslashes are hidden from it. Only its result shows which pairs were inside double quotes.

// hiddenBackslash is a code point that Unicode reserves for a program's internal use.
const hiddenBackslash = "\ufdd0"

var (
	surrogatePairPattern = regexp.MustCompile(`\\u([dD][89abAB][[:xdigit:]]{2})\\u([dD][c-fC-F][[:xdigit:]]{2})`)
	hiddenPairPattern    = regexp.MustCompile("(?:" + hiddenBackslash + "u[[:xdigit:]]{4}){2}")
)

// restoreSurrogatePairs decodes the hidden pairs in double quotes, and writes the others as they were. n may be nil.
func restoreSurrogatePairs(n *yaml.Node) {
	if n == nil {
		return
	}
	n.Value = hiddenPairPattern.ReplaceAllStringFunc(n.Value, func(hidden string) string {
		pair := strings.ReplaceAll(hidden, hiddenBackslash, `\`)
		if n.Style&yaml.DoubleQuotedStyle != 0 {
			_ = json.Unmarshal([]byte(`"`+pair+`"`), &pair) // the pattern admits only valid escapes
		}
		return pair
	})
	for _, child := range n.Content {
		restoreSurrogatePairs(child)
	}
}
