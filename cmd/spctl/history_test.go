package main

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter/api/apitest"
	"github.com/syscollective/saltpeter/internal/model"
)

// assertCommandPrints runs a command line, and checks its exit code and that it prints want to either stream.
func assertCommandPrints(t *testing.T, n *apitest.Node, line string, wantCode int, want string) (output string) {
	t.Helper()
	code, out, errs := runSpctl(t.Context(), n, serve(t, n), nil, strings.Fields(line)...)
	if code != wantCode || !strings.Contains(out+errs, want) {
		t.Errorf("spctl %s: exit code %d, want %d and %q in:\n%s%s", line, code, wantCode, want, out, errs)
	}
	return out + errs
}

func newNodeWithFailedDump() *apitest.Node {
	n := apitest.New()
	n.AddJob("dump", nil)
	r := n.AddRun("dump", n.Now().Add(-time.Hour), "db-07.example.net")
	n.UpdateRun(r.Num, func(r *model.Run) { r.Actor, r.Cause = "root", model.CauseManual })
	n.AppendOutput(r.Num, 0, []byte("access denied\n"))
	n.UpdateTarget(r.Num, 0, func(t *model.Target) { t.State, t.Code = model.Failed, 2 })
	return n
}

func TestMistypedFilterGetsSuggestionAndKeepsExitCode(t *testing.T) {
	synctest.Test(t, testMistypedFilterGetsSuggestionAndKeepsExitCode)
}

func testMistypedFilterGetsSuggestionAndKeepsExitCode(t *testing.T) {
	n := newNodeWithFailedDump()
	for _, test := range []struct {
		line string
		code int
		want string
	}{
		{"runs -q -m db-07 --outcome failed", 0, "is named db-07; did you mean db-07.example.net?"},
		{"runs -m db-07 -o json", 0, `"suggestions":["db-07.example.net"]`},
		{"runs --person Root", 0, "did you mean root?"},
		{"runs --job dump,dupm", 0, "no job is named dupm; did you mean dump?"},
		{"runs --since 2020-01-01", 0, "the history begins at"},
		{"runs dupm", exitNotFound, "did you mean: dump"},
		{"search denied --group mian", exitNotFound, "did you mean main?"},
		{"messages -m db07", exitNotFound, "did you mean db-07.example.net?"},
		{"machines --failing --group mian", 0, "did you mean main?"},
		{"jobs --group mian", 0, "did you mean main?"},
		{"report --group mian", 0, "did you mean main?"},
		{"jobs skips --group mian", 0, "did you mean main?"},
	} {
		assertCommandPrints(t, n, test.line, test.code, test.want)
	}
}

func TestRunsWarnsOfJobsWithShorterHistory(t *testing.T) {
	n := apitest.New()
	n.AddJob("daily", nil)
	n.AddJob("frequent", func(s *model.JobStatus) { s.HistoryTrimmed = true })
	n.AddRun("daily", n.Now().Add(-5*time.Hour), "db1")
	n.AddRun("frequent", n.Now().Add(-time.Hour), "db1")
	assertCommandPrints(t, n, "runs --since 3h", 0, "older runs may be missing for 1 job with")
	assertCommandPrints(t, n, "runs --since 3h -o json", 0, `"shorter_jobs":1`)
}

func TestRunsPointsToFailuresInOtherStates(t *testing.T) {
	n := apitest.SampleNode()
	assertCommandPrints(t, n, "runs rotate_certs --state failed", 0, "use --state unsuccessful")
	assertCommandPrints(t, n, "runs rotate_certs --state unsuccessful", 0, "nothing matched")
	assertCommandPrints(t, n, "runs --state ok,unsuccessful", exitUsage, "can't be combined")
}

func TestRemovedJobKeepsItsHistory(t *testing.T) { synctest.Test(t, testRemovedJobKeepsItsHistory) }

func testRemovedJobKeepsItsHistory(t *testing.T) {
	n := newNodeWithFailedDump()
	n.RemoveJob("dump")
	assertCommandPrints(t, n, "logs dump --since 2h", 0, "access denied")
	assertCommandPrints(t, n, "runs dump --state ok", 0, "job dump was removed")
	assertCommandPrints(t, n, "search timeout --job dump", exitNotFound, "no stored output matches")
	assertCommandPrints(t, n, "jobs skips dump", 0, "no start was skipped")
	assertCommandPrints(t, n, "jobs skips dump --since 2h", 0, "nothing was skipped")
	assertCommandPrints(t, n, "why dump --at 2020-01-01", 0, "the history has no start")
	assertCommandPrints(t, n, "why dump -o json", 0, `"removed":true`)
	if out := assertCommandPrints(t, n, "why dump", 0, "access denied"); strings.Contains(out, "spctl start") {
		t.Errorf("spctl why suggests starting a removed job:\n%s", out)
	}
	for _, line := range []string{"start dump", "jobs show dump", "jobs pause dump"} {
		assertCommandPrints(t, n, line, exitNotFound, "its runs are kept: spctl runs dump")
	}
}

func TestRunsShowHasWholeOneOffCommand(t *testing.T) {
	n := apitest.New()
	id := assertCommandPrints(t, n,
		"exec os:Debian --type grain --user nobody --cwd /tmp --at-once 2 --background -q -- id", 0, "exec_")
	for _, want := range []string{"grain os:Debian, 2 at a time", "nobody", "/tmp"} {
		assertCommandPrints(t, n, "runs show "+id, 0, want)
	}
	assertCommandPrints(t, n, "runs show -o json "+id, 0, `"user":"nobody","cwd":"/tmp"`)
	assertCommandPrints(t, n, "runs exec --state ok", 0, "no runs")
}

func TestStartWarnsAboutUnmatchedMachines(t *testing.T) {
	synctest.Test(t, testStartWarnsAboutUnmatchedMachines)
}

func testStartWarnsAboutUnmatchedMachines(t *testing.T) {
	n, addr := serveWithFakeSalt(t)
	code, _, errs := runSpctl(t.Context(), n, addr, nil, "start", "match", "-m", "db07,bd07")
	if code != 0 || !strings.Contains(errs, "don't match bd07 now, so it won't run there; did you mean db07?") {
		t.Errorf("exit %d, stderr %q; want 0 and a suggestion for bd07", code, errs)
	}
}
