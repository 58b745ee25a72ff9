package notify

import (
	"strings"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/sinks"
)

func TestReportIsPutIntoWords(t *testing.T) {
	failedOn := func(names ...string) model.JobProblem {
		problem := model.JobProblem{Kind: model.AlertFailed, MachineCount: len(names)}
		for _, name := range names {
			machine := model.ProblemMachine{Name: name, State: model.Failed, Code: 3}
			problem.Machines = append(problem.Machines, machine)
		}
		return problem
	}
	oneIsNew := failedOn("db2", "db1")
	oneIsNew.UnreportedCount = 1
	lost := model.JobProblem{
		Kind: model.AlertMissed, Blocked: true, MachineCount: 1, DueMillis: 1000,
		Machines: []model.ProblemMachine{{Name: "db1", State: model.Lost}},
	}
	fixed := []model.ProblemMachine{{Name: "db2", End: model.ProblemFixed}}
	retired := []model.ProblemMachine{{Name: "db2", End: model.ProblemNotTargeted}}

	for name, test := range map[string]struct {
		report              model.ProblemReport
		over                bool
		wantTitle, wantLine string
	}{
		"a further machine": {
			report:    model.ProblemReport{Problem: oneIsNew},
			wantTitle: "backup failed on 2 machines: db2, db1", wantLine: "New on db2",
		},
		"a partial recovery": {
			report:    model.ProblemReport{Problem: failedOn("db1"), HasOnlyEnded: true, Ended: fixed, EndedCount: 1},
			wantTitle: "backup still fails on db1", wantLine: "Ok again on db2",
		},
		"a recovery without a success": {
			report: model.ProblemReport{Ended: retired, EndedCount: 1}, over: true,
			wantTitle: "backup is ok again, after 1h", wantLine: "No longer among the job's targets: db2",
		},
		"a summary": {
			report:    model.ProblemReport{Problem: failedOn("db1"), Unsteady: true},
			wantTitle: "backup is unsteady: it failed on db1", wantLine: "Only summaries follow",
		},
		"a summary without a problem": {
			report:    model.ProblemReport{HasOnlyEnded: true, Unsteady: true},
			wantTitle: "backup is unsteady, and ok at the moment", wantLine: "Only summaries follow",
		},
		"a reminder": {
			report:    model.ProblemReport{Problem: failedOn("db1"), Reminder: true},
			wantTitle: "Open for 1h: backup failed on db1", wantLine: "db1: ended with code 3",
		},
		"a lost machine that blocks": {
			report:    model.ProblemReport{Problem: lost},
			wantTitle: "backup is blocked: backup_1 is lost and may still be running on db1",
			wantLine:  "To release the job: spctl kill backup_1",
		},
	} {
		t.Run(name, func(t *testing.T) {
			e := model.Event{
				Type: model.EventAlertRaised, Job: "backup", Run: "backup_1",
				State: string(test.report.Problem.Kind), SinceMillis: 1, Millis: 1 + time.Hour.Milliseconds(),
				Report: &test.report,
			}
			if test.over {
				e.Type = model.EventAlertEnded
			}

			m := newTestComposer("").compose([]sinks.Record{{Event: e}})

			if m.Title != test.wantTitle || !strings.Contains(m.Text, test.wantLine) ||
				m.Changes[0].Resolved != test.over {
				t.Errorf("message = %+v, want the title %q and the line %q", m, test.wantTitle, test.wantLine)
			}
		})
	}
}

func TestAlertmanagerKeepsLabelsWhenJobChangesGroup(t *testing.T) {
	report := model.ProblemReport{AlertGroup: "old", Problem: model.JobProblem{Known: true}}
	e := model.Event{Type: model.EventAlertRaised, Job: "backup", Group: "new", Report: &report}
	change := newTestComposer("").changeFromEvent(&sinks.Record{Event: e}, false)

	alert := toAlertmanagerAlert("prod", &change, alertVariant{}, time.Now())

	if alert.Labels["group"] != "old" || alert.Annotations["known"] != "true" {
		t.Errorf("alert = %+v, want the old group and the annotation known", alert)
	}
}
