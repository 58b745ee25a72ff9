package rig

import (
	"slices"
	"testing"
)

// evidenceWithDeferredStarts extends validEvidence. Machine m1 catches up on run a_30, the planned start hand_20 runs,
// and hand_21 is canceled. The catch-up run and the planned run are the last two runs.
func evidenceWithDeferredStarts() Evidence {
	e := validEvidence()
	e.jobs = append(e.jobs, &Job{Name: JobManual, Machines: 1, AllowOverlap: true})
	e.runs = append(e.runs,
		Run{ID: "a_32", Job: "a", State: "ok", Claimed: atSecond(32), Cause: causeCatchUp, Parent: "a_30"},
		Run{ID: "hand_20", Job: JobManual, State: "ok", Claimed: atSecond(20.1), Key: "kept"})
	e.Targets["a_30"] = []Target{{Machine: "m1", State: "unreachable"}}
	delete(e.executions, TargetKey{"a_30", "m1"})
	e.history.RecordMinionOutage("m1", *atSecond(29), *atSecond(31))
	e.runs[1].Ended = atSecond(31)
	addSuccess(&e, "a_32", e.jobs[0], 32.2)
	addSuccess(&e, "hand_20", e.jobs[2], 20.2)
	e.history.plannedStarts = []*plannedStart{
		{id: "hand_20", key: "kept", at: *atSecond(20)},
		{id: "hand_21", key: "canceled", at: *atSecond(21), canceled: true},
	}
	return e
}

// addSuccess records that the given run of job succeeded on m1, at the given second.
func addSuccess(e *Evidence, run string, job *Job, second float64) {
	key := TargetKey{run, "m1"}
	line := logLine{Job: job.Name, instance: run, machine: "m1", unixNano: atSecond(second).UnixNano()}
	e.Targets[run] = []Target{{Machine: "m1", State: "ok", Code: new(0)}}
	e.executions[key] = []Execution{{Start: line, end: &line}}
	e.output[key] = ExpectedOutput(run, "m1", job.OutputBytes)
}

func TestCheckAcceptsAndCountsDeferredStarts(t *testing.T) {
	e := evidenceWithDeferredStarts()
	if violations := Check(e); len(violations) > 0 {
		t.Errorf("violations = %v, want none", violations)
	}
	if ran, canceled := e.CountPlannedStarts(); ran != 1 || canceled != 1 || e.CountCaughtUp() != 1 {
		t.Errorf("summary = %s, want one machine caught up, one planned run and one cancellation", e.Summary())
	}
}

func TestCheckReportsViolationsInDeferredStarts(t *testing.T) {
	const catchUp, planned = 4, 5 // indexes in Evidence.runs
	addCopy := func(e *Evidence, index int, id string, job *Job) {
		run := e.runs[index]
		run.ID = id
		e.runs = append(e.runs, run)
		addSuccess(e, id, job, 33)
	}
	skipKeptStart := func(e *Evidence) {
		e.skips[JobManual] = []skipSeries{
			{Reason: "missed", First: *atSecond(20), Count: 1, Detail: "late; hand_20 was planned by ann"},
		}
	}
	tests := []struct {
		name, promise string
		corrupt       func(e *Evidence)
	}{
		{"a second catch-up run", "G1", func(e *Evidence) { addCopy(e, catchUp, "a_33", e.jobs[0]) }},
		{"a catch-up of a machine that ran", "G1", func(e *Evidence) { e.runs[catchUp].Parent = "a_10" }},
		{"a second planned run", "G1", func(e *Evidence) { addCopy(e, planned, "hand_33", e.jobs[2]) }},
		{"a planned start without an outcome", "G2", func(e *Evidence) { e.runs[planned].Key = "" }},
		{"an early planned run", "G2", func(e *Evidence) { e.runs[planned].Claimed = atSecond(19.9) }},
		{"an early planned command", "G2", func(e *Evidence) { addSuccess(e, "hand_20", e.jobs[2], 19.9) }},
		{"a run despite a cancellation", "G2", func(e *Evidence) { e.history.plannedStarts[0].canceled = true }},
		{"a planned start with run and skip", "G2", skipKeptStart},
		{"a planned start that is skipped without cause", "G2", func(e *Evidence) {
			skipKeptStart(e)
			e.runs[planned].Key = ""
		}},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			e := evidenceWithDeferredStarts()
			tt.corrupt(&e)
			violations := Check(e)
			if !slices.ContainsFunc(violations, func(v Violation) bool { return v.Promise == tt.promise }) {
				t.Errorf("want a violation of %s, got %v", tt.promise, violations)
			}
		})
	}
}
