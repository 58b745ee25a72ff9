package sim

import (
	"slices"
	"strings"

	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
)

// dueAfterMarker appears in the detail of a skip if the skipped start was triggered by another job's run. The ID of
// that run follows the marker.
const dueAfterMarker = "; due after "

// scheduledSkips returns the skips of scheduled ticks, without those of planned starts and of starts that another job
// triggered.
func scheduledSkips(skips []model.Skip) []model.Skip {
	return slices.DeleteFunc(slices.Clone(skips), func(s model.Skip) bool {
		return strings.Contains(s.Detail, dueAfterMarker) || strings.Contains(s.Detail, plannedByMarker)
	})
}

// checkAfterSuccess checks that each successful run starts its dependent jobs exactly once, or that a skip records why
// it did not.
// docs/concepts.md: "A start is skipped if it isn't allowed at that moment"
func (w *world) checkAfterSuccess(view *fsm.View) {
	for _, j := range w.plan.jobs {
		if j.after == "" {
			continue
		}
		// docs/stopping.md: "To stop a job for good, delete it from its file."
		wasRemoved := w.files.wasRemoved(j.name, j.after)
		startsByParent := w.countStartsByParent(view, j.name)
		hasNewerRun := false
		view.RunsOfJob(j.after, 0, func(r *model.Run) bool {
			starts := startsByParent[r.ID]
			forAllMachines := len(r.Machines) == 0 || (r.Attempt != nil && r.Attempt.OriginalCoveredAll)
			tooManyStarts := starts > 1 || (starts > 0 && !r.SuccessPropagated)
			missingStart := starts == 0 && r.SuccessPropagated && !wasRemoved
			if tooManyStarts || missingStart {
				w.history.failf("after", "%s (%s, followed %v) has started %s %d times",
					r.ID, r.State, r.SuccessPropagated, j.name, starts)
			}
			succeeded := r.State == model.RunOK && !r.HasRetry() && !retriesRunWithFailedCatchUp(view, r) &&
				!skippedFailingMachine(view, r)
			isOvertaken := hasCorrectedResult(view, r) && hasNewerRun
			if starts == 0 && !wasRemoved && forAllMachines && succeeded && !isOvertaken {
				w.history.failf("after", "%s is ok and has not started %s", r.ID, j.name)
			}
			hasNewerRun = true
			return true
		})
	}
}

// skippedFailingMachine reports whether r skipped a busy machine whose latest result was a failure when r ended. The
// dependent jobs then don't start.
// docs/chains.md: "verify doesn't start if backup has skipped a busy machine on which it is failing."
func skippedFailingMachine(view *fsm.View, r *model.Run) (found bool) {
	latest := map[string]model.Target{}
	view.RunsOfJob(r.Job, 0, func(other *model.Run) bool {
		view.TargetsOf(other.Num, 0, func(t model.Target) bool {
			isResult := other.State.Final() && other.EndedMillis <= r.EndedMillis && !t.State.IsSkipped()
			if isResult && other.Num > latest[t.Machine].Ref.Run {
				latest[t.Machine] = t
			}
			return true
		})
		return true
	})
	view.TargetsOf(r.Num, 0, func(t model.Target) bool {
		result, hasResult := latest[t.Machine]
		found = t.State == model.Overlapping && hasResult && result.State != model.OK
		return !found
	})
	return found
}

// retriesRunWithFailedCatchUp reports whether r retries a scheduled run, and a catch-up run of that run had failed when
// r ended. The dependent jobs may then wait for the machines of the catch-up run.
// For a catch-up run, fsm/DESIGN.md: "If it fails on a machine, even before the command starts, it takes over the
// retries there."
func retriesRunWithFailedCatchUp(view *fsm.View, r *model.Run) (found bool) {
	if r.Cause != model.CauseRetry {
		return false
	}
	view.RunsOfJob(r.Job, 0, func(other *model.Run) bool {
		isCatchUp := other.Cause == model.CauseCatchUp && other.Parent == r.Attempt.First
		found = isCatchUp && other.State == model.RunFailed && other.EndedMillis <= r.EndedMillis
		return !found
	})
	return found
}

// countStartsByParent returns how often the job was started or skipped after a run of another job, keyed by the ID of
// that run.
func (w *world) countStartsByParent(view *fsm.View, jobName string) map[string]int {
	startsByParent := map[string]int{}
	view.RunsOfJob(jobName, 0, func(r *model.Run) bool {
		if r.Cause == model.CauseAfter {
			startsByParent[r.Parent]++
			w.history.countEvent("started-after")
		}
		return true
	})
	for _, s := range view.Skips(jobName) {
		if _, parentID, ok := strings.Cut(s.Detail, dueAfterMarker); ok {
			startsByParent[parentID] += int(s.Count)
			w.history.countEvent("skipped-after")
		}
	}
	return startsByParent
}

// hasCorrectedResult reports whether a confirmed result replaced an assumed result on one of r's targets. Such a run
// may have become ok only when a lost machine reported back, and by then another run may have decided whether the
// dependent jobs start.
// docs/chains.md: "Nor does it start for a late result, if a newer full start already has its result."
func hasCorrectedResult(view *fsm.View, r *model.Run) (found bool) {
	view.TargetsOf(r.Num, 0, func(t model.Target) bool {
		found = found || t.AssumptionReplaced
		return true
	})
	return found
}
