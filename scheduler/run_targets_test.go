package scheduler

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
)

// candidateView is a View of one job, in which one machine is under maintenance.
type candidateView struct {
	View
	activeRuns    int
	inMaintenance string
}

func (v candidateView) Job(string) (model.JobStatus, bool) {
	return model.JobStatus{ActiveRuns: v.activeRuns}, true
}

func (v candidateView) MachineMaintenance(machine string, _ int64) string {
	if machine == v.inMaintenance {
		return "maintenance"
	}
	return ""
}

func TestTrimCandidateMachines(t *testing.T) {
	const fleet, wanted = 1000, 2
	tests := []struct {
		name          string
		firstUp       int // the machines before it are down
		activeRuns    int
		retry         int
		inMaintenance string
		want          int
	}{
		{name: "all up", want: wanted + spareCandidates},
		{name: "most down", firstUp: fleet - wanted, want: wanted + spareCandidates},
		{name: "the last in maintenance", inMaintenance: "m999", want: wanted + spareCandidates + 1},
		{name: "too few up", firstUp: fleet - 1, want: fleet},
		{name: "too few outside maintenance", firstUp: fleet - wanted, inMaintenance: "m999", want: fleet},
		{name: "another run", activeRuns: 2, want: fleet},
		{name: "retry", retry: 1, want: fleet},
	}

	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			var machines []model.ResolvedMachine
			for i := range fleet {
				machine := model.ResolvedMachine{Machine: fmt.Sprint("m", i), Up: i >= test.firstUp}
				machines = append(machines, machine)
			}
			view := candidateView{activeRuns: test.activeRuns, inMaintenance: test.inMaintenance}
			run := &model.Run{Attempt: &model.Attempt{Number: test.retry}}
			got := trimCandidateMachines(view, run, &model.Job{NumberOfTargets: wanted}, machines, time.Now())
			firstUp := slices.IndexFunc(got, func(m model.ResolvedMachine) bool { return m.Up })
			if len(got) != test.want || firstUp < 0 || got[firstUp] != machines[test.firstUp] {
				t.Errorf("kept %d machines, want %d that include m%d", len(got), test.want, test.firstUp)
			}
		})
	}
}

// launchConditionsView is a View of one run's deadline and resources.
type launchConditionsView struct {
	View
	deadline  int64
	resources []string
}

func (v launchConditionsView) StartDeadline(uint64) (int64, string) { return v.deadline, "" }

func (v launchConditionsView) ResourcesOfRun(uint64) []string { return v.resources }

func TestCanLaunchImmediatelyOnlyIfNothingMustBeCheckedFirst(t *testing.T) {
	for name, test := range map[string]struct {
		job  model.Job
		view launchConditionsView
		want bool
	}{
		"plain job":  {job: model.Job{UseWrapper: true}, want: true},
		"no wrapper": {},
		"splay":      {job: model.Job{UseWrapper: true, Splay: 1}},
		"replace":    {job: model.Job{UseWrapper: true, OverlapAction: model.QueueReplace}},
		"deadline":   {job: model.Job{UseWrapper: true}, view: launchConditionsView{deadline: 1}},
		"resource":   {job: model.Job{UseWrapper: true}, view: launchConditionsView{resources: []string{"db"}}},
	} {
		if got := canLaunchImmediately(test.view, &model.Run{}, &test.job); got != test.want {
			t.Errorf("%s: got %v, want %v", name, got, test.want)
		}
	}
}
