package crontab

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/syscollective/saltpeter/config"
)

func TestLineWithFinalBackslashIsLeftOut(t *testing.T) {
	for _, tc := range []struct {
		name, command, cron string
		isLeftOut           bool
	}{
		{"one", `find /srv/tmp -delete \`, Cronie, true},
		{"before blanks and CR", "find /srv/tmp -delete \\ \t\r", Cronie, true},
		{"three", `rm -r /srv\\\`, Debian, true},
		{"two that Debian makes one", `rm -r /srv \\`, Debian, true},
		{"in the input", `sh%rm -r /srv \`, Cronie, true},
		{"escaped", `echo \\`, Cronie, false},
		{"before a semicolon", `find /srv -exec true {} \;`, Debian, false},
	} {
		t.Run(tc.name, func(t *testing.T) {
			jobs, notes := convertLines(t, Options{LacksUserColumn: true, Cron: tc.cron}, "", "@daily "+tc.command)

			hasNote := slices.ContainsFunc(notes, func(n Note) bool {
				return n.Skipped && n.Line == 1 && strings.Contains(n.Text, "backslash")
			})
			if hasNote != tc.isLeftOut || (len(jobs) == 0) != tc.isLeftOut {
				t.Errorf("jobs = %+v, notes = %v; want left out = %t", jobs, notes, tc.isLeftOut)
			}
		})
	}
}

func TestCommandAfterMacroIsUnchanged(t *testing.T) {
	const command = "tar  -C /Srv ~ -cf /x.tar"

	jobs, notes := convertPersonal("@daily " + command + "\n")

	if jobs[0].Command != command || len(notes) > 0 {
		t.Errorf("command = %q, notes = %v; want %q and no notes", jobs[0].Command, notes, command)
	}
}

func TestCommentsAreKept(t *testing.T) {
	for _, tc := range []struct{ name, above, description, comment string }{
		{"above an old time", "# Dumps\n#0 2 * * * root dump", "Dumps", ""},
		{"above a macro alone", "# Dumps\n# @hourly", "Dumps", ""},
		{"around an old time", "# Dumps\n#@reboot root dump -v\n# Moved", "Dumps\nMoved", ""},
		{"above another job", "# Sweeps\n#0 2 * * * root sweep\n# Dumps\n#@hourly root dump", "Dumps", "Sweeps"},
		{"dom and dow in words", "# Random delay, before the shutdown", "Random delay, before the shutdown", ""},
		{"dom and dow as words", "# Either dom or dow", "Either dom or dow", ""},
		{"except the column header", "# m h  dom mon dow\tuser command", "", ""},
	} {
		t.Run(tc.name, func(t *testing.T) {
			jobs, _ := convertLines(t, Options{HasUserColumn: true}, "", tc.above, "0 3 * * * root dump")

			if jobs[0].Description != tc.description || strings.Join(jobs[0].Comment, "\n") != tc.comment {
				t.Errorf("description = %q, comment = %q; want %q and %q",
					jobs[0].Description, jobs[0].Comment, tc.description, tc.comment)
			}
		})
	}
}

func TestUnexpandedVariableIsSetInCommand(t *testing.T) {
	const variables = "LOGS=$HOME/it's\nBIN=~/bin\nEARLY=$LATE\nLATE=plain\n"
	const want = "$HOME/it's\n~/bin\n$LATE\nplain\n"
	for _, rest := range []string{
		"@daily printenv LOGS BIN EARLY LATE # comment",
		"@daily sh%printenv LOGS BIN EARLY LATE",
		"SHELL=/bin/bash\n@daily printenv LOGS BIN EARLY LATE | cat",
	} {
		t.Run(rest, func(t *testing.T) {
			jobs, notes := convertPersonal(variables + rest + "\n")
			job := loadJobs(t, jobs).Jobs[0]
			cmd := exec.CommandContext(t.Context(), "/bin/sh", "-c", job.Command)
			cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "LATE=" + job.Env["LATE"]}

			output, err := cmd.Output()

			if err != nil || string(output) != want || job.Env["LOGS"] != "" {
				t.Errorf("%s with %v printed %q, %v; want %q", job.Command, job.Env, output, err, want)
			}
			if len(notes) == 0 || !strings.Contains(notes[0].Text, "LOGS contains $HOME") {
				t.Errorf("notes = %v, want one about LOGS", notes)
			}
		})
	}
}

func TestJobThatConfigRejectsIsLeftOut(t *testing.T) {
	value := strings.Repeat("x", 100_000)
	for _, tc := range []struct{ name, variables, want string }{
		{"too large", "A=" + value + "\nB=" + value, "too large"},
		{"NUL", "A=1\nB=\x00", "NUL"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			jobs, _ := convertPersonal("@daily good\n" + tc.variables + "\n@daily bad\n")

			jobs, notes := RemoveInvalidJobs(jobs)

			if len(jobs) != 1 || len(notes) != 1 || !notes[0].Skipped || notes[0].Line != 4 ||
				!strings.Contains(notes[0].Text, tc.want) {
				t.Errorf("got %d jobs and the notes %.300v; want one job, and line 4 left out", len(jobs), notes)
			}
		})
	}
}

func TestOversizedCrontabIsLeftOutEarly(t *testing.T) {
	var alternating strings.Builder
	for i := range 2000 {
		fmt.Fprintf(&alternating, "V%d=1\n@daily job%[1]d\n", i)
	}
	for _, tc := range []struct{ name, text, want string }{
		{"lines", strings.Repeat("x\n", maxLines+1), "lines"},
		{"long line", "@daily " + strings.Repeat("(", maxLineBytes) + "\n", "line 1"},
		{"variables between lines", alternating.String(), "variables"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			var jobs []Job
			var notes []Note

			allocations := testing.AllocsPerRun(1, func() { jobs, notes = convertPersonal(tc.text) })

			if len(jobs) > 0 || len(notes) != 1 || !notes[0].Skipped || !strings.Contains(notes[0].Text, tc.want) {
				t.Errorf("got %d jobs and the notes %.300v; want one note about %s", len(jobs), notes, tc.want)
			}
			if allocations > 500_000 {
				t.Errorf("made %.0f allocations, want at most 500,000", allocations)
			}
		})
	}
}

// invalidKeyPattern matches the errors that a crontab's own text can cause.
var invalidKeyPattern = regexp.MustCompile(`job: [\w.-]+(\.(command|user|cwd|env)\b|: the job is too large)`)

// FuzzConvert checks that the jobs of any crontab load, and keep their commands and variables.
func FuzzConvert(f *testing.F) {
	files, _ := filepath.Glob("testdata/*.crontab")
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(text, false)
	}
	f.Add([]byte("# -a\rb: 1\x01\u2028c\nA=~\n-~ 1 * * * -n su -c 'rake a:b' x%\ta %\n"), true)
	for _, odd := range append(strings.Split(" \t\r\x01\x7f\u0085\u2028\ufeff~#'!", ""), "<<") {
		text := "#_a_\n#_\n_=_\nA=_a_\nB=\"_\"\n@daily a _ b\n@daily _a%_b%_%_\n@daily %_\n@daily cat%a_%\n"
		f.Add([]byte(strings.ReplaceAll(text, "_", odd)), false)
	}
	f.Fuzz(func(t *testing.T, text []byte, isDebian bool) {
		opts := Options{FallbackCron: Cronie}
		if isDebian {
			opts.FallbackCron = Debian
		}

		jobs, _ := Convert([]Source{{Name: "c", Machine: "m", Text: text}}, opts)
		jobs, notes := RemoveInvalidJobs(jobs)

		for _, note := range notes {
			if !invalidKeyPattern.MatchString(note.Text) {
				t.Errorf("a job was written wrongly: %s", note)
			}
		}
		if len(jobs) == 0 {
			return
		}
		slices.SortFunc(jobs, func(a, b Job) int { return strings.Compare(a.Name, b.Name) })
		for i, loaded := range loadJobs(t, jobs).Jobs {
			original := jobs[i].entry.originalCommand
			if !strings.ContainsAny(original, `%\`) && !strings.Contains(string(text), original) {
				t.Errorf("the command %q is not in the crontab", original)
			}
			if loaded.Command != jobs[i].Command {
				t.Errorf("the command %q is loaded as %q", jobs[i].Command, loaded.Command)
			}
			for _, v := range jobs[i].Env {
				if loaded.Env[v.Name] != v.Value {
					t.Errorf("the variable %q is loaded as %q", v, loaded.Env[v.Name])
				}
			}
		}
	})
}

func loadJobs(t *testing.T, jobs []Job) *config.Result {
	t.Helper()
	text, err := EncodeYAML(jobs)
	result := config.Parse([]config.File{{Name: "c.yaml", Data: text}})
	if err != nil || !result.OK() || len(result.Jobs) != len(jobs) {
		t.Fatalf("%d jobs don't load: %v\n%s\n%s", len(jobs), err, text, result)
	}
	return result
}
