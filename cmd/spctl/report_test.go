package main

import (
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/apitest"
	"github.com/syscollective/saltpeter/internal/model"
)

// finishRunAt ends the first machine of r at the given time, after it has printed output.
func finishRunAt(n *apitest.Node, r *model.Run, state model.TargetState, output string, at time.Time) {
	if output != "" {
		n.AppendOutput(r.Num, 0, []byte(output+"\n"))
	}
	n.UpdateTarget(r.Num, 0, func(t *model.Target) {
		t.State = state
		t.EndedMillis = at.UnixMilli()
		if state != model.OK {
			t.Code = 1
		}
	})
}

// addFinishedRun adds a run on db07 that began the given time ago, and took a second.
func addFinishedRun(n *apitest.Node, job string, ago time.Duration, state model.TargetState, output string) {
	start := n.Now().Add(-ago)
	finishRunAt(n, n.AddRun(job, start, "db07"), state, output, start.Add(time.Second))
}

func fetchReport(t *testing.T, n *apitest.Node, args ...string) (report periodReport) {
	t.Helper()
	_, out, errs := runSpctl(t.Context(), n, serve(t, n), nil, append([]string{"report", "-o", "json"}, args...)...)
	if err := json.Unmarshal([]byte(out), &report); err != nil {
		t.Fatalf("%v: %s", err, errs)
	}
	return report
}

func assertMatches(t *testing.T, output string, patterns ...string) {
	t.Helper()
	for _, pattern := range patterns {
		if !regexp.MustCompile("(?m)" + pattern).MatchString(output) {
			t.Errorf("want a match for %q in:\n%s", pattern, output)
		}
	}
}

func assertFitsWidth(t *testing.T, output string, width int) {
	t.Helper()
	for line := range strings.Lines(output) {
		if len([]rune(strings.TrimSuffix(line, "\n"))) > width {
			t.Errorf("line is wider than %d columns: %s", width, line)
		}
	}
}

func TestReportGroupsFailuresByJobAndMessage(t *testing.T) {
	synctest.Test(t, testReportGroupsFailuresByJobAndMessage)
}

func testReportGroupsFailuresByJobAndMessage(t *testing.T) {
	n := apitest.New()
	n.AddJob("backup", nil)
	n.AddJob("poll", nil)
	addFinishedRun(n, "backup", 3*time.Hour, model.Failed, "error: no space left")
	for i := range 20 {
		addFinishedRun(n, "poll", time.Duration(60-i)*time.Minute, model.Failed, "error: connection refused")
	}
	addFinishedRun(n, "poll", 30*time.Minute, model.TimedOut, "")
	addFinishedRun(n, "poll", time.Minute, model.OK, "")
	_, out, errs := runOnTerminal(t, n, "", "report")
	assertMatches(t, out+errs, `1 start ok, 22 failed`,
		`(MESSAGE|LAST RESULT)\nbackup +failing +1 +04:05 +04:05 +failed on 1 of 1\s+db07: error: no space left\npoll`,
		`^poll +ok +20 +06:05 +06:24 +failed on 1 of 1\s+db07: error: connection refused$`,
		`^poll +ok +1 .*\s+db07: timeout$`, `spctl why backup$`)
	for _, format := range []string{"wide", "name"} {
		_, out, _ = runOnTerminal(t, n, "", "report", "-o", format)
		if got := strings.Count(out, "poll_"); got != 21 {
			t.Errorf("-o %s lists %d runs of poll, want 21:\n%s", format, got, out)
		}
	}
}

func TestReportOfABadNightFitsTwoScreens(t *testing.T) {
	synctest.Test(t, testReportOfABadNightFitsTwoScreens)
}

