package contract

import (
	"fmt"
	"strings"
	"testing"

	"github.com/syscollective/saltpeter/internal/model"
)

// FinishedRun describes a run for [JobHistory.AddRun].
type FinishedRun struct {
	// Machines is sorted. It is empty if the job's targets matched no machine.
	Machines []string
	// States holds each machine's result. Killed means that a user killed the run after the other machines had ended.
	// NotStarted means that a user named a machine that the job doesn't match.
	States []model.TargetState
	// IsPartial is true if a user named the machines.
	IsPartial bool
}

// JobHistory is a state with a single job, whose runs are numbered from 1.
type JobHistory interface {
	AddRun(run FinishedRun)
	// MarkKnown reports whether the mark was accepted.
	MarkKnown() bool
	Status() (model.JobStatus, []model.OpenFailure)
}

// TestProblems checks which problems a state opens and ends when a job's runs end.
func TestProblems(t *testing.T, newHistory func(t *testing.T) JobHistory) {
	// A step is "mark", or a run's results. An open failure reads MACHINE=STATE@RUN*STREAK.
	for _, test := range []struct{ name, steps, want string }{
		{"success", "a=ok", "run 1"},
		{"failure", "a=ok b=failed c=unreachable", "run 1, streak 1, failed on 2: b=failed@1*1 c=unreachable@1*1"},
		{"streak", "a=failed b=ok; a=failed b=failed", "run 2, streak 2, failed on 2: a=failed@2*2 b=failed@2*1"},
		{"recovery", "a=failed; a=ok", "run 2"},
		{"repair", "a=failed b=ok; only a=ok", "run 2"},
		{"partial repair", "a=failed b=failed; only a=ok", "run 1, streak 1, failed on 1: b=failed@1*1"},
		{"partial success", "a=ok b=ok; only a=ok", "run 1"},
		{"partial failure", "a=failed b=ok; only b=failed", "run 2, streak 2, failed on 2: a=failed@1*1 b=failed@2*1"},
		{"no longer a target", "a=failed b=ok; b=ok", "run 2"},
		{"mistyped machine", "a=ok; only a=ok b=mistyped", "run 1"},
		{"no machine", "a=ok; ", "run 2, streak 1, failed on 0: =not-started@2*1"},
		{"machines again", "; a=ok", "run 2"},
		{"kill", "a=ok b=killed", "run 1"},
		{"kill after a failure", "a=failed b=killed", "run 1, streak 1, failed on 1: a=failed@1*1"},
		{"kill of the next run", "a=failed; a=killed", "run 1, streak 1, failed on 1: a=failed@1*1"},
		{"mark", "a=failed; mark; a=failed", "run 2, known, streak 2, failed on 1: a=failed@2*2"},
		{"mark and new failure", "a=failed b=ok; mark; a=ok b=failed", "run 2, streak 2, failed on 1: b=failed@2*1"},
		{"mark and recovery", "a=failed; mark; a=ok", "run 2"},
		{"mark without a problem", "a=killed; mark", "mark refused, run 1"},
	} {
		t.Run(test.name, func(t *testing.T) {
			history := newHistory(t)

			got := ""
			for step := range strings.SplitSeq(test.steps, "; ") {
				if step != "mark" {
					history.AddRun(parseFinishedRun(step))
				} else if !history.MarkKnown() {
					got = "mark refused, "
				}
			}
			got += describeProblems(history.Status())

			if got != test.want {
				t.Errorf("after %q: %q, want %q", test.steps, got, test.want)
			}
		})
	}
}

func parseFinishedRun(text string) (run FinishedRun) {
	states := map[string]model.TargetState{
		"ok":          model.OK,
		"failed":      model.Failed,
		"unreachable": model.Unreachable,
		"mistyped":    model.NotStarted,
		"killed":      model.Killed,
	}
	text, run.IsPartial = strings.CutPrefix(text, "only ")
	for result := range strings.FieldsSeq(text) {
		machine, state, _ := strings.Cut(result, "=")
		run.Machines = append(run.Machines, machine)
		run.States = append(run.States, states[state])
	}
	return run
}

func describeProblems(status model.JobStatus, failures []model.OpenFailure) string {
	if len(status.FailsOn) != len(failures) {
		return fmt.Sprintf("inconsistent status %+v", status)
	}
	text := fmt.Sprintf("run %d", status.StatusRun.Num)
	if status.Known != nil {
		text += ", known"
	}
	if status.FailureStreak > 0 {
		text += fmt.Sprintf(", streak %d", status.FailureStreak)
	}
	for _, p := range status.Problems {
		if p.Run != status.StatusRun.ID || len(p.Machines) != p.MachineCount || p.Known != (status.Known != nil) {
			return fmt.Sprintf("inconsistent problem %+v", p)
		}
		text += fmt.Sprintf(", %s on %d:", p.Kind, p.MachineCount)
	}
	for _, f := range failures {
		text += fmt.Sprintf(" %s=%s@%d*%d", f.Machine, f.State, f.Run, f.Streak)
	}
	return text
}
