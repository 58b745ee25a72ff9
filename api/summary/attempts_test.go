package summary

import (
	"slices"
	"testing"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
)

// fakeView is a View with a fixed set of runs and targets.
type fakeView struct {
	View
	runs    map[string]*saltpeter.Run
	targets []saltpeter.Target
}

func (v fakeView) RunByID(id string) (*saltpeter.Run, bool) {
	r, ok := v.runs[id]
	return r, ok
}

func (v fakeView) TargetsOf(_ uint64, _ uint32, yield func(saltpeter.Target) bool) {
	for _, t := range v.targets {
		if !yield(t) {
			return
		}
	}
}

func (v fakeView) Outcomes(run uint64, yield func(uint32, string, saltpeter.TargetState) bool) {
	v.TargetsOf(run, 0, func(t saltpeter.Target) bool { return yield(t.Ref.Target, t.Machine, t.State) })
}

// Every attempt in a retry chain must list all stored attempts and their combined result.
func TestAddAttemptsListsWholeRetryChain(t *testing.T) {
	runs := map[string]*saltpeter.Run{
		"a": {ID: "a", State: saltpeter.RunFailed, Attempt: &saltpeter.Attempt{First: "a", Next: "b"}},
		"b": {
			ID:      "b",
			State:   saltpeter.RunFailed,
			Cause:   saltpeter.CauseRetry,
			Parent:  "a",
			Attempt: &saltpeter.Attempt{Number: 1, First: "a", Next: "c"},
		},
		"c": {
			ID:      "c",
			State:   saltpeter.RunRunning,
			Cause:   saltpeter.CauseRetry,
			Parent:  "b",
			Attempt: &saltpeter.Attempt{Number: 2, First: "a"},
		},
		"d": {ID: "d", State: saltpeter.RunOK},
		"e": {ID: "e", State: saltpeter.RunFailed, Attempt: &saltpeter.Attempt{First: "e", Dropped: "why"}},
	}
	runs["c"].Counts[saltpeter.Started] = 2
	runs["c"].Attempt.Before[saltpeter.OK] = 10
	listAttempts := func(id string) (ids []string, combined *api.Together) {
		var detail api.RunDetail
		addRetryChain(&detail, (&Summarizer{View: fakeView{runs: runs}}).retryChainOf(runs[id]), 0)
		for _, r := range detail.Attempts {
			ids = append(ids, r.ID)
		}
		return ids, detail.Together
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
	for _, s := range []saltpeter.TargetState{
		saltpeter.OK, saltpeter.Failed, saltpeter.Killed, saltpeter.InMaintenance, saltpeter.Lost,
		saltpeter.Overlapping,
	} {
		v.targets = append(v.targets, saltpeter.Target{Machine: s.String(), State: s})
	}
	if got := FailedMachinesOfRun(v, &saltpeter.Run{}); !slices.Equal(got, []string{"failed", "killed", "lost"}) {
		t.Errorf("failed machines = %v, want [failed killed lost]", got)
	}
}

func TestRetryCountsExcludeMachinesIgnoredInEarlierAttempts(t *testing.T) {
	r := &saltpeter.Run{State: saltpeter.RunFailed, Ignored: 1, Attempt: &saltpeter.Attempt{Number: 1}}
	r.Attempt.Before[saltpeter.Unreachable] = 1
	r.Counts[saltpeter.Failed] = 1
	if counts := RunOf(r).Counts; counts["counted"] != 1 || counts["ignored"] != 0 {
		t.Errorf("counts = %v, want 1 counted and none ignored", counts)
	}
	if got := basicRunSummary(r, 0).Failed; got != 1 {
		t.Errorf("Failed = %d, want 1", got)
	}
}
