package summary

import (
	"slices"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/cronexpr"
)

// maintenanceWindowIndex indexes the active and planned maintenance windows and pauses by scope and name.
type maintenanceWindowIndex struct {
	nowMillis int64
	exact     map[maintenanceWindowKey][]*saltpeter.Window
	patterns  []*saltpeter.Window // windows whose names contain wildcards

	machineWindows []*saltpeter.Window // all windows for machines, with or without wildcards
}

type maintenanceWindowKey struct {
	scope saltpeter.Scope
	name  string
}

func newMaintenanceWindowIndex(v View, now time.Time) *maintenanceWindowIndex {
	x := &maintenanceWindowIndex{nowMillis: now.UnixMilli(), exact: map[maintenanceWindowKey][]*saltpeter.Window{}}
	for _, w := range v.Windows() {
		if w.End() != 0 && w.End() <= x.nowMillis {
			continue
		}
		if w.Scope == saltpeter.ScopeMachine {
			x.machineWindows = append(x.machineWindows, &w)
		}
		if w.Pattern {
			x.patterns = append(x.patterns, &w)
		} else {
			key := maintenanceWindowKey{w.Scope, w.Name}
			x.exact[key] = append(x.exact[key], &w)
		}
	}
	return x
}

// forJob returns the active and planned windows that cover a job, in no particular order.
func (x *maintenanceWindowIndex) forJob(job, group string) (found []*saltpeter.Window) {
	if len(x.exact) == 0 && len(x.patterns) == 0 {
		return nil
	}
	for _, key := range []maintenanceWindowKey{
		{saltpeter.ScopeAll, ""}, {saltpeter.ScopeGroup, group}, {saltpeter.ScopeJob, job},
	} {
		found = append(found, x.exact[key]...)
	}
	for _, w := range x.patterns {
		if w.CoversJob(job, group) {
			found = append(found, w)
		}
	}
	return found
}

// activeForJob returns the maintenance window and the pause that block a job now. Each is nil if there is none. If
// several apply, it returns the one that ends last.
func (x *maintenanceWindowIndex) activeForJob(job, group string) (maintenance, pause *saltpeter.Window) {
	for _, w := range x.forJob(job, group) {
		current := &maintenance
		if w.Pause {
			current = &pause
		}
		if w.ActiveAt(x.nowMillis) && (*current == nil || endsLater(w, *current)) {
			*current = w
		}
	}
	return maintenance, pause
}

// activeForMachine returns an active maintenance window that covers machine, or nil if there is none.
func (x *maintenanceWindowIndex) activeForMachine(machine string) *saltpeter.Window {
	return x.forMachineAt(machine, x.nowMillis)
}

// forMachineAt returns a maintenance window that covers machine at a future time, given in Unix milliseconds. It
// returns nil if there is none.
func (x *maintenanceWindowIndex) forMachineAt(machine string, millis int64) *saltpeter.Window {
	for _, w := range slices.Concat(x.exact[maintenanceWindowKey{saltpeter.ScopeMachine, machine}], x.patterns) {
		if w.CoversMachine(machine) && w.ActiveAt(millis) {
			return w
		}
	}
	return nil
}

// farFuture is a timestamp that is later than any start.
const farFuture = int64(1) << 62

// endsLater reports whether a ends after b. A window without an end is later than any window that has one.
func endsLater(a, b *saltpeter.Window) bool {
	return b.End() != 0 && (a.End() == 0 || a.End() > b.End())
}

// nextStartOutsideMaintenance returns the first scheduled time after afterUnix that no maintenance window or pause
// covers. Times are in Unix seconds. It returns false if there is none.
func nextStartOutsideMaintenance(
	schedule *cronexpr.Schedule, windows []*saltpeter.Window, afterUnix int64,
) (int64, bool) {
	at, due := schedule.NextUnix(afterUnix)
	for i := 0; due && i < len(windows); i++ {
		w := windows[i]
		if !w.ActiveAt(at * 1000) {
			continue
		}
		if w.End() == 0 {
			return 0, false
		}
		at, due = schedule.NextUnix((w.End()+999)/1000 - 1) // a tick exactly at the end of a window is not blocked
		i = -1                                              // start over, because another window may cover the new tick
	}
	return at, due
}
