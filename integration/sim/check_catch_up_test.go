package sim

import (
	"slices"

	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
)

// eventCaughtUp counts the commands that catch-up runs started.
const eventCaughtUp = "caught-up"

// checkCatchUpRuns checks that each catch-up run was created in time, and only for machines that still had to run the
// job.
func (w *world) checkCatchUpRuns(log []*committedEntry, view *fsm.View) {
	for _, entry := range log {
		for _, run := range entry.deferredRuns {
			if run.Cause == model.CauseCatchUp {
				w.checkCatchUpRun(entry, &run, view)
			}
		}
	}
}

// checkCatchUpRun checks the catch-up run that entry created.
func (w *world) checkCatchUpRun(entry *committedEntry, run *model.Run, view *fsm.View) {
	w.history.countEvent("catch-up-run")
	scheduled, ok := view.RunByID(run.Parent)
	if !ok || scheduled.Tick == 0 || len(run.Machines) == 0 {
		w.history.failf("G1", "%s catches up on %q, which is not a scheduled run, or names no machines: %v",
			run.ID, run.Parent, run.Machines)
		return
	}
	def, _ := view.Definition(run.Digest)
	if late := run.ClaimedMillis - scheduled.Tick*1000; late > def.CatchUp.Milliseconds() {
		w.history.failf("catch-up", "%s was created %d ms after its scheduled time, catch_up is %s",
			run.ID, late, def.CatchUp)
	}
	histories := w.commits.targetHistories()
	for _, machine := range run.Machines {
		wasUnreachable := false
		for _, target := range histories {
			if target.job != run.Job || target.machine != machine || target.ref.Run < scheduled.Num {
				continue
			}
			if target.wasGrantedBefore(entry.index) {
				w.history.failf("G1", "%s catches up on %s, which %s had already reached", run.ID, machine, target.run)
			}
			if target.ref.Run < run.Num && target.latest.State == model.Unreachable {
				wasUnreachable = true
			}
		}
		if !wasUnreachable {
			w.history.failf("G1", "%s catches up on %s, which was not unreachable", run.ID, machine)
		}
	}
}

// wasGrantedBefore reports whether an entry before index gave the target permission to start.
func (h *targetHistory) wasGrantedBefore(index uint64) bool {
	return slices.ContainsFunc(h.changes, func(c stateChange) bool {
		return c.state == model.Granted && c.index < index
	})
}

// checkStartsPerScheduledTime checks that a machine starts the command at most once for a scheduled time, in the
// scheduled run and its catch-up runs together (G1). The exception is a retry of the previous start.
// docs/retries.md: "A retry repeats a run on the machines where it failed."
func (w *world) checkStartsPerScheduledTime(view *fsm.View) {
	w.executions.mu.Lock()
	defer w.executions.mu.Unlock()
	lastRun := map[targetKey]string{}         // the key has the ID of the scheduled run
	for _, exec := range w.executions.execs { // ordered by start time
		chain := runAndPredecessors(view, exec.run)
		if len(chain) == 0 {
			continue // checkExecutions reports this
		}
		if chain[0].Cause == model.CauseCatchUp {
			w.history.countEvent(eventCaughtUp)
		}
		key := targetKey{chain[len(chain)-1].ID, exec.machine}
		previous := lastRun[key]
		lastRun[key] = exec.run
		retriesPrevious := chain[0].Cause == model.CauseRetry &&
			slices.ContainsFunc(chain, func(r *model.Run) bool { return r.ID == previous })
		if previous != "" && !retriesPrevious {
			w.history.failf("G1", "%s started the command for %s twice, in %s and in %s",
				exec.machine, key.run, previous, exec.run)
		}
	}
}

// runAndPredecessors returns the run with the given ID, then the run that it retries or catches up on, and so on.
func runAndPredecessors(view *fsm.View, id string) (chain []*model.Run) {
	for {
		run, ok := view.RunByID(id)
		if !ok {
			return chain
		}
		chain = append(chain, run)
		if run.Cause != model.CauseRetry && run.Cause != model.CauseCatchUp {
			return chain
		}
		id = run.Parent
	}
}
