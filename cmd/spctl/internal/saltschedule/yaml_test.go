package saltschedule

import (
	"strings"
	"testing"
)

func TestParseYAMLNamesOverlookedCharacters(t *testing.T) {
	for text, want := range map[string]string{
		"schedule:\n\tping: {}\n":                   "line 2 is indented with a tab",
		"ping:\n  hours:\u00a01\n  function: a.b\n": "line 2 has a no-break space",
		"```yaml\nschedule: {}\n```\n":              "line 1 is a Markdown fence",
	} {
		if _, err := parseYAML([]byte(text)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("parseYAML(%q) = %v, want an error with %q", text, err, want)
		}
	}
}
