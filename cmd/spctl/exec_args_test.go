package main

import (
	"fmt"
	"strings"
	"testing"

	"github.com/syscollective/saltpeter/api/apitest"
	"github.com/syscollective/saltpeter/internal/model"
)

// runExec runs spctl exec with the space-separated words, in which "_" represents a space. It returns the exit code, a
// description of the started run (empty if none), and everything that was printed.
func runExec(t *testing.T, words string) (code int, started, printed string) {
	t.Helper()
	args := []string{"exec", "--background"}
	for word := range strings.FieldsSeq(words) {
		args = append(args, strings.ReplaceAll(word, "_", " "))
	}
	n := apitest.New()
	code, out, errs := runSpctl(t.Context(), n, serve(t, n), nil, args...)
	view, err := n.Read(t.Context(), true)
	if err != nil {
		t.Fatal(err)
	}
	if s, _ := view.Job(model.ExecJob); s.Job != nil {
		started = fmt.Sprintf("%s %v %s: %s", s.Job.TargetType, s.Job.Targets, s.Job.Timeout, s.Job.Command)
	}
	return code, started, out + errs
}

func TestExecAcceptsClearArguments(t *testing.T) {
	for words, want := range map[string]string{
		"web-1 -- echo -q kept":          "glob [web-1] 1h0m0s: echo -q kept",
		"web-1 -- git log -- file":       "glob [web-1] 1h0m0s: git log -- file",
		"-- web-1 ls -l":                 "glob [web-1] 1h0m0s: ls -l",
		"web-1 echo hello":               "glob [web-1] 1h0m0s: echo hello",
		"web-1,web-2 -- true":            "list [web-1 web-2] 1h0m0s: true",
		"web-1,_web-2 -- true":           "list [web-1 web-2] 1h0m0s: true",
		"web-[1,2] -- true":              "glob [web-[1,2]] 1h0m0s: true",
		"L@a,b --type compound -- true":  "compound [L@a,b] 1h0m0s: true",
		"web-1 --timeout 90 -- true":     "glob [web-1] 1m30s: true",
		"--timeout 2d web-1 true":        "glob [web-1] 48h0m0s: true",
		"web-1 --timeout 0 df_-h":        "glob [web-1] 1h0m0s: df -h",
		"web-1 df_-h --timeout 5m -y -q": "glob [web-1] 5m0s: df -h",
	} {
		if code, started, printed := runExec(t, words); code != 0 || started != want {
			t.Errorf("%s: exit %d, started %q; want exit 0 and %q\n%s", words, code, started, want, printed)
		}
	}
}

func TestExecWarnsAboutOptionsAfterCommand(t *testing.T) {
	for _, tc := range []struct{ words, timeout, command string }{
		{"web-1 uptime -y", "1h0m0s", "uptime"},
		{"web-1 true -o json -y", "1h0m0s", "true"},
		{"web-1 systemctl restart nginx --timeout=5m -q", "5m0s", "systemctl restart nginx"},
		{"web-1 df -- -h /", "1h0m0s", "df -h /"},
		{"web-1 df --timeout 90s -- -h", "1m30s", "df -h"},
	} {
		t.Run(tc.words, func(t *testing.T) {
			code, started, printed := runExec(t, tc.words)

			want := "glob [web-1] " + tc.timeout + ": " + tc.command
			if code != 0 || started != want || !strings.Contains(printed, "the command is "+tc.command+",") {
				t.Errorf("exit %d, started %q; want exit 0, %q and a warning in\n%s", code, started, want, printed)
			}
		})
	}
}

func TestExecRejectsAmbiguousArguments(t *testing.T) {
	for words, want := range map[string]string{
		"web-1 web-2 -- echo restarting":  `unexpected "web-2" between TARGETS and --`,
		"web-1 -y web-2 --note x -- true": `unexpected "web-2"`,
		"web-1 git log -- file":           `unexpected "git"`,
		"web-1 echo -q kept":              `"-q" could be an option`,
		"web-1 df -h":                     `"-h" could be an option`,
		"web-1 ls -y -l":                  `"-y" could be an option`,
		"web-1 uptime --":                 `unexpected "uptime"`,
		"web-1 ./my_script -q file":       `"-q" could be an option`,
		"web-*,db-* -- true":              "--type compound",
		"web-1, web-2 echo hi":            "ends with a comma",
		"web-1 --note -- echo hi":         "--note needs a value",
		"web-1 --user= -- id":             "--user is empty",
		"web-1 -- touch caf\xe9":          "not UTF-8",
		"web-1 --":                        "COMMAND is missing",
		"web-1 --timeout -5 -- true":      "not a duration",
		"web-1 --nope -- true":            "unknown flag",
		"web-1 --color sometimes -- true": "--color",
	} {
		code, started, printed := runExec(t, words)
		if code != exitUsage || started != "" || !strings.Contains(printed, want) {
			t.Errorf("%s: exit %d, started %q; want no start and a usage error with %q in\n%s",
				words, code, started, want, printed)
		}
	}
}

func TestExecHelpAfterTargets(t *testing.T) {
	code, started, printed := runExec(t, "web-1 --help")
	if code != 0 || started != "" || !strings.Contains(printed, "Usage:") {
		t.Errorf("exit %d, started %q; want exit 0, no start and the usage text\n%s", code, started, printed)
	}
}

func TestExecRejectsMachineAsCommand(t *testing.T) {
	n, addr := serveWithFakeSalt(t)
	for _, word := range []string{"db07", "db07,db08"} {
		code, _, errs := runSpctl(t.Context(), n, addr, nil, "exec", "--background", "db19", word, "uptime")
		if code != exitUsage || !strings.Contains(errs, word+`" could be a machine`) {
			t.Errorf("exit %d, want a usage error saying the word could be a machine: %s", code, errs)
		}
	}
}
