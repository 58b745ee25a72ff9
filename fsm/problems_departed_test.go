package fsm

import (
	"slices"
	"testing"

	"github.com/syscollective/saltpeter/internal/model"
)

// startAfterDeparture starts "j" on the named machines, after the machine left has stopped matching it.
func (h *harness) startAfterDeparture(left string, named ...string) uint64 {
	request := model.StartRequest{Job: "j", IdempotencyKey: "departure", Machines: named}
	num := h.apply(&StartRun{Request: request}).(RunStarted).Run
	matched := slices.DeleteFunc(slices.Clone(named), func(name string) bool { return name == left })
	h.applyAsLeader(&SetTargets{Run: num, ListID: "1", Last: true, Machines: matched, DepartedMachines: []string{left}})
	return num
}

func TestStartOnNamedMachinesEndsFailureOfMachineThatLeft(t *testing.T) {
	tests := []struct {
		name      string
		codes     []int // of the first run, in which m1 fails
		named     []string
		wantClass model.RunClass
		wantAfter int
	}{
		{"only that machine", []int{1, 0}, []string{"m1"}, model.ClassSkipped, 1},
		{"another machine", []int{1, 0}, []string{"m2"}, model.ClassOK, 1},
		{"both failing machines", []int{1, 1}, []string{"m1", "m2"}, model.ClassOK, 1},
		{"no machine has succeeded", []int{1}, []string{"m1"}, model.ClassSkipped, 0},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			h := newReportingHarness(t, nil)
			h.runEverywhere(test.codes...)
			h.runOn("m1", 1)

			num := h.startAfterDeparture("m1", test.named...)
			if !h.run(num).State.Final() {
				h.endAll(h.launchNext(num), 0)
			}

			if status := h.jobStatus("j"); len(status.Problems) > 0 || h.run(num).Class() != test.wantClass {
				t.Errorf("problems = %+v, class = %s; want none and %s",
					status.Problems, h.run(num).Class(), test.wantClass)
			}
			if ended := h.store.View().RecentAlertEvents()[1].Report.Ended; ended[0].End != model.ProblemNotTargeted {
				t.Errorf("reported ends = %+v, want that m1 has left", ended)
			}
			h.assertStartsAfterSuccess(test.wantAfter)
		})
	}
}

func TestMachineThatLeftDoesNotFailRetry(t *testing.T) {
	h := newReportingHarness(t, withOneRetry)
	first := h.runEverywhere(1, 0)
	h.now = h.run(first.Run).Attempt.RetryMillis
	retry := h.applyAsLeader(&RetryRuns{Runs: []uint64{first.Run}}).(RetryRunsResult).Runs[0]

	h.applyAsLeader(&SetTargets{Run: retry, ListID: "1", Last: true, DepartedMachines: []string{"m1"}})

	h.assertReports()
	h.assertStartsAfterSuccess(1)
}

func TestNamedMachineThatDeclinesHasLeft(t *testing.T) {
	h := newReportingHarness(t, nil)
	h.runEverywhere(1, 0)
	launch := h.launchManually("j", []string{"m1"})

	declined := model.TargetEnd{From: model.Launched, State: model.Unmatched}
	h.applyAsLeader(&EndTargets{Run: launch.Run, Ends: []model.TargetEnd{declined}})

	h.assertReports("failed m1", "over")
	h.assertStartsAfterSuccess(1)
}

func TestDepartureStartsNoDependentJobIfItsRunFails(t *testing.T) {
	h := newReportingHarness(t, nil)
	h.runEverywhere(1, 0)

	h.endAll(h.launchNext(h.startAfterDeparture("m1", "m2")), 1)

	h.assertReports("failed m1", "failed m2")
	h.assertStartsAfterSuccess(0)
}

func TestOlderRunDoesNotReopenProblemOfMachineThatLeft(t *testing.T) {
	h := newReportingHarness(t, func(j *model.Job) { j.AllowOverlap = true })
	h.runEverywhere(0, asUnreachable)
	older := h.launchManually("j", nil, "m1", "m2")

	h.runEverywhere(0)
	h.endTargets(older, 0, asUnreachable)

	h.assertReports("failed m2", "over")
}
