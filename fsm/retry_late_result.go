package fsm

import (
	"slices"

	"github.com/syscollective/saltpeter"
)

// propagateLateResultToRetries passes a late result for target i on to r's retries. A retry's counts and outcome
// include the results of earlier attempts, so they must be corrected. oldState is the target's state before the late
// result.
//
// A retry that ran on the target's machine has its own result, and is left unchanged.
func (a *applier) propagateLateResultToRetries(r *run, i uint32, oldState saltpeter.TargetState) {
	machine := r.targetAt(i).machine.Value()
	newState := r.targetAt(i).State
	for r.Attempt != nil && r.Attempt.Next != "" {
		r = a.s.mutableRun(a.s.runs.runNumByID(r.Attempt.Next))
		if r == nil || r.Attempt == nil {
			return
		}
		if r.Attempt.Before[oldState] == 0 || slices.Contains(r.requestedMachines(), machine) {
			return
		}
		failure, isOpen := a.s.openFailures.Get(openFailure{Job: r.Job, Machine: machine})
		if a.s.rulesActive(CodeRules3) && !isOpen && r.State != saltpeter.RunOK {
			return // another run succeeded on the machine earlier, and that is already counted
		}
		if isOpen && failure.LastRun == r.Num && newState == saltpeter.OK {
			a.s.openFailures.Delete(failure)
		}
		attempt := *r.Attempt
		attempt.Before[oldState]--
		attempt.Before[newState]++
		r.Attempt = &attempt
		a.markRunChanged(r.Num)
		if r.State.Final() && r.State != saltpeter.RunLaunchFailed {
			a.recomputeOutcome(r)
		}
	}
}
