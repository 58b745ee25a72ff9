package sim

import (
	"strings"

	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
)

// checkStopAfterFailures checks runs with a batch size of 1. Such a run must launch no more machines once it reaches
// stop_after_failures, and must record that reason for the remaining machines.
func (w *world) checkStopAfterFailures(view *fsm.View) {
	view.Runs(0, func(r *model.Run) bool {
		def, ok := view.Definition(r.Digest)
		if !ok || def.StopAfterFailures.Machines == 0 || def.Batch.Size != 1 {
			return true
		}
		failed := 0
		maybeFailed := 0
		skipped := 0
		view.TargetsOf(r.Num, 0, func(t model.Target) bool {
			switch {
			case strings.Contains(t.Text, "stop_after_failures"):
				skipped++
			case t.AssumptionReplaced, t.State == model.Killed:
				// docs/states.md: "A machine counts as failed if it is lost"
				// docs/stopping.md: "Machines that you kill with -m, or in a job with reboot, count as failed."
				// That includes a machine that was not launched yet.
				maybeFailed++
			case t.State == model.NotStarted && t.LaunchedMillis == 0 && r.Cause == model.CauseRetry:
				// docs/retries.md: "A machine that is busy or under maintenance is not-started in the retry, and still
				// counts as failed."
				maybeFailed++
			case t.State == model.Unreachable && t.LaunchedMillis == 0 && def.Reboot != nil &&
				hasFailedEarlierTurn(view, r, t.Machine):
				// docs/rollouts.md: "Each later run begins with the machines whose turn has failed, and counts them as
				// failures while they are down."
				maybeFailed++
			case t.State == model.Unreachable && (def.MaxUnreachable != 0 || r.Cause == model.CauseCatchUp):
				// docs/rollouts.md: "Neither does a machine that unreachable tolerates, or one that is still down in a
				// catch-up run."
			case t.State == model.Unreachable && strings.HasPrefix(t.Text, "was being rebooted by"):
				// docs/rollouts.md: "A machine doesn't count if it was down when the run began, or another job is
				// rebooting it."
			case t.State != model.OK && !t.State.IsSkipped() && t.LaunchedMillis != 0:
				failed++
			}
			return true
		})
		if skipped > 0 {
			w.history.countEvent("stopped")
		}
		stoppedEarly := skipped > 0 && failed+maybeFailed < def.StopAfterFailures.Machines
		if failed > def.StopAfterFailures.Machines || stoppedEarly {
			w.history.failf("stop",
				"%s failed on %d machines (on %d for a while, or by a kill) and has left out %d; "+
					"it was to stop after %d", r.ID, failed, maybeFailed, skipped, def.StopAfterFailures.Machines)
		}
		return true
	})
}

// hasFailedEarlierTurn reports whether an earlier run of r's job was launched on the machine without success.
func hasFailedEarlierTurn(view *fsm.View, r *model.Run, machine string) (hasFailed bool) {
	view.RunsOfJob(r.Job, 0, func(other *model.Run) bool {
		view.TargetsOf(other.Num, 0, func(t model.Target) bool {
			hasFailed = other.Num < r.Num && t.Machine == machine && t.LaunchedMillis != 0 && t.State != model.OK
			return !hasFailed
		})
		return !hasFailed
	})
	return hasFailed
}

// checkBusyMachinesAreSkipped checks that a run skips the machines on which another run of its job is active.
func (w *world) checkBusyMachinesAreSkipped(view *fsm.View) {
	histories := w.commits.targetHistories()
	for _, target := range histories {
		r, ok := view.Run(target.ref.Run)
		if !ok {
			continue
		}
		def, ok := view.Definition(r.Digest)
		first := target.changes[0]
		// For allow_overlap, docs/jobs.md: "lets runs overlap freely"
		if !ok || def.AllowOverlap || first.state.Final() {
			continue
		}
		for _, other := range histories {
			if other.job != target.job || other.machine != target.machine || other.ref.Run == target.ref.Run {
				continue
			}
			if before, after := other.statesAround(first.index); before.isActive() && after.isActive() {
				w.history.failf("overlap", "%s takes %s in, where %s goes on", target.run, target.machine, other.run)
			}
		}
	}
}

// statesAround returns the target's state before and after the log entry at index. If the target did not exist yet, the
// state is OK, so that it does not count as active.
func (h *targetHistory) statesAround(index uint64) (before, after stateChange) {
	before.state, after.state = model.OK, model.OK
	for _, change := range h.changes {
		if change.index < index {
			before = change
		}
		if change.index <= index {
			after = change
		}
	}
	return before, after
}

func (c stateChange) isActive() bool { return !c.state.Final() }
