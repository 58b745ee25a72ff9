package summary

import (
	"slices"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/model/cronexpr"
)

// A window is a period in which starts are skipped. A maintenance window covers a job, a group of jobs, a machine or
// everything; that is its scope. A pause is stored as a window too. A window's End is 0 if it has no end yet.

// maintenanceWindowIndex finds the maintenance windows and pauses that cover a job or a machine. It holds only those
// that are active now or will be later.
type maintenanceWindowIndex struct {
	nowMillis int64
	exact     map[maintenanceWindowKey][]*model.Window // windows whose names contain no wildcards
	patterns  []*model.Window                          // windows whose names contain wildcards

	machineWindows []*model.Window // all windows for machines, with or without wildcards
}

type maintenanceWindowKey struct {
	scope model.Scope
	name  string
}

func newMaintenanceWindowIndex(v View, now time.Time) *maintenanceWindowIndex {
	x := &maintenanceWindowIndex{nowMillis: now.UnixMilli(), exact: map[maintenanceWindowKey][]*model.Window{}}
	windows := v.Windows()
	for i := range windows {
		w := &windows[i]
		if w.End() != 0 && w.End() <= x.nowMillis {
			continue
		}
		if w.Scope == model.ScopeMachine {
			x.machineWindows = append(x.machineWindows, w)
		}
		if w.IsPattern {
			x.patterns = append(x.patterns, w)
		} else {
			key := maintenanceWindowKey{w.Scope, w.Name}
			x.exact[key] = append(x.exact[key], w)
		}
	}
	return x
}

// forJob returns the current and future maintenance windows and pauses that cover a job, in no particular order.
func (x *maintenanceWindowIndex) forJob(job, group string) (found []*model.Window) {
	if len(x.exact) == 0 && len(x.patterns) == 0 {
		return nil
	}

	keys := []maintenanceWindowKey{
		{scope: model.ScopeAll}, {model.ScopeGroup, group}, {model.ScopeJob, job},
	}
	for _, key := range keys {
		found = append(found, x.exact[key]...)
	}
	for _, w := range x.patterns {
		if w.CoversJob(job, group) {
			found = append(found, w)
		}
	}
	return found
}

// activeForJob returns the maintenance window that blocks a job now, or nil if there is none. Of several windows, it
// returns the one that ends last. It ignores pauses.
func (x *maintenanceWindowIndex) activeForJob(job, group string) (maintenance *model.Window) {
	for _, w := range x.forJob(job, group) {
		if !w.Pause && w.ActiveAt(x.nowMillis) {
			maintenance = laterEnding(maintenance, w)
		}
	}
	return maintenance
}

// activeForMachine returns an active maintenance window that covers machine, or nil if there is none.
func (x *maintenanceWindowIndex) activeForMachine(machine string) *model.Window {
	return x.forMachineAt(machine, x.nowMillis)
}

// forMachineAt returns the maintenance window that will cover the given machine at a future time, or nil if there is
// none. Of several, it returns the one that ends last. The time is in Unix milliseconds.
func (x *maintenanceWindowIndex) forMachineAt(machine string, millis int64) (found *model.Window) {
	key := maintenanceWindowKey{model.ScopeMachine, machine}
	for _, w := range slices.Concat(x.exact[key], x.patterns) {
		if w.CoversMachine(machine) && w.ActiveAt(millis) {
			found = laterEnding(found, w)
		}
	}
	return found
}

// farFuture is a timestamp that is later than any real one, whether it is read as seconds or as milliseconds.
const farFuture = int64(1) << 62

// laterEnding returns the window that ends later, or current if they end together. A window without an end counts as
// the latest. current may be nil.
func laterEnding(current, candidate *model.Window) *model.Window {
	switch {
	case current == nil:
		return candidate
	case current.End() == 0:
		return current
	case candidate.End() == 0 || candidate.End() > current.End():
		return candidate
	default:
		return current
	}
}

// nextStartOutsideMaintenance returns the schedule's next time that is outside all maintenance windows and pauses. The
// search begins after afterUnix, and times are in Unix seconds. It returns false if there is no such time.
func nextStartOutsideMaintenance(
	schedule *cronexpr.Schedule, windows []*model.Window, afterUnix int64,
) (atUnix int64, due bool) {
	atUnix, due = schedule.NextUnix(afterUnix)
	for due {
		w := findWindowActiveAt(windows, atUnix*1000)
		if w == nil {
			break
		}
		if w.End() == 0 {
			return 0, false // the window never ends
		}

		// Continue at the end of the window. A start exactly at its end is not blocked, and NextUnix returns only later
		// times, so search from one second earlier.
		endUnix := (w.End() + 999) / 1000 // rounded up
		atUnix, due = schedule.NextUnix(endUnix - 1)
	}
	return atUnix, due
}

// firstTimeOutsideMaintenance returns the first time in [startMillis, endMillis) that no maintenance window or pause
// covers, or 0 if there is none.
func firstTimeOutsideMaintenance(windows []*model.Window, startMillis, endMillis int64) int64 {
	at := startMillis
	for at != 0 && at < endMillis {
		w := findWindowActiveAt(windows, at)
		if w == nil {
			return at
		}
		at = w.End() // 0 if the window never ends
	}
	return 0
}

// skipReasonAt returns the reason why a job can't start at the given time: SkipPaused or SkipMaintenance. It returns 0
// if none of the windows is active at that time.
func skipReasonAt(windows []*model.Window, atMillis int64) model.SkipReason {
	w := findWindowActiveAt(windows, atMillis)
	switch {
	case w == nil:
		return 0
	case w.Pause:
		return model.SkipPaused
	default:
		return model.SkipMaintenance
	}
}

// findWindowActiveAt returns the first of the windows that is active at the given time, or nil if none is.
func findWindowActiveAt(windows []*model.Window, atMillis int64) *model.Window {
	for _, w := range windows {
		if w.ActiveAt(atMillis) {
			return w
		}
	}
	return nil
}
