package crontab

import (
	"fmt"
	"strings"
	"testing"
)

// convertWithValidJob converts a system crontab that consists of line and one valid job.
func convertWithValidJob(line string, inCronDir bool, opts Options) (jobs []Job, notes string) {
	text := []byte(line + "\n0 3 * * * root /valid\n")
	jobs, list := Convert([]Source{{Name: "tab", Path: "/copy/a", InCronDir: inCronDir, Text: text}}, opts)
	return jobs, fmt.Sprint(list)
}

// The expected results are those of cron 3.0pl1-162.
func TestDebianSyntaxErrorSkipsFile(t *testing.T) {
	for line, want := range map[string]string{ // want is empty if cron reads the file
		"0 0 * * monday root x": `a bad day of week ("monday")`,
		"5/10 * * * * root x":   "a bad minute",
		"70-1 * * * * root x":   "a bad minute",
		"1, * * * * root x":     "a bad minute",
		"~ * * * * root x":      "a bad minute",
		"-0 0 * * * root x":     "a bad minute",
		"export A=b":            "a bad minute",
		"@every_minute root x":  "an unknown schedule",
		"@daily root":           "a job without a user or a command",
		"@daily /bin/x all":     "a job without a user or a command",
		`Y="a\"b"`:              "a badly quoted variable",
		`Y="a" # comment`:       "a badly quoted variable",
		`Y="a`:                  "a badly quoted variable",
		"\r":                    "a Windows line ending",
		"\ufeff# comment":       "a byte order mark",
		`Y=a"b`:                 "",
		`"A B" = '' `:           "",
		"@reboot root x":        "",
		"@daily root -n x":      "",
		"5-1 * * * * root x":    "",
		"1#2,99 * * * * root x": "",
		"0~30 * * * * root x":   "",

		"@daily root " + strings.Repeat("x", 998): "",
		"@daily root " + strings.Repeat("x", 999): "a command of more than 998 bytes",
	} {
		jobs, notes := convertWithValidJob(line, true, Options{Cron: Debian, HasUserColumn: true})
		if want == "" && (len(jobs) == 0 || strings.Contains(notes, "cron ignores")) {
			t.Errorf("%q: got %d jobs and notes %s, want the file imported", line, len(jobs), notes)
		}
		if want != "" && (len(jobs) > 0 || !strings.Contains(notes, "ignores this file: line 1 has "+want)) {
			t.Errorf("%q: got %d jobs and notes %s, want the file skipped for %s", line, len(jobs), notes, want)
		}
	}
}

func TestOnlyUnterminatedEntrySkipsDebianFile(t *testing.T) {
	for lastLine, wantJobs := range map[string]int{"": 1, " \t": 1, "# end": 1, "  # end": 1, "@daily root x": 0} {
		source := Source{Name: "tab", Path: "/copy/a", InCronDir: true, Text: []byte("@daily root /a\n" + lastLine)}
		if jobs, notes := Convert([]Source{source}, Options{Cron: Debian, HasUserColumn: true}); len(jobs) != wantJobs {
			t.Errorf("last line %q: got %d jobs, want %d; notes: %v", lastLine, len(jobs), wantJobs, notes)
		}
	}
}

func TestUncertainDebianSyntaxErrorOnlyWarns(t *testing.T) {
	const badLine = "0 0 * * monday root x"
	for _, tc := range []struct {
		line        string
		inCronDir   bool
		opts        Options
		wantWarning bool
	}{
		{badLine, false, Options{Cron: Debian, HasUserColumn: true}, true},
		{badLine, true, Options{FallbackCron: Debian, HasUserColumn: true}, true},
		{badLine, true, Options{Cron: Cronie, HasUserColumn: true}, false},
		{"MAILTO=", true, Options{Cron: Debian, HasUserColumn: true}, true},
		{"@daily php cron.php", true, Options{Cron: Debian, HasUserColumn: true}, true},
		{"@daily /bin/x all\n@daily root /y", true, Options{Cron: Debian}, true},
	} {
		jobs, notes := convertWithValidJob(tc.line, tc.inCronDir, tc.opts)
		if len(jobs) == 0 || strings.Contains(notes, "ignores a whole file") != tc.wantWarning {
			t.Errorf("%+v: got %d jobs and notes %s", tc, len(jobs), notes)
		}
	}
}

func TestTextAfterTimeFieldIsReportedAsDebianReadsIt(t *testing.T) {
	for expr, want := range map[string]string{
		"* * * * 2#1":      "2",
		"* 23~23 * * *":    "23",
		"0-59-9 * * * *":   "0-59",
		"*5 * * * *":       "*",
		"*/5/2 * * * *":    "*/5",
		"1,2#3,99 * * * *": "1,2",
	} {
		jobs, notes := convertWithValidJob(expr+" root x", true, Options{Cron: Debian, HasUserColumn: true})
		if len(jobs) != 1 || strings.Contains(notes, "never ran") ||
			!strings.Contains(notes, fmt.Sprintf("reads the field as %q", want)) {
			t.Errorf("%s: got %d jobs and notes %s, want the field read as %q", expr, len(jobs), notes, want)
		}
	}
}
