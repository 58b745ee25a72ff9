package fsm

import (
	"slices"

	"github.com/syscollective/saltpeter/internal/model"
)

// A maintenance window keeps runs from starting. Its scope is all jobs, a group, a job or a machine. A job's pause is
// stored as a window too. A window begins at once or is planned for later, and ends when it expires or is canceled.
// Windows of different owners overlap, and never replace each other.
//
// An ended window is kept for a while, because the leader may handle a scheduled time late, and must still skip it.
// Views share the stored windows, so a change always replaces a window with a modified copy.

// isCanceled reports whether the maintenance window w has been canceled. If so, w.OffMillis says when.
func isCanceled(w *model.Window) bool { return w.CanceledMillis != 0 }

// isWindowActive reports whether the maintenance window w is in effect at unixMillis.
func isWindowActive(w *model.Window, unixMillis int64) bool {
	// Only a window that was planned for later waits for its start time. Any other window begins as soon as it is
	// committed, even if the current leader's clock is behind. A cancellation also takes effect at once.
	startsLater := w.Planned && unixMillis < w.FromMillis
	return w.IsOpen(unixMillis) && !startsLater
}

// windowBlocksScheduledRun reports whether a maintenance window prevents a scheduled run. The tick argument is the
// run's scheduled time in Unix seconds, which may be earlier than nowMillis.
func windowBlocksScheduledRun(w *model.Window, tick, nowMillis int64) bool {
	tickMillis := tick * 1000
	// Unlike isWindowActive, ActiveAt only compares times, so it also sees a window that has been canceled since.
	if isWindowActive(w, nowMillis) || w.ActiveAt(tickMillis) {
		return true
	}

	// A window that was canceled after the scheduled time blocks the run too. Otherwise, overdue runs would start the
	// moment that a window is canceled.
	canceledAfterTick := isCanceled(w) && tickMillis < w.CanceledMillis && w.CanceledMillis <= nowMillis
	hadStarted := !w.Planned || w.CanceledMillis > w.FromMillis
	return canceledAfterTick && hadStarted
}

// setWindow stores a maintenance window or a pause. If its owner has an equivalent one, setWindow updates that one
// instead. It returns the stored window, and whether anything changed.
func (s *state) setWindow(win model.Window) (stored model.Window, changed bool) {
	// A window that starts later replaces the one planned for the same time. A window that starts now replaces the
	// active one; its FromMillis is the current time.
	replaces := func(old *model.Window) bool {
		if win.Planned {
			return old.Planned && !isCanceled(old) && old.FromMillis == win.FromMillis
		}
		return isWindowActive(old, win.FromMillis)
	}
	for _, old := range s.windows.forScope(win.Scope, win.Name) {
		if areEquivalentWindows(old, &win) && mayReplace(win.Owner, old) && replaces(old) {
			win.FromMillis = old.FromMillis // keep the original start time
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

// areEquivalentWindows reports whether two maintenance windows serve the same purpose, whatever their times. They must
// have the same scope and name, the same kind (pause or maintenance), and the same source (files or user).
func areEquivalentWindows(a, b *model.Window) bool {
	return a.Scope == b.Scope && a.Name == b.Name && a.Pause == b.Pause && a.FromFiles == b.FromFiles
}

// mayReplace reports whether a new window of the given owner may replace old. Before Rules10, the owner is empty.
func mayReplace(owner string, old *model.Window) bool { return owner == "" || old.IsOwnedBy(owner) }

// canceledWindow returns a copy of w that is canceled at nowMillis.
func canceledWindow(w *model.Window, nowMillis int64) *model.Window {
	c := *w
	c.CanceledMillis = nowMillis
	return &c
}

// selectWindowsToEnd returns the active and planned windows that the filter selects for the caller. It includes those
// that were canceled at this instant, so that a repeated command gets the same answer.
func (s *state) selectWindowsToEnd(f model.WindowFilter, caller string, nowMillis int64) []*model.Window {
	windows := slices.DeleteFunc(slices.Clone(s.windows.forScope(f.Scope, f.Name)), func(w *model.Window) bool {
		return !w.IsOpen(nowMillis) && w.CanceledMillis != nowMillis
	})
	isClusters := func(w *model.Window) bool { return w.IsOwnedBy(model.ClusterOwner) }
	switch {
	case !s.windowsHaveOwners():
		f.AnyOwner, f.FromMillis = true, 0
	case slices.ContainsFunc(windows, isClusters):
		caller = model.ClusterOwner // anybody ends this window, and keeps their own
	}
	return slices.DeleteFunc(windows, func(w *model.Window) bool { return !f.Selects(w, caller) })
}

// carryOverWindows adds the old state's active and planned windows to the restored state s. A window that the backup
// has too keeps its current end and reason.
func (s *state) carryOverWindows(old *state, nowMillis int64) {
	current := s.windowsAfterRenames(old, old.revision.Jobs, nowMillis)
	isDropped := func(w *model.Window) bool { return w.FromFiles || !w.IsOpen(nowMillis) }
	list := slices.DeleteFunc(slices.Clone(s.windows.list), func(w *model.Window) bool {
		return slices.ContainsFunc(current.forScope(w.Scope, w.Name), func(c *model.Window) bool {
			isSame := areEquivalentWindows(w, c) && w.FromMillis == c.FromMillis && mayReplace(c.Owner, w)
			return isSame && !isDropped(c)
		})
	})
	s.windows = newWindowSet(append(list, slices.DeleteFunc(slices.Clone(current.list), isDropped)...))
}

// maxClockSkewMillis is how far log entry timestamps may go backward in normal operation. They can go backward because
// the clocks of two leaders differ slightly, or because commands are committed out of order.
const maxClockSkewMillis = 2000

// clampFutureWindowCancellations repairs maintenance windows whose cancellation time is in the future because a clock
// was ahead. It moves that time back to nowMillis. A majority of nodes must have agreed that nowMillis is correct.
func (s *state) clampFutureWindowCancellations(nowMillis int64) {
	// A cancellation that is only slightly in the future may be real, because correct clocks differ too.
	latestPlausible := nowMillis + maxClockSkewMillis
	if s.windows.lastOffMillis <= latestPlausible {
		return
	}

	// Without the repair, users would no longer see these windows, but scheduled runs would still be skipped.
	list := slices.Clone(s.windows.list)
	for i, w := range list {
		if w.CanceledMillis > latestPlausible {
			list[i] = canceledWindow(w, nowMillis)
		}
	}
	s.windows = newWindowSet(list)
}

// endedWindowTTLMillis is how long a maintenance window is kept after it has ended. A leader that is behind schedule
// must still know whether a job was due during the window. The value is longer than the leader can fall behind.
const endedWindowTTLMillis = 25 * 3600 * 1000

// maxStoredWindows limits the number of stored maintenance windows. Above the limit, ended windows are deleted early,
// oldest first.
const maxStoredWindows = 10_000

// pruneWindows deletes the maintenance windows that ended long ago. If more than maxStoredWindows remain, it also
// deletes recently ended ones to get down to that limit.
func (s *state) pruneWindows(nowMillis int64) {
	endedLongAgo := func(w *model.Window) bool { return w.End() != 0 && w.End() < nowMillis-endedWindowTTLMillis }
	list := slices.DeleteFunc(slices.Clone(s.windows.list), endedLongAgo)

	excess := len(list) - maxStoredWindows
	list = slices.DeleteFunc(list, func(w *model.Window) bool {
		if excess <= 0 || w.IsOpen(nowMillis) {
			return false
		}
		excess--
		return true
	})

	if len(list) != len(s.windows.list) {
		s.windows = newWindowSet(list)
	}
}
