package sim

import (
	"slices"

	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
)

// windowModel is the simulation's own model of the maintenance windows and pauses. It is updated with each command in
// the log.
type windowModel struct {
	windows []*window
}

// window is one maintenance window or pause in a windowModel.
type window struct {
	scope       model.Scope
	name        string
	pause       bool
	fromFiles   bool
	fromMillis  int64 // Unix time of the window's latest change
	untilMillis int64 // Unix time, or 0 if the window lasts until it is ended
}

// apply updates the model with a command that was proposed at millis. A rejected command changes nothing.
func (m *windowModel) apply(cmd fsm.Command, result any, millis int64) {
	switch c := cmd.(type) {
	case *fsm.SetWindow:
		if _, accepted := result.(fsm.SetWindowResult); accepted {
			m.remove(c.Window.Scope, c.Window.Name, c.Window.Pause, false)
			m.windows = append(m.windows, &window{
				c.Window.Scope, c.Window.Name, c.Window.Pause, false, millis, c.Window.UntilMillis,
			})
		}
	case *fsm.LiftWindow:
		if _, accepted := result.(fsm.LiftWindowResult); accepted {
			m.remove(c.Scope, c.Name, c.Pause, false)
		}
	case *fsm.ApplyConfig:
		if _, accepted := result.(fsm.Done); accepted && c.Last {
			m.windows = slices.DeleteFunc(m.windows, func(w *window) bool { return w.fromFiles })
			for _, machineName := range c.Maintenance.Machines {
				m.windows = append(m.windows, &window{model.ScopeMachine, machineName, false, true, millis, 0})
			}
			if c.Maintenance.Global {
				m.windows = append(m.windows, &window{model.ScopeAll, "", false, true, millis, 0})
			}
		}
	}
}

func (m *windowModel) remove(scope model.Scope, name string, pause, fromFiles bool) {
	m.windows = slices.DeleteFunc(m.windows, func(w *window) bool {
		return w.scope == scope && w.name == name && w.pause == pause && w.fromFiles == fromFiles
	})
}

func (w *window) activeAt(millis int64) bool { return w.untilMillis == 0 || millis < w.untilMillis }

func (w *window) coversJob(job string) bool {
	return w.scope == model.ScopeAll || (w.scope == model.ScopeJob && w.name == job) ||
		(w.scope == model.ScopeGroup && w.name == "jobs")
}

// findForJob returns a window that blocks the job at millis, or nil. Pauses block only scheduled starts and retries, so
// they count only if includePauses is set.
func (m *windowModel) findForJob(name string, includePauses bool, millis int64) *window {
	for _, w := range m.windows {
		if w.coversJob(name) && w.activeAt(millis) && (includePauses || !w.pause) {
			return w
		}
	}
	return nil
}

// findCoveringTicks returns a window that covers all of the job's ticks from first to last, or nil.
func (m *windowModel) findCoveringTicks(job string, first, last int64) *window {
	for _, w := range m.windows {
		if w.coversJob(job) && w.fromMillis <= first*1000 && w.activeAt(last*1000) {
			return w
		}
	}
	return nil
}

func (m *windowModel) findForMachine(name string, millis int64) *window {
	for _, w := range m.windows {
		if w.scope == model.ScopeMachine && w.name == name && w.activeAt(millis) {
			return w
		}
	}
	return nil
}

