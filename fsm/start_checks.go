package fsm

import (
	"fmt"

	"github.com/syscollective/saltpeter/internal/model"
)

// This file decides whether something may start. findObstacles looks at the job, and overlap.go at its other runs. What
// an obstacle does depends on the cause of the start:
//
//	                removed job   maintenance   pause       shadow mode
//	tick, after     -             skips         skips       skips
//	manual          refuses       refuses       -           refuses
//	planned         skips         skips         -           skips
//	retry           cancels       cancels       cancels     cancels
//	catch-up        cancels       postpones     postpones   postpones
//	queued run      cancels       cancels       as above    cancels
//	further batch   cancels       -             -           cancels
//	... with reboot cancels       cancels       -           cancels

// obstacles holds what keeps a job from starting, apart from its own runs.
type obstacles struct {
	removed bool
	// window is the maintenance window or pause, or nil.
	window *model.Window
	// shadow is true if another scheduler starts the jobs of the group.
	shadow bool
}

// shadowModeText explains why nothing starts in shadow mode.
const shadowModeText = "another scheduler starts the jobs of this group"

// findObstacles returns what prevents a start of j with the given cause. covers reports whether a window covers the
// time of the start.
func (s *state) findObstacles(j *job, cause string, covers func(*model.Window) bool) obstacles {
	ignoresPause := cause == model.CauseManual || cause == model.CauseRerun
	isOneOff := cause == model.CauseExec && s.usesStarts() // its job is never in the configuration
	return obstacles{
		removed: !j.Active && !isOneOff,
		shadow:  s.isInShadowMode(j.Group) && !isOneOff,
		window: s.windows.findBlockingWindow(j.Name, j.Group, func(w *model.Window) bool {
			return !(w.Pause && ignoresPause) && covers(w)
		}),
	}
}

// activeAt returns a function for findObstacles that selects the windows that are in effect at the given time.
func activeAt(unixMillis int64) func(*model.Window) bool {
	return func(w *model.Window) bool { return isWindowActive(w, unixMillis) }
}

// describeObstacles returns a text about the first of the obstacles, or "" if there is none.
func (s *state) describeObstacles(o obstacles) string {
	switch {
	case o.removed:
		return s.wordingForClusterVersion(jobRemovedText)
	case o.window != nil:
		return describeWindow(o.window)
	case o.shadow:
		return shadowModeText
	default:
		return ""
	}
}

// checkJobCanStart returns the reason why a retry or another job's trigger can't start the job right now on the given
// machines. It returns the zero Skip if the job can start.
//
// An empty machine list means all of the job's machines. For a retry, ignoredRun is the failed run, and otherwise nil.
func (a *applier) checkJobCanStart(j *job, def *model.Job, machines []string, ignoredRun *run) model.Skip {
	cause := model.CauseAfter
	if ignoredRun != nil {
		cause = model.CauseRetry
	}
	switch o := a.s.findObstacles(j, cause, activeAt(a.env.Millis)); {
	case o.window != nil:
		return newSkipForWindow(o.window)
	case o.shadow:
		return model.Skip{Reason: model.SkipShadow, Detail: shadowModeText}
	default:
		return a.checkOverlap(j, def, machines, ignoredRun)
	}
}

// checkOverlap is the part of checkJobCanStart that looks at the job's other runs.
func (a *applier) checkOverlap(j *job, def *model.Job, machines []string, ignoredRun *run) model.Skip {
	blocker := a.s.findOverlapBlocker(j, def, machines, ignoredRun, a.env.Millis)
	if blocker.runID != "" && ignoredRun == nil && a.s.canQueueBehind(blocker, j, def) {
		return model.Skip{} // the new run will wait in the queue instead of being skipped
	}
	// Even if its runs may overlap, a job can only have a limited number of them.
	if blocker.runID == "" && j.countActiveRunsExcept(ignoredRun) >= a.s.activeRunLimit(j) {
		blocker.runID = a.s.newestActiveRunID(j)
	}
	if blocker.runID == "" {
		return model.Skip{}
	}

	skip := a.s.newOverlapSkip(blocker)
	if !blocker.isLost {
		skip.Detail = fmt.Sprintf(a.s.wordingForClusterVersion(runActiveFormat), blocker)
	}
	return skip
}

// stopRunOfAbsentJob cancels the further batches of r if its job was removed or has gone into shadow mode.
func (a *applier) stopRunOfAbsentJob(r *run) {
	if reason := a.s.describeAbsentJob(r); reason != "" {
		a.cancelTargetsNotLaunched(r, reason)
	}
}

// describeAbsentJob says that r's job was removed or has gone into shadow mode. Otherwise it returns "".
func (s *state) describeAbsentJob(r *run) string {
	j, _ := s.jobs.Get(r.Job)
	noWindow := func(*model.Window) bool { return false }
	return s.describeObstacles(s.findObstacles(j, r.Cause, noWindow))
}
