package config

import (
	"strings"
	"testing"
)

func TestShellProblems(t *testing.T) {
	const ignored = "warning: is ignored: it is only for Windows ("
	for _, c := range []struct{ keys, path, want string }{
		{"shell: /bin/bash", "j.shell", ignored + "allowed: cmd, powershell, pwsh;"},
		{"shell: true", "j.shell", ignored + "allowed: cmd, powershell, pwsh;"},
		{"shell: [cmd]", "j.shell", ignored + "allowed: cmd, powershell, pwsh;"},
		{"shell: PowerShell", "j.shell", ignored + "did you mean"},
		{"shell: cmd\nuse_wrapper: true", "j.use_wrapper", "error: can't be combined with shell"},
		{"shell: cmd\nsplay: 1m", "j.splay", "error: needs the wrapper, which does the waiting on each machine " +
			"(leave out splay or shell)"},
		{"shell: cmd\nlimits: {nofile: 100}", "j.limits", "error: needs sp_wrapper on the machines (leave shell out)"},
		{"shell: cmd\nsecrets: {A: {file: /a}}", "j.secrets",
			"error: needs sp_wrapper on the machines (leave shell out)"},
		{"shell: cmd\nstart: claim", "j.start", "error: start: claim needs the wrapper (leave shell out"},
		{"shell: cmd\nenv: {A: b}", "j.env", "warning: is not passed to the command with shell"},
		{"shell: cmd\nenv: {A: b, V: a}\nparameters: {V: .+}", "j.env",
			"warning: only the defaults of parameters are passed to the command with shell, not A "},
		{"shell: cmd\ncwd: C:ops", "j.cwd", "warning: is not an absolute path"},
		{`cwd: C:\ops`, "j.cwd", "warning: is not an absolute path"},
	} {
		if got := problemsAtPath(loadYAML(jobYAML(c.keys)), c.path); !strings.HasPrefix(got, c.want) {
			t.Errorf("%q: problems = %q, want %q", c.keys, got, c.want)
		}
	}
}

// Windows paths are valid, and the checks for /bin/sh don't apply to other shells.
func TestShellJobsWithoutProblems(t *testing.T) {
	for _, keys := range []string{
		"shell: cmd\ncommand: dir\nuse_wrapper: false",
		"shell: cmd\ncommand: dir\ncwd: C:\\ops",
		"shell: cmd\ncommand: dir\ncwd: d:/ops",
		"shell: cmd\ncommand: >\n  dir\n  /b",
		"shell: powershell\ncommand: C:\\ops\\a.ps1\ncwd: \\\\files\\ops",
		"shell: pwsh\ncommand: |\n  pg_dump app | gzip > a.gz\n  exit 3\ncwd: /srv",
		"shell: pwsh\ncommand: $DAY = $env:DAY; Remove-Item $DAY\nparameters: {DAY: '.*'}",
	} {
		if r := loadYAML("j:\n  schedule: never\n  targets: '*'\n" + indent(keys)); len(r.Diagnostics) > 0 {
			t.Errorf("%q: problems = %+v, want none", keys, r.Diagnostics)
		}
	}
}

func TestCmdRejectsSeveralLines(t *testing.T) {
	r := loadYAML("j:\n  schedule: never\n  targets: '*'\n" + indent("shell: cmd\ncommand: |\n  cd ops\n  dir"))
	if got := problemsAtPath(r, "j.command"); !strings.HasPrefix(got, "error: has several lines") {
		t.Errorf("problems = %q, want an error about several lines", got)
	}
}

func TestParameterDefaultsNeedNoWrapper(t *testing.T) {
	if got := problemsAtPath(loadYAML(jobYAML("shell: cmd\nenv: {V: a}\nparameters: {V: .+}")), "j.env"); got != "" {
		t.Errorf("problems = %q, want none", got)
	}
}
