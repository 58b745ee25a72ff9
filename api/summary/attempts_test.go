package summary

import (
	"slices"
	"testing"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/model"
)

// fakeView is a View with a fixed set of runs and targets.
type fakeView struct {
	View
	runs    map[string]*model.Run
	targets []model.Target
}

func (v fakeView) RunByID(id string) (*model.Run, bool) {
	r, ok := v.runs[id]
	return r, ok
}

func (v fakeView) TargetsOf(_ uint64, _ uint32, yield func(model.Target) bool) {
	for _, t := range v.targets {
		if !yield(t) {
			return
		}
	}
}

func (v fakeView) TargetStates(run uint64, yield func(uint32, string, model.TargetState) bool) {
	v.TargetsOf(run, 0, func(t model.Target) bool { return yield(t.Ref.Target, t.Machine, t.State) })
}

// Every attempt in a retry chain must list all stored attempts and their combined result.
func TestAddAttemptsListsWholeRetryChain(t *testing.T) {
	runs := map[string]*model.Run{
		"a": {ID: "a", State: model.RunFailed, Attempt: &model.Attempt{First: "a", Next: "b"}},
		"b": {
			ID:      "b",
			State:   model.RunFailed,
			Cause:   model.CauseRetry,
			Parent:  "a",
			Attempt: &model.Attempt{Number: 1, First: "a", Next: "c"},
		},
		"c": {
			ID:      "c",
			State:   model.RunRunning,
			Cause:   model.CauseRetry,
			Parent:  "b",
			Attempt: &model.Attempt{Number: 2, First: "a"},
		},
		"d": {ID: "d", State: model.RunOK},
		"e": {ID: "e", State: model.RunFailed, Attempt: &model.Attempt{First: "e", DropReason: "why"}},
	}
	runs["c"].Counts[model.Started] = 2
	runs["c"].Attempt.EarlierCounts[model.OK] = 10
	listAttempts := func(id string) (ids []string, combined *api.Together) {
		var detail api.RunDetail
		addRetryChain(&detail, (&Summarizer{View: fakeView{runs: runs}}).retryChainOf(runs[id]), 0)
		for _, r := range detail.Attempts {
			ids = append(ids, r.ID)
		}
		return ids, detail.CombinedResult
	}
	for _, id := range []string{"a", "b", "c"} {
		if ids, combined := listAttempts(id); !slices.Equal(ids, []string{"a", "b", "c"}) ||
			*combined != (api.Together{Machines: 12, OK: 10}) {
			t.Errorf("from %s: attempts %v, %+v, want [a b c] with 10 of 12 machines OK", id, ids, combined)
		}
	}
	delete(runs, "a") // simulate deletion by history_age
	if ids, _ := listAttempts("c"); !slices.Equal(ids, []string{"b", "c"}) {
		t.Errorf("attempts after deleting a = %v, want [b c]", ids)
	}
	for _, id := range []string{"d", "e"} {
		if ids, _ := listAttempts(id); ids != nil {
			t.Errorf("attempts of %s = %v, want none", id, ids)
		}
	}
}

// The API, the web pages and spctl start --failed-of must all select the same machines.
func TestFailedOnIncludesKilledMachines(t *testing.T) {
	v := fakeView{}
	for _, s := range []model.TargetState{
		model.OK, model.Failed, model.Killed, model.InMaintenance, model.Lost,
		model.Overlapping,
	} {
		v.targets = append(v.targets, model.Target{Machine: s.String(), State: s})
	}
	if got := FailedMachinesOfRun(v, &model.Run{}); !slices.Equal(got, []string{"failed", "killed", "lost"}) {
		t.Errorf("failed machines = %v, want [failed killed lost]", got)
	}
}

func TestRetryCountsExcludeMachinesIgnoredInEarlierAttempts(t *testing.T) {
	r := &model.Run{State: model.RunFailed, IgnoredUnreachable: 1, Attempt: &model.Attempt{Number: 1}}
	r.Attempt.EarlierCounts[model.Unreachable] = 1
	r.Counts[model.Failed] = 1
	if counts := RunOf(r).Counts; counts["counted"] != 1 || counts["ignored"] != 0 {
		t.Errorf("counts = %v, want 1 counted and none ignored", counts)
	}
	if got := basicRunSummary(r, 0).Failed; got != 1 {
		t.Errorf("Failed = %d, want 1", got)
	}
}
