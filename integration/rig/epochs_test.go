package rig

import (
	"slices"
	"testing"
	"time"
)

// evidenceWithRestore returns valid evidence for a backup that was saved at second 14.5 and restored at second 17. Run
// b_2 was unfinished in the backup. The restore discarded an execution and a manual run from second 15, and its
// maintenance window ended at second 22.
func evidenceWithRestore() Evidence {
	e := validEvidence()
	e.history.epochs = []*Epoch{{
		captureStart:    *atSecond(14.5),
		captureEnd:      *atSecond(14.6),
		activateSent:    *atSecond(16),
		activateAcked:   *atSecond(17),
		discardsChanges: true,
		window: &MaintenanceWindow{
			scope:      "all",
			startSent:  *atSecond(16),
			startAcked: *atSecond(17),
			endSent:    *atSecond(22),
			endAcked:   *atSecond(22),
		},
	}}
	e.history.windows = append(e.history.windows, e.history.epochs[0].window)
	e.Targets["b_2"][1] = Target{Machine: "m2", State: "ok", Code: new(0), Launch: "L4", LeftOut: 2, Back: true}
	e.output[TargetKey{"b_2", "m2"}] = e.output[TargetKey{"b_2", "m2"}][2:]
	e.Targets["b_2"][0] = Target{
		Machine: "m1", State: "lost", Code: new(253), Presumed: true, Text: restoredText, Launch: "L4",
	}
	e.KilledWrappers = nil
	e.executions[TargetKey{"b_2", "m1"}][0].end = &logLine{Job: "b", unixNano: atSecond(18).UnixNano()}
	addUnrecordedExecution(&e, 15)
	e.history.StartedRuns["forgotten"], e.history.startedAt["forgotten"] = "b_9", *atSecond(15)
	return e
}

// addUnrecordedExecution adds an execution that is missing from the replicated state.
func addUnrecordedExecution(e *Evidence, at float64) {
	end := &logLine{Job: "b", unixNano: atSecond(at + 0.1).UnixNano()}
	e.executions[TargetKey{"b_9", "m1"}] = []Execution{
		{Start: logLine{Job: "b", instance: "b_9", machine: "m1", unixNano: atSecond(at).UnixNano()}, end: end},
	}
}

func TestCheckAcceptsValidRestore(t *testing.T) {
	if violations := Check(evidenceWithRestore()); len(violations) > 0 {
		t.Fatalf("violations = %v, want none", violations)
	}
	e := evidenceWithRestore()
	e.skips = nil
	e.history.epochs[0].activateAcked, e.history.epochs[0].window.startAcked = *atSecond(21), *atSecond(21)
	if violations := Check(e); len(violations) > 0 {
		t.Fatalf("violations = %v, want none because the restore may drop tick 20", violations)
	}
}

// The checker must excuse only those differences that the restore explains.
func TestCheckReportsViolationsAfterRestore(t *testing.T) {
	tests := []struct {
		name, promise string
		corrupt       func(e *Evidence)
	}{
		{"an unknown execution before", "G4", func(e *Evidence) { addUnrecordedExecution(e, 14) }},
		{"an unknown execution after", "G4", func(e *Evidence) { addUnrecordedExecution(e, 25) }},
		{"an unknown execution where nothing is forgotten", "G4",
			func(e *Evidence) { e.history.epochs[0].discardsChanges = false }},
		{"a second start of a forgotten run", "G1", func(e *Evidence) {
			k := TargetKey{"b_9", "m1"}
			e.executions[k] = append(e.executions[k], e.executions[k][0])
		}},
		{"a start in its maintenance", "G5", func(e *Evidence) { addUnrecordedExecution(e, 21) }},
		{"a claim in its maintenance", "G5", func(e *Evidence) { e.runs[3].Claimed = atSecond(18) }},
		{"a tick without run or skip", "G2", func(e *Evidence) { e.skips = nil }},
		{"a forgotten tick that has a run again", "G2", func(e *Evidence) {
			e.history.epochs[0].runsBefore = []Run{
				{ID: "a_again", Job: "a", Scheduled: atSecond(10), Claimed: atSecond(15)},
			}
		}},
		{"an acknowledged start before", "G4", func(e *Evidence) { e.history.startedAt["forgotten"] = *atSecond(14) }},
		{"an acknowledged start after", "G4", func(e *Evidence) { e.history.startedAt["forgotten"] = *atSecond(23) }},
		{"lost by no restore", "G4", func(e *Evidence) { e.runs[3].Ended = atSecond(14.2) }},
		{"lost by a restore before", "G4", func(e *Evidence) { e.runs[3].Claimed = atSecond(15) }},
		{"too much left out", "G3", func(e *Evidence) { e.Targets["b_2"][1].LeftOut = 3 }},
		{"too little left out", "G3", func(e *Evidence) { e.Targets["b_2"][1].LeftOut = 1 }},
		{"a wrong byte beside what is left out", "G3", func(e *Evidence) { e.output[TargetKey{"b_2", "m2"}][0] ^= 1 }},
		{"left out though it was over", "G3", func(e *Evidence) { e.runs[3].Ended = atSecond(14.2) }},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			e := evidenceWithRestore()
			tt.corrupt(&e)
			violations := Check(e)
			if !slices.ContainsFunc(violations, func(v Violation) bool { return v.Promise == tt.promise }) {
				t.Errorf("want a violation of %s, got %v", tt.promise, violations)
			}
		})
	}
}

func TestLockHeldFromEarlierEpoch(t *testing.T) {
	e := evidenceWithRestore()
	c := &checker{Evidence: e}
	laterRun := &Run{ID: "b_3", Claimed: atSecond(18), Ended: atSecond(19)}
	if c.lockHeldFromEarlierEpoch("b", "m1", laterRun) {
		t.Error("the lock counts as held although the earlier epoch's run had ended")
	}
	e.executions[TargetKey{"b_9", "m1"}][0].end = &logLine{unixNano: atSecond(18).Add(time.Millisecond).UnixNano()}
	if !c.lockHeldFromEarlierEpoch("b", "m1", laterRun) || c.lockHeldFromEarlierEpoch("b", "m2", laterRun) ||
		c.lockHeldFromEarlierEpoch("a", "m2", laterRun) {
		t.Error("want the earlier epoch's run to hold only the lock of b on m1")
	}
}
