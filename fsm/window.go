package fsm

import (
	"slices"

	"github.com/syscollective/saltpeter"
	"github.com/tidwall/btree"
)

// endedWindowTTLMillis is how long a maintenance window is kept after it has ended. The leader may handle a scheduled
// time late, and then still needs the window. The value exceeds the longest possible delay.
const endedWindowTTLMillis = 25 * 3600 * 1000

// maxStoredWindows limits the number of stored maintenance windows. Above the limit, ended windows are deleted early,
// oldest first.
const maxStoredWindows = 10_000

// windowSet holds the maintenance windows and pauses. It indexes them by scope and name, so that starting or listing a
// job does not have to scan unrelated windows.
//
// Its slices are only appended to or replaced, never changed in place, so that views of the state can share them.
type windowSet struct {
	list    []*saltpeter.Window // in the order in which they were set
	byScope *btree.BTreeG[windowsOfScope]
	// patterns holds the windows whose names contain wildcards, because a lookup in byScope can't match those. A
	// machine pattern is removed once it is canceled.
	patterns      []*saltpeter.Window
	lastOffMillis int64 // latest OffMillis of any window
}

// windowsOfScope holds all maintenance windows and pauses with one scope and name.
type windowsOfScope struct {
	scope   saltpeter.Scope
	name    string
	windows []*saltpeter.Window
}

func newWindowSet(list []*saltpeter.Window) windowSet {
	less := func(a, b windowsOfScope) bool { return a.scope < b.scope || (a.scope == b.scope && a.name < b.name) }
	ws := windowSet{list: list, byScope: btree.NewBTreeGOptions(less, btree.Options{NoLocks: true})}
	for _, win := range list {
		ws.addToIndex(win)
	}
	return ws
}

func (ws *windowSet) addToIndex(win *saltpeter.Window) {
	ws.byScope.Set(windowsOfScope{win.Scope, win.Name, append(ws.forScope(win.Scope, win.Name), win)})
	ws.lastOffMillis = max(ws.lastOffMillis, win.OffMillis)
	if needsPatternMatch(win) {
		ws.patterns = append(ws.patterns, win)
	}
}

func needsPatternMatch(w *saltpeter.Window) bool {
	return w.Pattern && (w.Scope != saltpeter.ScopeMachine || w.OffMillis == 0)
}

// forScope returns the windows with exactly this scope and name, including those that have ended.
func (ws *windowSet) forScope(scope saltpeter.Scope, name string) []*saltpeter.Window {
	entry, _ := ws.byScope.Get(windowsOfScope{scope: scope, name: name})
	return entry.windows
}

// forJob returns the windows that cover a job, including those that have ended.
func (ws *windowSet) forJob(name, group string) []*saltpeter.Window {
	matching := slices.Concat(ws.forScope(saltpeter.ScopeAll, ""), ws.forScope(saltpeter.ScopeGroup, group),
		ws.forScope(saltpeter.ScopeJob, name))
	for _, win := range ws.patterns {
		if win.CoversJob(name, group) {
			matching = append(matching, win)
		}
	}
	return matching
}

// replace swaps oldWindow for newWindow, which must have the same scope and name.
func (ws *windowSet) replace(oldWindow, newWindow *saltpeter.Window) {
	replaceIn := func(list []*saltpeter.Window) []*saltpeter.Window {
		list = slices.Clone(list)
		list[slices.Index(list, oldWindow)] = newWindow
		return list
	}
	ws.list = replaceIn(ws.list)
	ws.byScope.Set(windowsOfScope{
		newWindow.Scope, newWindow.Name, replaceIn(ws.forScope(newWindow.Scope, newWindow.Name)),
	})
	ws.lastOffMillis = max(ws.lastOffMillis, newWindow.OffMillis)
	if oldWindow.Pattern || newWindow.Pattern {
		ws.patterns = nil // build a new slice, because views share the old one
		for _, win := range ws.list {
			if needsPatternMatch(win) {
				ws.patterns = append(ws.patterns, win)
			}
		}
	}
}

// isActiveOrPlanned reports whether w has neither been canceled nor expired at nowMillis.
func isActiveOrPlanned(w *saltpeter.Window, nowMillis int64) bool {
	return w.OffMillis == 0 && (w.UntilMillis == 0 || nowMillis < w.UntilMillis)
}

