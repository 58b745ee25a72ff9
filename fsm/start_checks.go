package fsm

import (
	"fmt"

	"github.com/syscollective/saltpeter"
)

// checkJobCanStart returns the reason why the job can't start right now on the given machines. It returns the zero Skip
// if the job can start.
//
// An empty machine list means all of the job's machines. If ignoredRun is not nil, that run does not block the start.
func (a *applier) checkJobCanStart(j *job, def *saltpeter.Job, machines []string, ignoredRun *run) saltpeter.Skip {
	w := a.s.windows.findBlockingWindow(j.Name, j.Group, func(w *saltpeter.Window) bool {
		return isWindowActive(w, a.env.Millis)
	})
	if w != nil {
		return newSkipForWindow(w)
	}
	return a.checkShadowModeAndOverlap(j, def, machines, ignoredRun)
}

// checkShadowModeAndOverlap is like checkJobCanStart, but ignores maintenance windows and pauses. Only two things can
// block the job here: another scheduler is in charge of its group (shadow mode), or one of its runs is still active.
func (a *applier) checkShadowModeAndOverlap(
	j *job, def *saltpeter.Job, machines []string, ignoredRun *run,
) saltpeter.Skip {
	if a.s.isInShadowMode(j.Group) {
		return saltpeter.Skip{Reason: saltpeter.SkipShadow, Detail: "another scheduler starts the jobs of this group"}
	}

	blocker := a.s.findOverlapBlocker(j, def, machines, ignoredRun, a.env.Millis)
	if blocker.runID != "" && ignoredRun == nil && a.s.canQueue(j, def) {
		return saltpeter.Skip{} // the new run will wait in the queue instead of being skipped
	}
	// Even if its runs may overlap, a job can only have a limited number of them.
	if blocker.runID == "" && j.countActiveRunsExcept(ignoredRun) >= a.s.activeRunLimit(j) {
		blocker.runID = a.s.newestActiveRunID(j)
	}
	if blocker.runID == "" {
		return saltpeter.Skip{}
	}

	skip := a.s.newOverlapSkip(blocker)
	skip.Detail = fmt.Sprintf(a.s.wordingForClusterVersion(runActiveFormat), blocker)
	return skip
}
