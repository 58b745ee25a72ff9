package fsm

import (
	"slices"

	"github.com/syscollective/saltpeter/internal/model"
)

// windowSet holds the maintenance windows and pauses. It indexes them by scope (such as job or machine) and name, so
// that a lookup does not have to scan unrelated windows.
//
// Views of the state share its slices. A slice may therefore be appended to or replaced, but never changed in place.
type windowSet struct {
	// list holds all windows, in the order in which they were set.
	list    []*model.Window
	byScope orderedSet[windowsOfScope]
	// patterns holds the windows whose names contain wildcards, because a lookup in byScope can't match those.
	patterns []*model.Window
	// lastOffMillis is the latest time at which any window was canceled.
	lastOffMillis int64
}

// windowsOfScope holds all maintenance windows and pauses that have the same scope and name, such as those of one job.
type windowsOfScope struct {
	scope   model.Scope
	name    string
	windows []*model.Window
}

func newWindowSet(list []*model.Window) windowSet {
	less := func(a, b windowsOfScope) bool {
		if a.scope != b.scope {
			return a.scope < b.scope
		}
		return a.name < b.name
	}
	ws := windowSet{list: list, byScope: newOrderedSet(less)}
	for _, win := range list {
		ws.addToIndex(win)
	}
	return ws
}

func (ws *windowSet) addToIndex(win *model.Window) {
	sameScope := append(ws.forScope(win.Scope, win.Name), win)
	ws.byScope.Set(windowsOfScope{scope: win.Scope, name: win.Name, windows: sameScope})
	ws.lastOffMillis = max(ws.lastOffMillis, win.CanceledMillis)
	if needsPatternMatch(win) {
		ws.patterns = append(ws.patterns, win)
	}
}

// needsPatternMatch reports whether lookups must match the window's name as a wildcard pattern. Such windows are kept
// in windowSet.patterns.
func needsPatternMatch(w *model.Window) bool {
	// A canceled window can still block a job's overdue runs. For machines, only active windows matter.
	isObsolete := w.Scope == model.ScopeMachine && isCanceled(w)
	return w.IsPattern && !isObsolete
}

// replace swaps oldWindow for newWindow, which must have the same scope and name.
func (ws *windowSet) replace(oldWindow, newWindow *model.Window) {
	replaceIn := func(list []*model.Window) []*model.Window {
		list = slices.Clone(list)
		list[slices.Index(list, oldWindow)] = newWindow
		return list
	}
	ws.list = replaceIn(ws.list)
	sameScope := replaceIn(ws.forScope(newWindow.Scope, newWindow.Name))
	ws.byScope.Set(windowsOfScope{scope: newWindow.Scope, name: newWindow.Name, windows: sameScope})
	ws.lastOffMillis = max(ws.lastOffMillis, newWindow.CanceledMillis)

	if oldWindow.IsPattern || newWindow.IsPattern {
		ws.patterns = nil // build a new slice, because views share the old one
		for _, win := range ws.list {
			if needsPatternMatch(win) {
				ws.patterns = append(ws.patterns, win)
			}
		}
	}
}

// forScope returns the windows with exactly this scope and name, including those that have ended.
func (ws *windowSet) forScope(scope model.Scope, name string) []*model.Window {
	entry, _ := ws.byScope.Get(windowsOfScope{scope: scope, name: name})
	return entry.windows
}

// forJob returns the windows that cover a job, including those that have ended.
func (ws *windowSet) forJob(name, group string) []*model.Window {
	matching := slices.Concat(
		ws.forScope(model.ScopeAll, ""),
		ws.forScope(model.ScopeGroup, group),
		ws.forScope(model.ScopeJob, name),
	)
	for _, win := range ws.patterns {
		if win.CoversJob(name, group) {
			matching = append(matching, win)
		}
	}
	return matching
}

// findBlockingWindow returns a maintenance window or pause that covers the job and satisfies isBlocking, or nil. If
// both kinds qualify, it returns the maintenance window.
func (ws *windowSet) findBlockingWindow(
	jobName, group string, isBlocking func(*model.Window) bool,
) *model.Window {
	var pause *model.Window
	for _, win := range ws.forJob(jobName, group) {
		if !isBlocking(win) {
			continue
		}
		if !win.Pause {
			return win
		}
		pause = win
	}
	return pause
}

// activeForJob returns a maintenance window that covers the job at nowMillis, or nil. It ignores pauses.
func (ws *windowSet) activeForJob(jobName, group string, nowMillis int64) *model.Window {
	for _, win := range ws.forJob(jobName, group) {
		if !win.Pause && isWindowActive(win, nowMillis) {
			return win
		}
	}
	return nil
}

// activeForMachine returns a maintenance window that covers the machine at nowMillis, or nil.
func (ws *windowSet) activeForMachine(machine string, nowMillis int64) *model.Window {
	for _, win := range ws.forScope(model.ScopeMachine, machine) {
		if isWindowActive(win, nowMillis) {
			return win
		}
	}
	for _, win := range ws.patterns {
		if isWindowActive(win, nowMillis) && win.CoversMachine(machine) {
			return win
		}
	}
	return nil
}
