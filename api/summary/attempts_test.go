package summary

import (
	"slices"
	"testing"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
)

// kept is a replicated state with some runs.
type kept struct {
	View
	runs    map[string]*saltpeter.Run
	targets []saltpeter.Target
}

func (k kept) RunByID(id string) (*saltpeter.Run, bool) {
	r, ok := k.runs[id]
	return r, ok
}

func (k kept) TargetsOf(_ uint64, _ uint32, yield func(saltpeter.Target) bool) {
	for _, t := range k.targets {
		if !yield(t) {
			return
		}
	}
}

// Whichever attempt of a start is looked at, all that are kept are shown, with what they came to.
func TestAttemptsOfAStart(t *testing.T) {
	runs := map[string]*saltpeter.Run{
		"a": {ID: "a", State: saltpeter.RunFailed, Attempt: &saltpeter.Attempt{First: "a", Next: "b"}},
		"b": {ID: "b", State: saltpeter.RunFailed, Cause: saltpeter.CauseRetry, Parent: "a", Attempt: &saltpeter.Attempt{Number: 1, First: "a", Next: "c"}},
		"c": {ID: "c", State: saltpeter.RunRunning, Cause: saltpeter.CauseRetry, Parent: "b", Attempt: &saltpeter.Attempt{Number: 2, First: "a"}},
		"d": {ID: "d", State: saltpeter.RunOK}, "e": {ID: "e", State: saltpeter.RunFailed, Attempt: &saltpeter.Attempt{First: "e", Dropped: "why"}},
	}
	runs["c"].Counts[saltpeter.Started] = 2
	runs["c"].Attempt.Before[saltpeter.OK] = 10
	see := func(id string) (ids []string, sum *api.Together) {
		var d api.RunDetail
		tellAttempts(&d, (&Summarizer{View: kept{runs: runs}}).attempts(runs[id]), 0)
		for _, r := range d.Attempts {
			ids = append(ids, r.ID)
		}
		return ids, d.Together
	}
	for _, id := range []string{"a", "b", "c"} {
		if ids, sum := see(id); !slices.Equal(ids, []string{"a", "b", "c"}) || *sum != (api.Together{Machines: 12, OK: 10}) {
			t.Errorf("from %s: %v, %+v", id, ids, sum)
		}
	}
	delete(runs, "a") // as history_age does
	if ids, _ := see("c"); !slices.Equal(ids, []string{"b", "c"}) {
		t.Errorf("of those that are kept: %v", ids)
	}
	for _, id := range []string{"d", "e"} {
		if ids, _ := see(id); ids != nil {
			t.Errorf("%s was not tried again: %v", id, ids)
		}
	}
}

// The API, the pages and spctl start --failed-of mean the same machines.
func TestAFailedRunIsRepeatedWhereItWasKilledToo(t *testing.T) {
	v := kept{}
	for _, s := range []saltpeter.TargetState{saltpeter.OK, saltpeter.Failed, saltpeter.Killed, saltpeter.InMaintenance, saltpeter.Lost, saltpeter.Overlapping} {
		v.targets = append(v.targets, saltpeter.Target{Machine: s.String(), State: s})
	}
	if got := FailedOn(v, &saltpeter.Run{}); !slices.Equal(got, []string{"failed", "killed", "lost"}) {
		t.Errorf("%v", got)
	}
}
