package fsm

import (
	"cmp"
	"slices"

	"github.com/syscollective/saltpeter/internal/model"
)

// A job can depend on other jobs. With the setting "after", it starts when they succeed. With "after_failure", it
// starts when another job fails. The log entry that ends the other job's run also creates the dependent job's run, so a
// change of leader can't lose the start.

// dependentJobIndex finds the jobs that depend on a given job.
type dependentJobIndex struct {
	// onSuccess maps a job's name to the names of the jobs that start after it succeeds.
	onSuccess map[string][]string
	// onFailure maps a job's name to the names of the jobs that start after it fails.
	onFailure map[string][]string
}

// buildDependentJobIndex indexes the dependencies of the jobs in the active configuration.
func (s *state) buildDependentJobIndex() dependentJobIndex {
	index := dependentJobIndex{onSuccess: make(map[string][]string), onFailure: make(map[string][]string)}
	for _, jd := range s.revision.Jobs {
		def := s.definitionByDigest(jd.Digest)
		if def == nil {
			continue
		}
		for _, dependency := range def.job.Predecessors() {
			index.onSuccess[dependency] = append(index.onSuccess[dependency], jd.Name)
		}
		if dependency := def.job.AfterFailure; dependency != "" {
			index.onFailure[dependency] = append(index.onFailure[dependency], jd.Name)
		}
	}
	return index
}

// startJobsAfterSuccess starts the jobs that are configured to run after r's job succeeds.
func (a *applier) startJobsAfterSuccess(r *run) {
	for _, name := range a.s.dependents.onSuccess[r.Job] {
		j := a.s.mutableJob(name)
		if ready := a.s.recordDependencySuccess(j, r.Job); !ready {
			continue
		}
		if w := a.s.findStoppingWindow(r, a.env.Millis); w != nil {
			a.skipFollowerOfRollout(j, r, w) // the maintenance came too late for r's own machines
		} else {
			a.startDependentJob(j, r.ID)
		}
	}
}

// recordDependencySuccess records that the named dependency of j has succeeded. It reports whether all of j's
// dependencies have now succeeded, so that j can start.
func (s *state) recordDependencySuccess(j *job, dependency string) bool {
	required := s.definitionByDigest(j.Digest).job.AfterAll
	if len(required) == 0 { // j has only one dependency
		return true
	}

	// Add the dependency to the list of successes, and drop the names that j no longer requires.
	succeeded := append(slices.Clip(j.SucceededDeps), dependency)
	j.SucceededDeps = nil
	for _, name := range required {
		if slices.Contains(succeeded, name) {
			j.SucceededDeps = append(j.SucceededDeps, name)
		}
	}
	if len(j.SucceededDeps) < len(required) {
		return false
	}

	// registerNewRun clears the list when j really starts, so a skipped start keeps it. Clusters that haven't activated
	// Rules5 clear it here.
	if !s.rulesActive(keepsDependencySuccesses) {
		j.SucceededDeps = nil
	}
	return true
}

// forgetDependencySuccess is called when the given job fails. Other jobs may have counted its earlier success while
// waiting for their remaining dependencies. Those jobs must now wait for it to succeed again.
func (s *state) forgetDependencySuccess(job string) {
	// Clusters that haven't activated Rules5 keep the success.
	if !s.rulesActive(keepsDependencySuccesses) {
		return
	}
	for _, name := range s.dependents.onSuccess[job] {
		j := s.mutableJob(name)
		if i := slices.Index(j.SucceededDeps, job); i >= 0 {
			j.SucceededDeps = slices.Concat(j.SucceededDeps[:i], j.SucceededDeps[i+1:])
		}
	}
}

// triggerOnFailureJobsOnce starts the jobs that are configured to run when r's job fails. It does so at most once per
// run.
func (a *applier) triggerOnFailureJobsOnce(r *run) {
	if r.failedOnlyByStop() {
		a.s.forgetDependencySuccess(r.Job)
		return
	}
	if !r.OnFailureStarted && !a.changingEpoch && !r.failedOnlyByRollback() {
		r.OnFailureStarted = true
		a.triggerOnFailureJobs(r.Job, r.ID)
	}
}

// failedOnlyByRollback reports whether machines have refused to repeat r, and no other failure is known. A machine
// that was running the command at the time of the nodes' snapshot is lost.
func (r *run) failedOnlyByRollback() (hasRefusal bool) {
	for i := range r.numTargets() {
		switch t := r.targetAt(i); {
		case t.endReason() == model.ReasonRepeated:
			hasRefusal = true
		case t.isFailure() && t.State != model.Lost && t.endReason() != model.ReasonCanceled:
			return false
		}
	}
	return hasRefusal
}

// triggerOnFailureJobs starts the jobs that are configured to run after the named job fails. runID is the ID of the
// failed run, or "" if the job failed by missing its start.
func (a *applier) triggerOnFailureJobs(job, runID string) {
	a.s.forgetDependencySuccess(job)
	for _, name := range a.s.dependents.onFailure[job] {
		a.startDependentJob(a.s.mutableJob(name), runID)
	}
}

// startDependentJob starts j because one of its dependencies has succeeded or failed. parentID is the ID of the
// dependency's run. If j can't start now, the start is recorded as skipped.
func (a *applier) startDependentJob(j *job, parentID string) {
	def := a.s.definitionByDigest(j.Digest).job
	var allMachines []string // an empty list stands for all machines that the job matches
	var noIgnoredRun *run
	if skip := a.checkJobCanStart(j, def, allMachines, noIgnoredRun); skip.Reason != 0 {
		skip.Detail += "; due after " + cmp.Or(parentID, "a missed start")
		a.recordUnscheduledSkip(j, skip, a.env.Tick())
		return
	}

	next := a.newRun(j, def, a.env.Tick())
	next.Parent = parentID
	next.Cause = model.CauseAfter
	next.Actor = "schedule"
	next.Origin = a.env.Origin
	a.registerNewRun(j, next)
}

// inheritTriggeringRun gives a retry or rerun the same trigger as the original run, which may be nil. If a job runs
// after another job, its trigger is the other job's run. Commands get the trigger's ID in the environment variable
// SP_AFTER.
func (s *state) inheritTriggeringRun(r, original *run) {
	// Clusters that haven't activated Rules5 copy nothing.
	if s.rulesActive(inheritsTrigger) && original != nil && original.Job == r.Job {
		r.OriginalTrigger = original.TriggeringRunID()
	}
}
