package main

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/apitest"
	"github.com/syscollective/saltpeter/api/summary"
)

// atTerminal runs a command line as a person does who types something.
func atTerminal(t *testing.T, n *apitest.Node, typed string, args ...string) (code int, out, errs string) {
	t.Helper()
	var o, e buffer
	addr := serve(t, n)
	code = run(t.Context(), environment{
		in: strings.NewReader(typed), out: &o, errs: &e, tty: true, asks: true, width: 80, now: n.Now, socket: "/nonexistent",
		env: func(name string) string { return map[string]string{"SPCTL_ADDR": addr, "NO_COLOR": "1"}[name] },
	}, args)
	return code, o.String(), e.String()
}

// TestQuestions: what ends commands or stops everything is asked for on a terminal, and not done without a yes.
func TestQuestions(t *testing.T) {
	for _, test := range []struct {
		args     []string
		question string
	}{
		{[]string{"kill", goingRun}, "on 2 machines? [y/N]"},
		{[]string{"maintenance", "on", "--all", "--for", "1h"}, "Keep all jobs from starting? [y/N]"},
	} {
		for typed, want := range map[string]int{"\n": exitConflict, "no\n": exitConflict, "y\n": 0, "": exitConflict} {
			n := apitest.SampleNode()
			code, _, errs := atTerminal(t, n, typed, test.args...)
			if code != want || !strings.Contains(errs, test.question) || (len(n.Actors()) > 0) != (want == 0) {
				t.Errorf("%v, %q: exit %d, %d changes, %s", test.args, typed, code, len(n.Actors()), errs)
			}
		}
		if code, _, errs := atTerminal(t, apitest.SampleNode(), "", append(test.args, "-y")...); code != 0 || strings.Contains(errs, "[y/N]") {
			t.Errorf("%v -y: exit %d, %s", test.args, code, errs)
		}
	}
}

// TestOutputDoesNotSteerTheTerminal, and with --raw it is as it was.
func TestOutputDoesNotSteerTheTerminal(t *testing.T) {
	const printed = "10%\r100%\n\x1b[2J\x1b]0;title\x07\x1b[31mred\nnot red"
	n := apitest.New()
	n.AddJob("j", nil)
	r := n.AddRun("j", n.Now(), "a", "b")
	n.Print(r.Num, 0, []byte(printed))
	_, out, _ := atTerminal(t, n, "", "logs", r.ID)
	if want := "a │ 100%\na │ \x1b[31mred\x1b[0m\na │ not red\n"; out != want {
		t.Errorf("got %q, want %q", out, want)
	}
	if _, out, _ = atTerminal(t, n, "", "logs", r.ID, "-m", "a"); out != "100%\n\x1b[31mred\x1b[0m\nnot red\n" {
		t.Errorf("of one machine: %q", out)
	}
	if _, out, _ = atTerminal(t, n, "", "logs", r.ID, "-m", "a", "--raw"); out != printed {
		t.Errorf("raw: %q", out)
	}
}

func TestTablesFitTheTerminal(t *testing.T) {
	for _, args := range [][]string{{"jobs"}, {"runs"}, {"machines"}, {"jobs", "skips"}} {
		_, out, _ := atTerminal(t, apitest.SampleNode(), "", args...)
		for line := range strings.Lines(out) {
			if n := len([]rune(line)); n > 90 { // 80 and what is wide or told in words
				t.Errorf("%v: %d columns: %s", args, n, line)
			}
		}
	}
}

// TestASecretInAFile is for nobody else, whatever the shell has made of the file.
func TestASecretInAFile(t *testing.T) {
	f, err := os.OpenFile(filepath.Join(t.TempDir(), "key"), os.O_CREATE|os.O_RDWR, 0o644)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	code := run(t.Context(), environment{out: f, errs: io.Discard, now: apitest.New().Now, env: func(string) string { return "" }}, []string{"keygen"})
	if info, err := f.Stat(); err != nil || code != 0 || info.Mode().Perm() != 0o600 || info.Size() == 0 {
		t.Errorf("exit %d, %v %v", code, info.Mode(), err)
	}
}

// TestTheNoticeComesOnce for each user, and status has it always.
func TestTheNoticeComesOnce(t *testing.T) {
	n, home := apitest.SampleNode(), t.TempDir()
	addr := serve(t, n)
	for i, want := range []bool{true, false} {
		var o, e buffer
		run(t.Context(), environment{out: &o, errs: &e, now: n.Now, env: func(name string) string {
			return map[string]string{"SPCTL_ADDR": addr, "HOME": home}[name]
		}}, []string{"jobs"})
		if strings.Contains(e.String(), api.Banner) != want {
			t.Errorf("call %d: %s", i+1, e.String())
		}
	}
}

// TestStatusOfBrokenFiles lets monitoring notice.
func TestStatusOfBrokenFiles(t *testing.T) {
	n := apitest.SampleNode()
	n.SetStatus(func(s *summary.NodeStatus) { s.Problems = []saltpeter.Problem{{Level: "error", Message: "broken"}} })
	if code, _, _ := spctl(t.Context(), n, serve(t, n), nil, "status"); code != exitFailed {
		t.Errorf("exit %d", code)
	}
}
