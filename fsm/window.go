package fsm

import (
	"slices"

	"github.com/syscollective/saltpeter"
)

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

// areEquivalentWindows reports whether two windows have the same scope, name, kind (pause or maintenance) and source
// (files or user). Their times may differ.
func areEquivalentWindows(a, b *saltpeter.Window) bool {
	return a.Scope == b.Scope && a.Name == b.Name && a.Pause == b.Pause && a.File == b.File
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

// endedWindowTTLMillis is how long a maintenance window is kept after it has ended. The leader may handle a scheduled
// time late, and then still needs the window. The value exceeds the longest possible delay.
const endedWindowTTLMillis = 25 * 3600 * 1000

// maxStoredWindows limits the number of stored maintenance windows. Above the limit, ended windows are deleted early,
// oldest first.
const maxStoredWindows = 10_000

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