func testReportOfABadNightFitsTwoScreens(t *testing.T) {
	n := apitest.New()
	for i := range 30 {
		job := fmt.Sprintf("job-%02d", i)
		n.AddJob(job, func(s *model.JobStatus) { s.Skipped = 10 })
		for k := range 5 {
			ago := time.Duration(400-10*i-k) * time.Minute
			addFinishedRun(n, job, ago, model.Failed, "error: "+strings.Repeat("bad ", k+1))
			due := n.Now().Add(-ago).Unix()
			n.AddSkips(job, model.Skip{Reason: model.SkipMaintenance, First: due, Last: due + 1, Count: 2})
		}
		n.AddRun(job, n.Now(), "db07")
	}
	_, out, _ := runOnTerminal(t, n, "", "report")
	if lines := strings.Count(out, "\n"); lines > 55 {
		t.Errorf("the report has %d lines:\n%s", lines, out)
	}
	assertFitsWidth(t, out, 80)
	assertMatches(t, out, `150 failed, 30 still running; 30 jobs did not run`, `and 138 more failed runs of 30 jobs`,
		`Also still failing: job-17,[^.]*job-00\n\n`, `and 24 newer runs`, `^27 jobs +maintenance +270 `)
}

func TestReportCoversRunsThatBeganEarlier(t *testing.T) {
	n := apitest.New()
	add := func(job string) *model.Run {
		n.AddJob(job, nil)
		return n.AddRun(job, n.Now().Add(-10*time.Hour), "db07")
	}
	finishRunAt(n, add("ended-before"), model.Failed, "", n.Now().Add(-9*time.Hour))
	finishRunAt(n, add("long-failure"), model.Failed, "", n.Now().Add(-time.Hour))
	finishRunAt(n, add("long-success"), model.OK, "", n.Now().Add(-time.Hour))
	add("hangs")
	waiting := add("awaits-retry")
	finishRunAt(n, waiting, model.Failed, "", n.Now().Add(-9*time.Hour))
	n.UpdateRun(waiting.Num, func(r *model.Run) {
		r.Attempt = &model.Attempt{First: r.ID, RetryMillis: n.Now().Add(time.Hour).UnixMilli()}
	})
	report := fetchReport(t, n, "--since", "2h")
	if report.OK != 1 || len(report.Failed) != 1 || len(report.Running) != 2 || len(report.Failures) != 1 {
		t.Fatalf("got %+v, want 1 run ok, 1 failed and 2 running", report)
	}
	if report.Failed[0].Job != "long-failure" || report.Failures[0].Job != "long-failure" {
		t.Errorf("got %+v, want the failure of long-failure", report)
	}
}

func TestReportCountsLastAttemptOfPeriod(t *testing.T) {
	n := apitest.New()
	n.AddJob("dump", nil)
	first := n.AddRun("dump", n.Now().Add(-5*time.Hour), "db07")
	retry := n.AddRun("dump", n.Now().Add(-time.Hour), "db07")
	finishRunAt(n, first, model.Failed, "", n.Now().Add(-4*time.Hour))
	finishRunAt(n, retry, model.Failed, "", n.Now())
	n.UpdateRun(first.Num, func(r *model.Run) { r.Attempt = &model.Attempt{First: r.ID, Next: retry.ID} })
	for until, want := range map[string]string{"2h": first.ID, "1m": retry.ID} {
		report := fetchReport(t, n, "--since", "6h", "--until", until)
		if len(report.Failed) != 1 || report.Failed[0].ID != want || report.Starts[api.ClassFailed] != 1 {
			t.Errorf("--until %s: got %+v, want only %s", until, report, want)
		}
	}
}

func TestNewClusterWarnsOfNoMissingRuns(t *testing.T) {
	n := apitest.SampleNode()
	n.SetNewCluster()
	addr := serve(t, n)

	for _, args := range []string{"report --since 30d", "runs --since 30d", "messages --since 30d"} {
		_, out, errs := runSpctl(t.Context(), n, addr, nil, strings.Fields(args)...)
		if strings.Contains(out+errs, "may be missing") {
			t.Errorf("%s warns:\n%s%s", args, out, errs)
		}
	}
	if report := fetchReport(t, n, "--since", "30d"); report.HistoryFrom == 0 || !report.NothingDeleted {
		t.Errorf("got %+v, want the history's beginning, and nothing deleted", report)
	}
}

