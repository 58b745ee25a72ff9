package jsonyaml

import (
	"encoding/json"
	"reflect"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"
)

func TestConvertFormats(t *testing.T) {
	for _, test := range []struct{ name, json, want string }{
		{"nesting", `{"b":[{"x":1,"y":[]},[true,null]],"a":{"c":{}}}`,
			"b:\n  - x: 1\n    \"y\": []\n  - - true\n    - null\na:\n  c: {}\n"},
		{"plain text", `["web-1","0 2 * * *","a:b","1ae0","0.1.0"]`, "- web-1\n- 0 2 * * *\n- a:b\n- 1ae0\n- 0.1.0\n"},
		{"booleans of YAML 1.1", `{"on":"No"}`, "\"on\": \"No\"\n"},
		{"numbers of YAML 1.1", `["22:30","1_000","0b1"]`, "- \"22:30\"\n- \"1_000\"\n- \"0b1\"\n"},
		{"time of YAML 1.1", `["2026-01-02 3:04:05 +1"]`, "- \"2026-01-02 3:04:05 +1\"\n"},
		{"special keys", `{"<<":"="}`, "\"<<\": \"=\"\n"},
		{"syntax", `["*/5","it's: #1"]`, "- '*/5'\n- 'it''s: #1'\n"},
		{"control characters", `["\u007f\u0085\u0093\u2028"]`, `- "\x7f\u0085\u0093\u2028"` + "\n"},
		{"exponents", `[1e-7,1.5E21,2.5]`, "- 1.0e-7\n- 1.5e+21\n- 2.5\n"},
		{"lines", `{"a":"1\n2\n","b":"1\n2","c":" 1\n2"}`, "a: |\n  1\n  2\nb: |-\n  1\n  2\nc: \" 1\\n2\"\n"},
	} {
		t.Run(test.name, func(t *testing.T) {
			if got, err := Convert([]byte(test.json)); got != test.want || err != nil {
				t.Errorf("Convert(%s) = %q, %v; want %q", test.json, got, err, test.want)
			}
		})
	}
}

func TestConvertRejectsInvalidJSON(t *testing.T) {
	for _, text := range []string{"", `{"a":`, `[1`, `{1:2}`, `]`} {
		if got, err := Convert([]byte(text)); err == nil {
			t.Errorf("Convert(%q) = %q, want an error", text, got)
		}
	}
}

func FuzzConvertKeepsText(f *testing.F) {
	for _, text := range []string{
		"", "~", "0o7", "0_x1", "1e3", ".inf", "- a", "... a", "a ", "a:", "\ufeff", "😀", "a\r\nb", "\n", "a\n\n",
		"a\n\n\tb\n", "a\n---\n# b", strings.Repeat("k", 2000),
	} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		raw, _ := json.Marshal(map[string]any{text: []any{text, map[string]any{text: text}}})
		var want, got any
		if err := json.Unmarshal(raw, &want); err != nil {
			t.Fatal(err)
		}

		converted, err := Convert(raw)
		if err != nil {
			t.Fatal(err)
		}

		if err := yaml.Unmarshal([]byte(converted), &got); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%q is read as %#v, %v; want %#v", converted, got, err, want)
		}
	})
}
