package fsm

import (
	"fmt"

	"github.com/syscollective/saltpeter"
)

// checkJobCanStart checks whether j can start right now on the given machines. If it can't, the returned Skip says why.
// If it can, the Skip's Reason is 0.
//
// An empty machine list means all machines that the job matches. ignoredRun, which may be nil, is left out of the
// overlap check.
func (a *applier) checkJobCanStart(j *job, def *saltpeter.Job, machines []string, ignoredRun *run) saltpeter.Skip {
	w := a.s.windows.findBlockingWindow(j.Name, j.Group, func(w *saltpeter.Window) bool {
		return isWindowActive(w, a.env.Millis)
	})
	if w != nil {
		return newSkipForWindow(w)
	}
	return a.checkShadowModeAndOverlap(j, def, machines, ignoredRun)
}

// checkShadowModeAndOverlap checks whether shadow mode or an active run keeps j from starting on the given machines. It
// returns a Skip with the reason, or the zero Skip if j can start. It does not check for maintenance or pauses.
func (a *applier) checkShadowModeAndOverlap(
	j *job, def *saltpeter.Job, machines []string, ignoredRun *run,
) saltpeter.Skip {
	if a.s.isInShadowMode(j.Group) {
		return saltpeter.Skip{Reason: saltpeter.SkipShadow, Detail: "another scheduler starts the jobs of this group"}
	}
	blocker := a.s.findOverlapBlocker(j, def, machines, ignoredRun, a.env.Millis)
	active := j.ActiveRuns
	if blocker.runID != "" && ignoredRun == nil && a.s.canQueue(j, def) {
		return saltpeter.Skip{}
	}
	if ignoredRun != nil {
		active -= boolToInt(ignoredRun.isActive())
	}
	if blocker.runID == "" && active >= a.s.activeRunLimit(j) {
		blocker.runID = a.s.newestActiveRunID(j)
	}
	if blocker.runID == "" {
		return saltpeter.Skip{}
	}
	skip := a.s.newOverlapSkip(blocker)
	skip.Detail = fmt.Sprintf(a.s.wordingForClusterVersion(runActiveFormat), blocker)
	return skip
}
