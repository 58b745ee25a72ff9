package main

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/apitest"
	"github.com/syscollective/saltpeter/api/summary"
	"github.com/syscollective/saltpeter/internal/model"
)

// runOnTerminal runs a command line as if on a terminal, with typed as the user's input.
func runOnTerminal(t *testing.T, n *apitest.Node, typed string, args ...string) (code int, out, errs string) {
	t.Helper()
	return runOnTerminalAt(t, n, serve(t, n), typed, args...)
}

// runOnTerminalAt is like runOnTerminal, but sends the requests to addr.
func runOnTerminalAt(t *testing.T, n *apitest.Node, addr, typed string, args ...string) (code int, out, errs string) {
	t.Helper()
	var o, e syncBuffer
	code = run(t.Context(), processEnv{
		in:         strings.NewReader(typed),
		out:        &o,
		errOut:     &e,
		stdoutTTY:  true,
		stdinTTY:   true,
		termWidth:  80,
		errWidth:   80,
		now:        n.Now,
		socketPath: "/nonexistent",
		dial:       dialTestServer,
		getenv:     func(name string) string { return map[string]string{"SPCTL_ADDR": addr, "NO_COLOR": "1"}[name] },
	}, args)
	return code, o.String(), e.String()
}

// On a terminal, killing a run or blocking all jobs requires the user to answer yes.
func TestConfirmationPrompts(t *testing.T) {
	for _, test := range []struct {
		args     []string
		question string
	}{
		{[]string{"kill", activeRun}, "on 2 machines? [y/N]"},
		{[]string{"maintenance", "on", "--all", "--for", "1h"}, "Keep all jobs from starting? [y/N]"},
	} {
		for typed, want := range map[string]int{"\n": exitConflict, "no\n": exitConflict, "y\n": 0, "": exitConflict} {
			n := apitest.SampleNode()
			code, _, errs := runOnTerminal(t, n, typed, test.args...)
			if code != want || !strings.Contains(errs, test.question) || (len(n.Actors()) > 0) != (want == 0) {
				t.Errorf("%v, answer %q: exit %d, %d changes; want a prompt, and changes only on yes: %s",
					test.args, typed, code, len(n.Actors()), errs)
			}
		}
		_, _, errs := runOnTerminal(t, apitest.SampleNode(), "n\n", test.args...)
		assertMatches(t, errs, `\[y/N\] Canceled$`)
		code, _, errs := runOnTerminal(t, apitest.SampleNode(), "", append(test.args, "-y")...)
		if code != 0 || strings.Contains(errs, "[y/N]") {
			t.Errorf("%v -y: exit %d, want 0 and no prompt: %s", test.args, code, errs)
		}
	}
}

// On a terminal, spctl logs removes control sequences from the output, except with --raw.
func TestLogsSanitizesOutputOnTerminal(t *testing.T) {
	const printed = "10%\r100%\n\x1b[2J\x1b]0;title\x07\x1b[31mred\nnot red"
	n := apitest.New()
	n.AddJob("j", nil)
	r := n.AddRun("j", n.Now(), "a", "b")
	n.AppendOutput(r.Num, 0, []byte(printed))
	_, out, _ := runOnTerminal(t, n, "", "logs", r.ID)
	if want := "a │ 100%\na │ \x1b[31mred\x1b[0m\na │ not red\n"; out != want {
		t.Errorf("got %q, want %q", out, want)
	}
	_, out, _ = runOnTerminal(t, n, "", "logs", r.ID, "-m", "a")
	if out != "100%\n\x1b[31mred\x1b[0m\nnot red\n" {
		t.Errorf("single machine: stdout = %q, want sanitized lines without a prefix", out)
	}
	_, out, _ = runOnTerminal(t, n, "", "logs", r.ID, "-m", "a", "--raw")
	if out != printed {
		t.Errorf("raw: stdout = %q, want the output unchanged", out)
	}
}

// A file that receives a secret becomes private, whatever mode the shell created it with.
func TestKeygenMakesOutputFilePrivate(t *testing.T) {
	f, err := os.OpenFile(filepath.Join(t.TempDir(), "key"), os.O_CREATE|os.O_RDWR, 0o644)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	code := run(t.Context(), processEnv{
		out: f, errOut: io.Discard, now: apitest.New().Now, getenv: func(string) string { return "" },
	}, []string{"keygen"})
	if info, err := f.Stat(); err != nil || code != 0 || info.Mode().Perm() != 0o600 || info.Size() == 0 {
		t.Errorf("exit %d, mode %v, err = %v; want exit 0 and a nonempty file with mode 0600", code, info.Mode(), err)
	}
}

func TestAuthWarningShownOncePerUser(t *testing.T) {
	n, home := apitest.SampleNode(), t.TempDir()
	addr := serve(t, n)
	for i, want := range []bool{true, false} {
		var o, e syncBuffer
		run(t.Context(), processEnv{out: &o, errOut: &e, now: n.Now, dial: dialTestServer,
			getenv: func(name string) string {
				return map[string]string{"SPCTL_ADDR": addr, "HOME": home}[name]
			}}, []string{"jobs"})
		if strings.Contains(e.String(), api.AuthOffBanner) != want {
			t.Errorf("call %d: stderr = %s, want the auth warning on the first call only", i+1, e.String())
		}
	}
}

// The exit code lets monitoring detect invalid configuration files.
func TestStatusFailsWithInvalidFiles(t *testing.T) {
	n := apitest.SampleNode()
	n.SetStatus(func(s *summary.NodeStatus) { s.Diagnostics = []model.Diagnostic{{Level: "error", Message: "broken"}} })
	if code, _, _ := runSpctl(t.Context(), n, serve(t, n), nil, "status"); code != exitFailed {
		t.Errorf("exit %d, want exitFailed", code)
	}
}

func TestLogsKeepLongMachineNamesApartOnTerminal(t *testing.T) {
	const name = "db.frankfurt.prod.example.com"
	for other, want := range map[string]string{
		"db.frankfurt.prod.example.net":  name + " │ done\n",
		"web.frankfurt.prod.example.com": "db  │ done\n",
	} {
		n := apitest.New()
		n.AddJob("j", nil)
		r := n.AddRun("j", n.Now(), name, other)
		n.AppendOutput(r.Num, 0, []byte("done\n"))

		_, out, _ := runOnTerminal(t, n, "", "logs", r.ID)

		if out != want {
			t.Errorf("beside %s: got %q, want %q", other, out, want)
		}
	}
}

func TestDetailsSayEachThingOnceOnTerminal(t *testing.T) {
	n := apitest.New()
	n.AddJob("j", nil)
	r := n.AddRun("j", n.Now(), "db07")
	n.FinishTarget(r.Num, 0, model.OK, 0)

	_, job, _ := runOnTerminal(t, n, "", "jobs", "show", "j")
	_, run, _ := runOnTerminal(t, apitest.SampleNode(), "", "runs", "show", failedRun)

	if strings.Count(job, r.ID) != 1 || strings.Contains(run, "Claimed") {
		t.Errorf("want the last run once, and no Claimed that equals Started:\n%s%s", job, run)
	}
}
