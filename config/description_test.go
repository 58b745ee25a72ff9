package config

import (
	"strings"
	"testing"
)

// No value of description is an error, because files could have the key before it had a meaning.
func TestDescriptionValues(t *testing.T) {
	full := strings.Repeat("ü", maxDescriptionLength)
	words := strings.Repeat("word ", maxDescriptionLength/5-2)
	for name, tt := range map[string]struct{ keys, want, warning string }{
		"text":         {"description: Dumps the “main” database", "Dumps the “main” database", ""},
		"number":       {"description: 3.10", "3.10", ""},
		"octal number": {"description: 010", "010", ""},
		"date":         {"description: 2026-01-10", "2026-01-10", ""},
		"boolean":      {"description: NO", "NO", ""},
		"empty text":   {"description: ' '", "", ""},
		"no value":     {"description:", "", "is empty"},
		"list":         {"description: [a, b]", "", "is a list, expected text"},
		"mapping":      {"description: {owner: dba}", "", "is a mapping, expected text"},
		"lines":        {"description: |\n  One\n    two\n  \n  three", "One\n  two\n\nthree", ""},
		"CRLF and tab": {`description: "a\r\nb\tc"`, "a\nb c", ""},
		"controls":     {`description: "\e[31ma\0b\a"`, "ab", "contains control characters"},
		"longest":      {"description: " + full, full, ""},
		"too long":     {"description: " + full + "x", full + "…", "has 2001 characters"},
		"cut in a link": {
			"description: " + words + "https://wiki.example/backup", strings.TrimSpace(words) + "…", "characters",
		},
		"capitalized": {"Description: a", "a", "is read as description"},
		"synonym":     {"comment: a", "", "write description?"},
		"job at its size limit": {
			"description: " + full + "\nx: " + strings.Repeat("x", maxEncodedSize-3*maxDescriptionLength),
			"", "too large",
		},
	} {
		t.Run(name, func(t *testing.T) {
			result := loadYAML(jobYAML(tt.keys))
			var warnings string
			for _, p := range result.Diagnostics {
				if p.Level == LevelError {
					t.Fatalf("unexpected error: %s", p.Message)
				}
				warnings += p.Message + " " + p.Hint + "\n"
			}
			if !strings.Contains(warnings, tt.warning) || (tt.warning == "" && warnings != "") {
				t.Errorf("warnings = %q, want %q", warnings, tt.warning)
			}
			if got := result.Jobs[0].Description; got != tt.want {
				t.Errorf("description = %q, want %q", got, tt.want)
			}
		})
	}
}