func TestReportNamesKilledMachine(t *testing.T) { synctest.Test(t, testReportNamesKilledMachine) }

func testReportNamesKilledMachine(t *testing.T) {
	n := apitest.New()
	n.AddJob("sync", nil)
	run := n.AddRun("sync", n.Now().Add(-time.Hour), "web1", "web2")
	n.FinishTarget(run.Num, 0, model.OK, 0)
	n.FinishTarget(run.Num, 1, model.Killed, 143)
	n.UpdateRun(run.Num, func(r *model.Run) { r.State = model.RunFailed })
	if _, out, _ := runSpctl(t.Context(), n, serve(t, n), nil, "report"); !strings.Contains(out, "web2: killed") {
		t.Errorf("report printed %s; want the killed machine", out)
	}
}

func TestReportListsMaintenanceOfAllMachinesAsSkip(t *testing.T) {
	n := apitest.New()
	n.AddJob("sync", nil)
	run := n.AddRun("sync", n.Now().Add(-time.Hour), "web1")
	n.FinishTarget(run.Num, 0, model.InMaintenance, 0)
	n.UpdateRun(run.Num, func(r *model.Run) { r.State = model.RunNoTargets })
	_, out, _ := runSpctl(t.Context(), n, serve(t, n), nil, "report")
	if !strings.Contains(out, "0 failed, 0 still running; 1 job did not run") || strings.Contains(out, "Failed") {
		t.Errorf("report printed %s; want a skip and no failure", out)
	}
}

func TestReportPrintsNoteForSkipsOutsideItsPeriod(t *testing.T) {
	const note = "TIMES includes starts outside the period"
	periods := map[string]bool{"--since 4h": false, "--since 2h": true, "--since 4h --until 2h": true}
	for period, wantNote := range periods {
		n := apitest.New()
		n.AddJob("sync", func(s *model.JobStatus) { s.Skipped = 3 })
		last := n.Now().Add(-time.Hour).Unix()
		n.AddSkips("sync", model.Skip{Reason: model.SkipPaused, First: last - 7200, Last: last, Count: 3})
		got := assertCommandPrints(t, n, "report "+period, 0, "Did not run")
		if strings.Contains(got, note) != wantNote {
			t.Errorf("report %s printed %s; want the note: %t", period, got, wantNote)
		}
	}
}

func TestReportGivesOwnTextOfDroppedRuns(t *testing.T) {
	n := apitest.New()
	n.AddJob("sync", nil)
	for i, text := range []string{"paused by mira", "the job was removed"} {
		run := n.AddRun("sync", n.Now().Add(time.Duration(i-2)*time.Hour), "web1")
		n.FinishTarget(run.Num, 0, model.InMaintenance, 0)
		n.UpdateRun(run.Num, func(r *model.Run) {
			r.State = model.RunNoTargets
			r.Text = text
		})
	}
	got := assertCommandPrints(t, n, "report", 0, "Did not run")
	assertMatches(t, got, `^sync +skipped +1 .*paused by mira$`, `^sync +skipped +1 .*the job was removed$`)
}

func TestGroupSkipsNamesEachJobOnce(t *testing.T) {
	var skips []api.JobSkip
	for i := range 2 * maxSkipRows {
		skip := api.Skip{Reason: reasonRanNowhere, Detail: fmt.Sprint("cause ", i), Count: 1}
		skips = append(skips, api.JobSkip{Job: fmt.Sprint("job", i%2), Skip: skip})
	}
	groups := groupSkips(skips)
	jobs := slices.Sorted(slices.Values(groups[len(groups)-1].jobs))
	if want := []string{"job0", "job1"}; !slices.Equal(jobs, want) {
		t.Errorf("the last row has the jobs %v, want %v", jobs, want)
	}
}