// isWindowActive reports whether the maintenance window w is in effect at unixMillis.
//
// A window that was planned for later begins at its start time. All other windows begin as soon as they are committed,
// even if the current leader's clock is behind. A cancellation also takes effect at once.
func isWindowActive(w *saltpeter.Window, unixMillis int64) bool {
	return isActiveOrPlanned(w, unixMillis) && (!w.Planned || unixMillis >= w.FromMillis)
}

// windowBlocksScheduledRun reports whether the maintenance window w prevents the run scheduled at tick (Unix seconds).
// That is true in three cases:
//
//   - w is active at nowMillis.
//   - w was active at tick.
//   - w was canceled after tick. This keeps overdue runs from starting when a window is canceled. They are recorded as
//     skipped.
func windowBlocksScheduledRun(w *saltpeter.Window, tick, nowMillis int64) bool {
	hadStarted := !w.Planned || w.OffMillis > w.FromMillis
	canceled := w.OffMillis != 0 && w.OffMillis <= nowMillis && hadStarted
	canceledAfterTick := canceled && tick*1000 < w.OffMillis
	return isWindowActive(w, nowMillis) || w.ActiveAt(tick*1000) || canceledAfterTick
}

// findBlockingWindow returns a maintenance window or pause that covers the job and satisfies isBlocking, or nil. If
// both kinds qualify, it returns the maintenance window.
func (ws *windowSet) findBlockingWindow(
	jobName, group string, isBlocking func(*saltpeter.Window) bool,
) *saltpeter.Window {
	var pause *saltpeter.Window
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
func (ws *windowSet) activeForJob(jobName, group string, nowMillis int64) *saltpeter.Window {
	for _, win := range ws.forJob(jobName, group) {
		if !win.Pause && isWindowActive(win, nowMillis) {
			return win
		}
	}
	return nil
}

// activeForMachine returns a maintenance window that covers the machine at nowMillis, or nil.
func (ws *windowSet) activeForMachine(machine string, nowMillis int64) *saltpeter.Window {
	for _, win := range ws.forScope(saltpeter.ScopeMachine, machine) {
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

// setWindow adds a maintenance window or pause. It returns the stored window, and whether anything changed.
//
// win may replace an old window with the same scope, name, kind and source:
//
//   - If win starts now, it replaces the active window and inherits that window's start time.
//   - If win starts later, it replaces the window planned for the same time.
func (s *state) setWindow(win saltpeter.Window) (saltpeter.Window, bool) {
	replaces := func(old *saltpeter.Window) bool {
		if win.Planned {
			return old.Planned && old.OffMillis == 0 && old.FromMillis == win.FromMillis
		}
		return isWindowActive(old, win.FromMillis)
	}
	for _, old := range s.windows.forScope(win.Scope, win.Name) {
		if areEquivalentWindows(old, &win) && replaces(old) {
			win.FromMillis = old.FromMillis
			if *old == win {
				return win, false
			}
			s.windows.replace(old, &win)
			return win, true
		}
	}
	s.windows.list = append(s.windows.list, &win)
	s.windows.addToIndex(&win)
	return win, true
}

// canceledWindow returns a copy of w that is canceled at nowMillis.
func canceledWindow(w *saltpeter.Window, nowMillis int64) *saltpeter.Window {
	c := *w
	c.OffMillis = nowMillis
	return &c
}

// cancelWindows cancels the active and planned windows with the same scope, name, kind and source as template. changed
// is true if this call canceled a window.
//
// count is the number of windows canceled at exactly nowMillis, by this call or an earlier one. A repeated command
// therefore gets the same count.
func (s *state) cancelWindows(template saltpeter.Window, nowMillis int64) (changed bool, count int) {
	for _, old := range s.windows.forScope(template.Scope, template.Name) {
		if !areEquivalentWindows(old, &template) {
			continue
		}
		switch {
		case isActiveOrPlanned(old, nowMillis):
			s.windows.replace(old, canceledWindow(old, nowMillis))
			changed = true
			count++
		case old.OffMillis == nowMillis:
			count++
		}
	}
	return changed, count
}

// maxClockSkewMillis is how far timestamps in the log may go backward while all clocks count as correct. Two leaders'
// clocks can differ slightly, even if a majority of nodes agrees with each. One leader's commands can also be committed
// out of order.
const maxClockSkewMillis = 2000

// clampFutureWindowCancellations repairs maintenance windows that were canceled while a clock was ahead. Their
// cancellation time is in the future, so they are hidden from users but still cause skipped runs. The repair sets the
// cancellation time to now.
//
// It is called when a scheduled run is claimed. At that point, a majority of nodes has confirmed the current time.
func (s *state) clampFutureWindowCancellations(now int64) {
	// Tolerate maxClockSkewMillis: such a cancellation may really have come after the run's scheduled time.
	if s.windows.lastOffMillis <= now+maxClockSkewMillis {
		return
	}
	list := slices.Clone(s.windows.list)
	for i, w := range list {
		if w.OffMillis > now+maxClockSkewMillis {
			list[i] = canceledWindow(w, now)
		}
	}
	s.windows = newWindowSet(list)
}

// pruneWindows deletes the windows that ended long ago. If more than maxStoredWindows remain, it also deletes recently
// ended ones to get down to that limit.
func (s *state) pruneWindows(millis int64) {
	expired := func(w *saltpeter.Window) bool { return w.End() != 0 && w.End() < millis-endedWindowTTLMillis }
	list := slices.DeleteFunc(slices.Clone(s.windows.list), expired)
	excess := len(list) - maxStoredWindows
	list = slices.DeleteFunc(list, func(w *saltpeter.Window) bool {
		drop := excess > 0 && !isActiveOrPlanned(w, millis)
		if drop {
			excess--
		}
		return drop
	})
	if len(list) != len(s.windows.list) {
		s.windows = newWindowSet(list)
	}
}

// areEquivalentWindows reports whether two windows have the same scope, name, kind (pause or maintenance) and source
// (files or user). Their times may differ.
func areEquivalentWindows(a, b *saltpeter.Window) bool {
	return a.Scope == b.Scope && a.Name == b.Name && a.Pause == b.Pause && a.File == b.File
}

// windowsFromConfigFiles returns the maintenance windows that the configuration files define.
func (s *state) windowsFromConfigFiles(maintenance saltpeter.FileMaintenance) []saltpeter.Window {
	var list []saltpeter.Window
	add := func(scope saltpeter.Scope, names ...string) {
		for _, name := range names {
			// Before Rules1, every name was treated literally.
			pattern := s.rulesActive(CodeRules1) && saltpeter.IsPattern(name)
			list = append(list, saltpeter.Window{Scope: scope, Name: name, Pattern: pattern, File: true})
		}
	}
	if maintenance.Global {
		add(saltpeter.ScopeAll, "")
	}
	add(saltpeter.ScopeGroup, maintenance.Groups...)
	add(saltpeter.ScopeJob, maintenance.Jobs...)
	add(saltpeter.ScopeMachine, maintenance.Machines...)
	return list
}

// configFileWindowKey identifies a window that the configuration files define.
type configFileWindowKey struct {
	scope   saltpeter.Scope
	name    string
	pattern bool
}

func configFileWindowKeyOf(w *saltpeter.Window) configFileWindowKey {
	return configFileWindowKey{w.Scope, w.Name, w.Pattern}
}

// syncConfigFileWindows starts and cancels maintenance windows to match the configuration files. Windows set by users
// are not affected.
func (s *state) syncConfigFileWindows(maintenance saltpeter.FileMaintenance, millis int64, actor string) {
	requested := s.windowsFromConfigFiles(maintenance)
	want := map[configFileWindowKey]bool{}
	for i := range requested {
		want[configFileWindowKeyOf(&requested[i])] = true
	}
	list := slices.Clone(s.windows.list)
	for i, old := range list {
		if !old.File || !isWindowActive(old, millis) {
			continue
		}
		if key := configFileWindowKeyOf(old); want[key] {
			delete(want, key)
			continue
		}
		list[i] = canceledWindow(old, millis)
	}
	for _, w := range requested {
		if key := configFileWindowKeyOf(&w); want[key] {
			w.FromMillis, w.Actor = millis, actor
			list = append(list, &w)
			delete(want, key)
		}
	}
	s.windows = newWindowSet(list)
}
