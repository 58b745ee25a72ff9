package config

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/syscollective/saltpeter/internal/model"
)

// problemsAtPath returns the problems reported for the key at path, one per line.
func problemsAtPath(r *Result, path string) string {
	var all []string
	for _, p := range r.Diagnostics {
		if p.Path == path {
			all = append(all, p.Level+": "+p.Message+" ("+p.Hint+")")
		}
	}
	return strings.Join(all, "\n")
}

func TestEnvWarnsAboutUnexpandedValues(t *testing.T) {
	const warningFormat = "warning: contains %s, which the command gets literally: " +
		"nothing in env is expanded (set it in the command: export V=\"…\"; …)"
	for value, want := range map[string]string{
		"$HOME/bin:$PATH":           "$HOME",
		"/opt/bin:${PATH}":          "$PATH",
		"~/backup":                  "~",
		"%h/backup":                 "%h",
		"/opt/bin:~/bin":            "~",
		"$OTHER":                    "$OTHER",
		"-Xmx1g -Dhome=${HOME:-/}":  "$HOME",
		"run $SP_JOB_NAME":          "$SP_JOB_NAME",
		"at most ${SP_TIMEOUT}s":    "$SP_TIMEOUT",
		"$DATA/x":                   "a variable",
		"$(cat /run/password)":      "a command",
		"backup-`date +%F`.tar":     "a command",
		"pa$$word":                  "",
		"p$a/b:$1$c":                "",
		"$2y$10$abcdefgh/ijklm.nop": "",
		"{HOME} ~user %H:%M ~":      "",
		"${time} ${level}":          "",
		"a `b` c":                   "",
		"5$":                        "",
	} {
		r := loadYAML("j: {schedule: never, targets: a, command: b, env: {OTHER: x, V: '" + value + "'}}\n")
		got, expected := problemsAtPath(r, "j.env.V"), ""
		if want != "" {
			expected = fmt.Sprintf(warningFormat, want)
		}
		if got != expected {
			t.Errorf("%s:\ngot  %s\nwant %s", value, got, expected)
		}
	}
	r := loadYAML("j: {schedule: never, targets: a, command: b, env: {DB_PASSWORD: '$abc/def'}}\n")
	if got := problemsAtPath(r, "j.env.DB_PASSWORD"); got != "" {
		t.Errorf("DB_PASSWORD has problems, want none: %s", got)
	}
}

func TestCommandWarnsAboutLegacyVariables(t *testing.T) {
	for job, want := range map[string]string{
		"command: logger $SP_COMMAND":                                    "SP_COMMAND",
		"command: 'logger ${SP_TIMEOUT}s', timeout: 5m":                  "write 300 instead",
		"command: 'printenv SP_LOCKFILE SP_LOCKFILE SP_JOB_NAME'":        "SP_LOCKFILE",
		"command: 'SP_TIMEOUT=3; logger $SP_TIMEOUT'":                    "",
		"command: logger $SP_TIMEOUT, env: {SP_TIMEOUT: 60}":             "",
		"command: logger $SP_JOB_INSTANCE_NAME $SP_MACHINE_ID $SP_USERS": "",
		"command: logger $SP_COMMAND, use_wrapper: false":                "",
	} {
		got := problemsAtPath(loadYAML("j: {schedule: never, targets: a, "+job+"}\n"), "j.command")
		if (want == "" && got != "") || !strings.Contains(got, want) ||
			strings.Count(got, "warning: ") != min(len(want), 1) {
			t.Errorf("%s: problems = %q, want %q", job, got, want)
		}
	}
}

func TestCommandWarnsAboutHiddenPipeFailure(t *testing.T) {
	const want = "warning: can succeed even if pg_dump fails in its pipe (run the pipe with bash -o pipefail -c '…')"
	r := loadYAML("j: {schedule: never, targets: a, command: pg_dump a | grep . | gzip}\n")
	if got := problemsAtPath(r, "j.command"); got != want {
		t.Errorf("problems = %q, want the warning about a hidden pipe failure", got)
	}
}

// Pipelines that check files with --strict must keep passing.
func TestCommandWarnsAboutContainerWithoutFailingStrictCheck(t *testing.T) {
	r := loadYAML("j: {schedule: never, targets: a, command: docker run --rm image}\n")

	got := problemsAtPath(r, "j.command")

	if !strings.HasPrefix(got, "warning: the container of docker run can outlive a timeout") {
		t.Errorf("problems = %q, want the warning about the container", got)
	}
	if slices.ContainsFunc(r.Diagnostics, func(p model.Diagnostic) bool { return p.HasNoEffect }) {
		t.Error("the warning would fail --strict")
	}
}