// checkMaintenance checks that nothing starts while a committed maintenance window covers it (G5). The log determines
// the order of windows and starts.
func (w *world) checkMaintenance(log []*committedEntry) {
	windows := &windowModel{}
	seenRuns := map[uint64]bool{}
	granted := map[model.TargetRef]bool{}
	launched := map[model.LaunchID]bool{}
	for _, entry := range log {
		for i, cmd := range entry.cmds {
			millis := entry.envelopes[i].Millis
			switch c := cmd.(type) {
			case *fsm.ClaimRuns:
				res, _ := entry.results[i].(fsm.ClaimRunsResult)
				for n, r := range res.Results {
					if r.Outcome == model.ClaimRun && !seenRuns[r.Run] {
						seenRuns[r.Run] = true
						if win := windows.findForJob(c.Claims[n].Job, true, millis); win != nil {
							w.history.failf("G5", "%s was claimed at %d under %+v", r.RunID, entry.index, *win)
						}
					}
				}
			case *fsm.StartRun:
				if r, ok := entry.results[i].(fsm.RunStarted); ok && !seenRuns[r.Run] && c.Request.At == 0 {
					seenRuns[r.Run] = true
					if win := windows.findForJob(c.Request.Job, false, millis); win != nil {
						w.history.failf("G5", "%s was started manually at %d under %+v", r.RunID, entry.index, *win)
					}
				}
			case *fsm.RetryRuns:
				res, _ := entry.results[i].(fsm.RetryRunsResult)
				for n, num := range res.Runs {
					if job := w.jobOfRun(c.Runs[n]); num != 0 && !seenRuns[num] {
						seenRuns[num] = true
						if win := windows.findForJob(job, true, millis); win != nil {
							w.history.failf("G5", "run %d of %s was begun as a retry at %d under %+v",
								num, job, entry.index, *win)
						}
					}
				}
			case *fsm.CatchUp, *fsm.StartPlanned:
				w.checkDeferredRunMaintenance(windows, entry, cmd, millis)
			case *fsm.LaunchBatch, *fsm.SetTargets:
				w.checkLaunchMaintenance(windows, launched, entry, i)
			case *fsm.StartTarget:
				if r, ok := entry.results[i].(fsm.GrantResult); ok && r.Granted && !granted[c.Request.Ref] {
					granted[c.Request.Ref] = true
					if win := windows.findForMachine(c.Request.Wrapper.Machine, millis); win != nil {
						w.history.failf("G5", "run %d on %s was granted at %d under %+v",
							c.Request.Ref.Run, c.Request.Wrapper.Machine, entry.index, *win)
					}
				}
			}
			windows.apply(cmd, entry.results[i], millis)
		}
	}
}

// checkDeferredRunMaintenance checks that cmd, a CatchUp or StartPlanned command of entry, created no run under
// maintenance. A pause blocks catch-up runs. For a planned start, docs/schedules.md: "A pause doesn't prevent it."
func (w *world) checkDeferredRunMaintenance(
	windows *windowModel, entry *committedEntry, cmd fsm.Command, millis int64,
) {
	isCatchUp := cmd.Code() == fsm.CodeCatchUp
	for _, run := range entry.deferredRuns {
		createdByCommand := run.ClaimedMillis == millis && isCatchUp == (run.Cause == model.CauseCatchUp)
		if win := windows.findForJob(run.Job, isCatchUp, millis); win != nil && createdByCommand {
			w.history.failf("G5", "%s (%s) was created at %d under %+v", run.ID, run.Cause, entry.index, *win)
		}
	}
}

// checkLaunchMaintenance checks that command i of entry launches nothing that is under maintenance.
func (w *world) checkLaunchMaintenance(
	windows *windowModel, launched map[model.LaunchID]bool, entry *committedEntry, i int,
) {
	result, ok := entry.results[i].(fsm.BatchLaunched)
	if !ok || result.Launch == nil || launched[result.Launch.ID] {
		return
	}
	launched[result.Launch.ID] = true
	for _, machineName := range result.Launch.Machines {
		if win := windows.findForMachine(machineName, entry.envelopes[i].Millis); win != nil {
			w.history.failf("G5", "%s was launched on %s at %d under %+v",
				result.Launch.RunID, machineName, entry.index, *win)
		}
	}
	jobName := result.Launch.Job
	usesResources := slices.ContainsFunc(w.plan.jobs, func(j testJob) bool {
		return j.name == jobName && len(j.uses) > 0
	})
	// docs/stopping.md: "A run that has already begun still goes on to its remaining batches"
	// A run that waited for its first resource slot has not begun.
	win := windows.findForJob(jobName, false, entry.envelopes[i].Millis)
	batch, isLaunchBatch := entry.cmds[i].(*fsm.LaunchBatch)
	isFirstBatch := !isLaunchBatch || batch.Batch == 0
	reboots := slices.ContainsFunc(w.plan.jobs, func(j testJob) bool { return j.name == jobName && j.reboot != nil })
	if win != nil && (reboots || (usesResources && isFirstBatch)) {
		w.history.failf("G5", "%s was launched at %d under %+v", result.Launch.RunID, entry.index, *win)
	}
}
