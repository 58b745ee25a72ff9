package envfile

import (
	"strings"
	"testing"
)

func TestValueReadsShellAndLiteralFiles(t *testing.T) {
	const literal, differs = "line 1 is taken literally", "line 1 is read as a shell reads it"
	for _, tc := range []struct{ text, want, warning string }{
		// Both readings agree.
		{"KEY=hunter\n", "hunter", ""},
		{"export KEY='hunter $two'\n", "hunter $two", ""},
		{"KEY=\"hunter two\"\nA=$(date)\n", "hunter two", ""},
		{"A=1 KEY=hunter\n", "hunter", ""},
		{"KEY='hunter' # isn't 'old'\n", "hunter", ""},
		{"KEY=\n", "", "its value is empty"},
		{"KEY=\"\"\n", "", "its value is empty"},

		// The shell's value stays.
		{"KEY={\"hunter\":\"v\"}\n", "{hunter:v}", differs},
		{"KEY=hunter #two\n", "hunter", differs},
		{"KEY=hunter=db;Uid=app\n", "hunter=db", differs},
		{"KEY=C:\\hunter\n", "C:hunter", differs},
		{"A=hunter\nKEY=$A\n", "hunter", "line 2 is read as a shell"},

		// The line isn't written for a shell.
		{"KEY=hunter$word1\n", "hunter$word1", literal},
		{"KEY=$2y$10$hunter\n", "$2y$10$hunter", literal},
		{"KEY=\"hunter$$\"\n", "hunter$$", literal},
		{"KEY=hunter two  \n", "hunter two", literal},
		{"export KEY=hunter two\n", "hunter two", literal},
		{"KEY=https://hunter/x?a=1&b=2\n", "https://hunter/x?a=1&b=2", literal},
		{"KEY=hunter(1)<2>|3\n", "hunter(1)<2>|3", literal},
		{"KEY=hunter$(1\n", "hunter$(1", literal},
		{"KEY=hunter`1\n", "hunter`1", literal},
		{"KEY=\"hunter\nA=\"x\"\n", "\"hunter", literal},
		{"KEY=hunter's\nA=don't edit\n", "hunter's", literal},
		{"KEY=hunter`1\nA=b`c\n", "hunter`1", literal},
		{"KEY=\"hunter$two\" # prod\n", "hunter$two", literal},
		{"KEY=old\nKEY = hunter\n", "hunter", "line 2 is taken literally"},
		{"KEY=~hunter\n", "~hunter", literal},
		{"KEY=a b\nKEY=hunter two\n", "hunter two", "line 2 is taken literally"},

		// Another line isn't.
		{"KEY=hunter\nNOTE=don't edit\n", "hunter", literal},
		{"KEY='$(hunter)'\nA=(\n", "$(hunter)", literal},
		{"KEY=hunter\nA=\x00\n", "hunter", literal},
		{"KEY=hunter\n[ -f /a ] && . /a\n", "hunter", literal},
		{"A=it's\nKEY=hunter\nB=it's\n", "hunter", "line 2 is taken literally"},
		{"if true; then\n  KEY=hunter\nfi\n", "hunter", "line 2 is taken literally"},
	} {
		for _, text := range []string{tc.text, strings.ReplaceAll(tc.text, "\n", "\r\n")} {
			t.Run(text, func(t *testing.T) {
				got, warning, err := Value(text, "KEY")

				if err != nil || got != tc.want {
					t.Errorf("got %q, %v; want %q", got, err, tc.want)
				}
				isExpected := strings.HasPrefix(warning, tc.warning) && (warning == "") == (tc.warning == "")
				if !isExpected || strings.Contains(warning, "hunter") {
					t.Errorf("warning = %q, want %q without the value", warning, tc.warning)
				}
			})
		}
	}
}

func TestValueRejectsWhatOnlyShellCanCompute(t *testing.T) {
	for _, text := range []string{
		"KEY=$(hunter)",
		"KEY=\"$(hunter\n)\"",
		"KEY=`hunter`",
		"KEY=$((hunter+1))",
		"KEY=${A:-hunter}",
		"KEY=${HOME}/hunter",
		"A=$(hunter)\nKEY=$A",
		"KEY=$(hunter)\nNOTE=don't edit",
		"KEY=\"hunter\ntwo\"\nNOTE=don't edit",
		"if true; then\nKEY=a\nelse\nKEY=hunter\nfi",
		"KEY=a\nKEY+=hunter",
		"KEY=a\n[ -f /prod ] && KEY=hunter",
		"KEYS=hunter\n#KEY=hunter",
	} {
		t.Run(text, func(t *testing.T) {
			got, _, err := Value(text, "KEY")

			if err == nil || strings.Contains(err.Error(), "hunter") {
				t.Errorf("got %q, %v; want an error without the value", got, err)
			}
		})
	}
}
