package main

import (
	"strings"
	"testing"
	"testing/synctest"

	"github.com/syscollective/saltpeter/api/apitest"
	"github.com/syscollective/saltpeter/internal/model"
)

func TestCommandsShowOpenProblems(t *testing.T) {
	blocked := "is blocked by RUN on web2; release it with: spctl kill RUN"
	for _, test := range []struct {
		command string
		want    []string
	}{
		{"jobs --failing -o name", []string{"hung\nkilled\nrestored\nrolled-back\ntardy\n"}},
		{"jobs hung", []string{", blocked", "hung " + blocked}},
		{"jobs killed", []string{", still fails on web1"}},
		{"jobs restored", []string{"still fails on web1"}},
		{"jobs rolled-back", []string{"ok on 1, still fails on web1"}},
		{"jobs tardy", []string{"ok on 1, late"}},
		{"jobs repaired", []string{", no longer failing"}},
		{"why repaired", []string{"it is no longer failing"}},
		{"jobs show hung", []string{"Problem    it " + blocked}},
		{"jobs show hung -o json", []string{`"problems":[{"kind":"blocked","run":"RUN","machines":["web2"],"count":1`}},
		{"why hung", []string{"it is blocked by RUN on web2", "spctl kill RUN"}},
		{"why killed", []string{"failed with exit code 3 on 1 machine: web1", "it still fails on web1"}},
		{"why restored", []string{"it still fails on web1", "spctl start restored --failed"}},
		{"why rolled-back", []string{"it still fails on web1", "spctl start rolled-back --failed"}},
		{"status", []string{"5 failing", "! hung " + blocked}},
		{"report", []string{"hung " + blocked, "restored still fails on web1", "tardy did not finish"}},
		{"start restored --failed", []string{"the failed run is not in the history", "started restored_"}},
		{"start rolled-back --failed", []string{"started rolled-back_"}},
		{"start tardy --failed", []string{"has failed on no machine"}},
		{"start repaired --failed", []string{"is not failing"}},
	} {
		t.Run(test.command, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := apitest.New()
				hung := n.AddJobsWithProblems()

				_, out, errs := runSpctl(t.Context(), n, serve(t, n), nil, strings.Fields(test.command)...)

				got := strings.ReplaceAll(out+errs, hung.ID, "RUN")
				for _, want := range test.want {
					if !strings.Contains(got, want) {
						t.Errorf("output does not contain %q:\n%s", want, got)
					}
				}
			})
		})
	}
}

func TestKillIsNotAdvisedAfterBlockingRunHasEnded(t *testing.T) {
	n := apitest.New()
	hung := n.AddJobsWithProblems()
	n.FinishTarget(hung.Num, 0, model.Killed, 143)

	_, out, _ := runSpctl(t.Context(), n, serve(t, n), nil, "jobs", "show", "hung")

	if !strings.Contains(out, "it was blocked by "+hung.ID) || strings.Contains(out, "spctl kill") {
		t.Errorf("want the problem without advice to kill:\n%s", out)
	}
}

func TestKnownMarkWithExpiryIsListedAtOnce(t *testing.T) {
	n := apitest.New()
	n.AddJobsWithProblems()
	addr := serve(t, n)
	runSpctl(t.Context(), n, addr, nil, "jobs") // fills the server's cache

	_, marked, _ := runSpctl(t.Context(), n, addr, nil, "jobs", "known", "killed", "--for", "2h")
	_, listed, _ := runSpctl(t.Context(), n, addr, nil, "jobs", "killed")

	if !strings.Contains(marked, "each until it ends, at most until ") {
		t.Errorf("jobs known does not show the expiry: %s", marked)
	}
	if !strings.Contains(listed, "(known)") {
		t.Errorf("the list does not show the mark:\n%s", listed)
	}
}

func TestKnownTakesReasonAsFlag(t *testing.T) {
	n := apitest.New()
	n.AddJobsWithProblems()

	assertCommandPrints(t, n, "jobs known killed --reason ticket-7", 0, "marked as known")

	assertCommandPrints(t, n, "jobs show killed", 0, ": ticket-7")
}

func TestKnownRefusesInvalidFlags(t *testing.T) {
	for _, flags := range []string{
		"--for 0", "--for=-1h", "--for soon", "--for 2h --off", "--reason a --off", "a --reason b",
	} {
		t.Run(flags, func(t *testing.T) {
			n := apitest.New()
			n.AddJobsWithProblems()

			code, _, errs := runSpctl(t.Context(), n, serve(t, n), nil, strings.Fields("jobs known killed "+flags)...)

			if code != exitUsage || len(n.Actors()) > 0 {
				t.Errorf("exit %d after %d writes, want a usage error: %s", code, len(n.Actors()), errs)
			}
		})
	}
}

func TestNotifyDistinguishesUpdatesFromNewFailures(t *testing.T) {
	for _, test := range []struct {
		want   string
		report model.ProblemReport
	}{
		{"failed", model.ProblemReport{}},
		{"update", model.ProblemReport{HasOnlyEnded: true}},
		{"unsteady", model.ProblemReport{Unsteady: true}},
	} {
		t.Run(test.want, func(t *testing.T) {
			n := apitest.New()
			n.Configure(func(s *model.Settings) { s.Channels = []model.Channel{{Name: "dba"}} })
			n.SetReaders(model.FeedReader{Name: model.ReaderOfChannel("dba"), Next: 2})
			n.SetAlerts(nil, model.Event{
				Seq: 1, Type: model.EventAlertRaised, State: "failed", Job: "dump", Millis: n.Now().UnixMilli(),
				Channels: []string{"dba", "removed"}, Report: &test.report,
			})

			_, out, _ := runSpctl(t.Context(), n, serve(t, n), nil, "notify")

			if words := strings.Join(strings.Fields(out), " "); !strings.Contains(words, test.want+" dump") {
				t.Errorf("the notification is not listed as %q:\n%s", test.want, out)
			}
			if strings.Contains(out, "removed") {
				t.Errorf("a removed channel is listed, although its deliveries are unknown:\n%s", out)
			}
		})
	}
}

func TestWhyAdvisesNoRerunDuringRerun(t *testing.T) {
	n := apitest.New()
	n.AddJobsWithProblems()
	rerun := n.AddRun("killed", n.Now(), "web1", "web2")
	n.FinishTarget(rerun.Num, 0, model.OK, 0)

	out := assertCommandPrints(t, n, "why killed", 0, "until that run ends, it counts as failing on web1")

	if strings.Contains(out, "spctl start") || strings.Contains(out, "has not succeeded") {
		t.Errorf("want no verdict and no advice while the rerun is in progress:\n%s", out)
	}
}

func TestJobsShowsRetryBehindNewerRun(t *testing.T) {
	n := apitest.New()
	n.AddJob("dump", func(j *model.JobStatus) { j.AwaitsRetry = true })
	n.FinishTarget(n.AddRun("dump", n.Now(), "web1").Num, 0, model.OK, 0)

	assertCommandPrints(t, n, "jobs", 0, "ok on 1, an older run waits for its retry")
}
